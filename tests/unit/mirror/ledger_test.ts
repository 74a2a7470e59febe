// SPDX-License-Identifier: Apache-2.0
/**
 * A producer sends while the mirror's process is killed, and while both sides fail over and cut the ends of their
 * logs. The target must end with the source's queues, message for message.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Producer } from "../../../src/client/producer.ts";
import { type ControlledSet, withSet } from "../broker/replication/controlled/set_steps.ts";
import { Rmq } from "../cli/admin/rmq.ts";
import { eventually, until } from "../../harness/until.ts";
import { Child } from "../../harness/processes/child.ts";
import { rmqCommand } from "../../harness/processes/rmq.ts";
import { bodiesOf, Mirrors, readTopic } from "./sites.ts";

const SET = {
  pairs: [
    "messageDelayLevel=1s",
    "controllerHeartBeatTimeoutMills=120000",
    "haMaxTimeSlaveNotCatchup=120000",
  ],
};

/** The first member stores messages that its slave never gets, and is then replaced. */
async function failOver({ members: [first, second], elect, settled }: ControlledSet): Promise<void> {
  first.cutLog();
  await eventually(async () => await first.member.logEnd() > await second.member.logEnd() + 100);
  await elect(2);
  await settled(2, [2]);
  first.heal();
  await settled(2, [1, 2]);
}

async function assertLedger(east: ControlledSet, west: ControlledSet): Promise<void> {
  await Promise.all([east.startAll(), west.startAll()]);
  const [source, target] = [east, west].map(({ set }) => ({ nameServers: set.nameServer.address }));
  await using mirrors = new Mirrors({
    east: { namesrv: source.nameServers },
    west: { namesrv: target.nameServers },
  });
  await new Rmq(source.nameServers).ok("topic", "create", "orders", "--queues", "3", "--timeout", "60s");
  const [command, ...first] = rmqCommand();
  const args = [...first, "mirror", "run", "--from", "east", "--to", "west", "--topics", "orders"];
  const spawn = () => new Child(command, args, { name: "mirror", env: mirrors.environment });
  let mirror = spawn();
  const caughtUp = () =>
    mirrors.caughtUp().catch((cause) => Promise.reject(new Error(mirror.tail(), { cause })));

  const producer = new Producer({ ...source, group: "shop" });
  const acknowledged = new Set<string>();
  let isSending = true;
  const sending = Promise.all(["a", "b"].map(async (name) => {
    for (let number = 0; isSending; number++) {
      const message = {
        topic: "orders",
        body: `${name}${number}`,
        ...number % 20 === 0 && { delayLevel: 1 },
      };
      await producer.send(message).then(
        ({ status }) => status === "SEND_OK" && acknowledged.add(message.body),
        () => {},
      );
      await setTimeout(25);
    }
  }));
  try {
    await caughtUp();
    await failOver(west);
    await caughtUp();
    await mirror.kill();
    mirror = spawn();
    await failOver(east);
    await caughtUp();
    await mirror.kill();
    const count = acknowledged.size;
    await until(() => acknowledged.size > count + 10);
  } finally {
    isSending = false;
    await Promise.all([sending, mirror.kill()]);
    await producer.stop();
  }
  const originals = async () => (await readTopic(source, "orders")).map(bodiesOf);
  await eventually(async () => acknowledged.isSubsetOf(new Set((await originals()).flat())));
  await mirrors.json("cutover", ["--yes"]);
  assert.deepEqual((await readTopic(target, "orders")).map(bodiesOf), await originals());
  assert.equal((await mirrors.json("status")).sets[0].sourceLosses, 0);
}

test(
  "a ledger holds through kills of the mirror and failovers on both sides",
  { timeout: 300_000 },
  withSet(SET, (east) => withSet(SET, (west) => assertLedger(east, west))()),
);
