// SPDX-License-Identifier: Apache-2.0
/** Two mirrors, of which one stands by, copy the topic to a second cluster. At the very end, all groups move there. */
import { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import { run } from "../../../../../src/cli/run.ts";
import { Consumer, type ReceivedMessage } from "../../../../../src/client/mod.ts";
import type { MemoryFiles } from "../../../../harness/memory_files.ts";
import type { SeededRandom } from "../../../../harness/seeded_random.ts";
import { type Feature, pick } from "../feature.ts";
import { filesWithPassword, PASSWORD_FILE } from "../operator.ts";
import { connectionOf, idsText, type Order, parseBody, Producers, TOPIC } from "../producers.ts";
import { requireDeliveries } from "../progress.ts";
import { sleep } from "../runtime/process.ts";
import { BrokerMachine, Machine, nameServerMachine, ROOT } from "../servers.ts";
import type { World } from "../world.ts";

/** What a mirror prints is part of the story only with `--logs`. */
const logger = getLogger(["rmq", "mirror"]);

/** The reader of the whole target. Its group begins after the cutover. */
export const INSPECTOR = "the target";
const TARGET = "west-namesrv";
const CONTEXTS_FILE = "/store/contexts.json";
const SITES = `--from east --to west --contexts ${CONTEXTS_FILE}`;
const LAST_ORDERS: readonly Order[] = [
  {},
  { key: "red" },
  { trouble: "fails-once" },
  { trouble: "hangs" },
  { delayMs: 4000 },
  { delayMs: 40_000 },
  { delayLevel: 3 },
];

function writeContexts(world: World, files: MemoryFiles): MemoryFiles {
  const login = world.has("access control") &&
    { "access-key": ROOT.accessKey, "secret-key-file": PASSWORD_FILE };
  const contexts = {
    east: { namesrv: world.servers.nameServers, ...login },
    west: { namesrv: world.servers.addressOf(TARGET), ...login },
  };
  files.replace(CONTEXTS_FILE, Buffer.from(JSON.stringify({ contexts })));
  return files;
}

class MirrorMachine extends Machine {
  constructor(world: World, name: string) {
    const print = (text: string) => logger.info("{text}", { text: text.trim() });
    const surroundings = { print, complain: print, stopRequested: new Promise<void>(() => {}) };
    super(world, name, async () => {
      const status = await run(`mirror run ${SITES} --topics ${TOPIC}`.split(" "), surroundings);
      world.model.fail("mirror", `${name} ends with the status ${status}`);
    });
  }

  protected override newFiles(): MemoryFiles {
    return writeContexts(this.world, filesWithPassword());
  }
}

class Mirrors {
  readonly machines: Machine[];

  constructor(world: World) {
    this.machines = ["mirror1", "mirror2"].map((name) => new MirrorMachine(world, name));
  }
}

async function startTarget(world: World, setCount: number): Promise<void> {
  const { servers, operator } = world;
  const address = servers.addressOf(TARGET);
  nameServerMachine(world, TARGET, []).start();
  for (const letter of ["w", "x"].slice(0, setCount)) {
    const keys = [`namesrvAddr=${address}`, "catalogSet=", "mqttPort=-1"];
    servers.targets.push(new BrokerMachine(world, `${letter}1`, `broker-${letter}`, keys));
    servers.targets.at(-1)!.start();
  }
  await sleep(2000);
  for (const command of operator.definitions.filter((one) => /^(user|acl) /.test(one))) {
    await operator.insist(`${command} -n ${address}`);
  }
}

/** Cuts over with a backlog, retries, messages in hand and delayed messages. */
async function moveGroups(world: World, random: SeededRandom): Promise<void> {
  const { groups, operator, servers } = world;
  world.isHealing = false;
  const orders = Array.from({ length: random.between(1, 12) }, () => pick(random, LAST_ORDERS));
  world.tell(`${idsText(world.the(Producers).send(orders))}: the last messages at the source`);
  await sleep(random.between(1, pick(random, [50, 6000])));
  const stopsFirst = random.next() < 0.5;
  world.tell(`the cutover begins, and the consumers are killed ${stopsFirst ? "before" : "after"} it`);
  if (stopsFirst) { for (const group of groups) group.kill(); }
  world.model.excuse({ allows: "repeat", decision: "cutover", covers: () => true, isOnce: true });
  await operator.insist(`mirror cutover ${SITES} --yes`);
  for (const group of groups) group.kill();
  // Dead letters stay at the source.
  for (const group of groups) await group.listDeadLetters();
  world.tell("the consumers move to the target");
  world.isHealing = true;
  servers.nameServerOfClients = TARGET;
  for (const group of groups) group.start();
}

/** Reads the target from its first message. */
function inspectTarget(world: World): void {
  const { model } = world;
  const reader = INSPECTOR;
  const places = new Map<number, string>();
  model.subscribed(reader, { topic: TOPIC, startsAtFirst: true, isOrdered: true });
  const onMessages = ([{ body, storeHost, queueId, queueOffset }]: ReceivedMessage[]) => {
    const { id } = parseBody(body);
    const place = `${storeHost.ip.join(".")}/${queueId} ${queueOffset}`;
    if ((places.get(id) ?? place) !== place) model.mirroredTwice(reader, id);
    places.set(id, place);
    model.delivered(reader, id);
    model.consumed(reader, id);
  };
  world.spawn("inspector", () => {
    const options = { ...connectionOf(world), group: "inspector", subscriptions: { [TOPIC]: "*" } };
    const consumer = new Consumer({ ...options, from: "first", batchCount: 1, onMessages });
    return consumer.on("error", () => {}).start();
  });
}

export const mirror: Feature = {
  name: "mirror",
  chance: 0.2,
  async setUp(world, random) {
    await startTarget(world, random.between(1, 2));
    writeContexts(world, world.operator.process.files!);
    for (const machine of world.the(Mirrors).machines) machine.start();
  },
  act(world, random) {
    const machine = pick(random, world.the(Mirrors).machines);
    const { name, process, ip } = machine;
    const fault = pick(random, ["kill", "freeze", "partition"]);
    if (fault === "kill") {
      world.lasts(`${name} is killed, and stays down`, random, machine.holdDown());
      process?.kill();
    } else if (fault === "freeze") {
      process?.freeze();
      world.lasts(`${name} is frozen`, random, () => process?.resume());
    } else {
      world.lasts(
        `${name} is cut off`,
        random,
        world.network.partition((from, to) => from === ip || to === ip),
      );
    }
  },
  async audit(world, random) {
    await moveGroups(world, random);
    inspectTarget(world);
    await requireDeliveries(world);
    world.model.judge();
  },
};
