// SPDX-License-Identifier: Apache-2.0
/** A compacted topic. At the end, a new group must read the last value of each key, also after its log has expired. */
import { Consumer, type ReceivedMessage } from "../../../../../src/client/mod.ts";
import { type Feature, pick } from "../feature.ts";
import { connectionOf, Producers } from "../producers.ts";
import { sleep } from "../runtime/process.ts";
import type { World } from "../world.ts";

const TOPIC = "prices";
const KEYS = ["tea", "rice", "salt", "oil", "flour", "sugar"];
const READ_MS = 100_000;

/** Each key has a value of its own on each set. */
class Prices {
  /** The acknowledged values. Each is named `set key`. */
  readonly #values: { name: string; id: number; offset: number; body: string }[] = [];

  constructor(readonly world: World) {}

  /** The value with the highest offset of each name, among those that no restore has erased. */
  get last(): Map<string, { offset: number; body: string }> {
    const kept = this.#values.filter(({ id }) => !this.world.model.messages[id].isErased);
    return new Map(kept.sort((a, b) => a.offset - b.offset).map((value) => [value.name, value]));
  }

  async send(key: string): Promise<void> {
    const id = this.world.model.sent({ topic: TOPIC });
    const body = `${key} costs ${id}`.padEnd(100);
    const sent = await this.world.the(Producers).producer.send({ topic: TOPIC, keys: key, body })
      .catch(() => undefined);
    if (sent?.status !== "SEND_OK") return;
    const { brokerName: broker, queueId, queueOffset: offset } = sent;
    this.world.model.acknowledged(id, { broker, queueId, offset });
    this.#values.push({ name: `${broker} ${key}`, id, offset, body });
  }
}

export const compaction: Feature = {
  name: "compaction",
  chance: 0.2,
  keys: ["compactionScheduleInternal=2000", "compactionMappedFileSize=920", "compactionCqMappedFileSize=460"],
  setUp: ({ operator }) =>
    operator.define(`topic create ${TOPIC} --replace --yes --queues 1 --attribute cleanup.policy=COMPACTION`),
  act(world, random) {
    const keys = Array.from({ length: random.between(1, 12) }, () => pick(random, KEYS));
    world.tell(`new prices for ${keys.join(", ")}`);
    for (const key of keys) world.work(world.the(Producers).process, () => world.the(Prices).send(key));
  },
  async audit(world) {
    const read = new Map<string, { offset: number; body: string }>();
    const onMessages = (messages: ReceivedMessage[]) => {
      for (const { storeHost, queueOffset: offset, body: bytes } of messages) {
        const body = new TextDecoder().decode(bytes);
        const { set } = world.servers.brokers.find(({ ip }) => ip === storeHost.ip.join("."))!;
        read.set(`${set} ${body.split(" ")[0]}`, { offset, body });
      }
    };
    const reader = world.spawn("price-reader", () => {
      const options = { ...connectionOf(world), group: "price-reader", subscriptions: { [TOPIC]: "*" } };
      return new Consumer({ ...options, from: "first", onMessages }).on("error", () => {}).start();
    });
    // A send that was not acknowledged may have stored a later value.
    const findStale = () =>
      world.the(Prices).last.entries().find(([name, { offset, body }]) => {
        const found = read.get(name);
        return found === undefined || found.offset <= offset && found.body !== body;
      });
    const endMs = world.scheduler.elapsedMs + READ_MS;
    while (findStale() !== undefined && world.scheduler.elapsedMs < endMs) await sleep(1000);
    reader.kill();
    const [name, last] = findStale() ?? [];
    if (name === undefined) return;
    const [found, wanted] = [read.get(name), last].map((value) => JSON.stringify(value)?.replace(/ +"/, '"'));
    world.model.fail("compaction", `${name} is read as ${found}, not as ${wanted}`);
  },
};
