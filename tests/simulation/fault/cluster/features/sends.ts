// SPDX-License-Identifier: Apache-2.0
/** The topic, and what producers send to it. */
import type { SeededRandom } from "../../../../harness/seeded_random.ts";
import { type Feature, pick } from "../feature.ts";
import { bodyOf, idsText, type Order, Producers, TOPIC } from "../producers.ts";
import { sleep } from "../runtime/process.ts";
import type { World } from "../world.ts";

const HOUR_MS = 3_600_000;
const KEYS = ["red", "green", "blue", undefined];

/** A step that sends up to `maxCount` messages, to which `extra` adds its fields. */
function sending(what: string, maxCount: number, extra: (random: SeededRandom) => Order) {
  return (world: World, random: SeededRandom) => {
    const orders = Array.from({ length: random.between(1, maxCount) }, () => ({
      key: pick(random, KEYS),
      ...extra(random),
    }));
    world.tell(`${idsText(world.the(Producers).send(orders))}: ${what}`);
  };
}

const topic: Feature = {
  name: "sends",
  chance: 1,
  weight: 4,
  async setUp(world) {
    const retention = world.has("long retention") ? " --retention 365d" : "";
    const dedup = world.has("dedup") ? " --dedup-window 10m" : "";
    await world.operator.define(`topic create ${TOPIC} --replace --yes --queues 2${retention}${dedup}`);
  },
  act: sending("plain messages", 6, () => ({})),
};

/** The application sends again until it is told success, and once more. */
const dedup: Feature = {
  name: "dedup",
  chance: 0.25,
  act(world, random) {
    const producers = world.the(Producers);
    const id = world.model.sent({ topic: TOPIC, isSentRepeatedly: true });
    const order = { brokerName: pick(random, world.servers.sets) };
    const attempt = () => producers.attempt(id, order, { DEDUP_KEY: `d${id}` });
    world.tell(`#${id}: a message that is sent repeatedly to ${order.brokerName}`);
    world.work(producers.process, async () => {
      for (let tries = 0; tries < 5 && !await attempt(); tries++) await sleep(1000);
      await sleep(random.between(1, 8000));
      await attempt();
    });
  },
};

const transactions: Feature = {
  name: "transactions",
  chance: 0.25,
  keys: ["transactionTimeOut=2000", "transactionCheckInterval=3000", "transactionCheckMax=1000"],
  act(world, random) {
    const producers = world.the(Producers);
    const id = world.model.sent({ topic: TOPIC, isTransactional: true });
    const decision = pick(random, ["COMMIT", "COMMIT", "ROLLBACK"] as const);
    const isTold = random.next() < 0.6;
    world.tell(
      `#${id}: a transaction that ends in ${decision}${isTold ? "" : ", which the broker must ask for"}`,
    );
    const execute = () => {
      producers.decisions.set(id, decision);
      if (decision === "COMMIT") world.model.acknowledged(id);
      return isTold ? decision : "UNKNOWN";
    };
    world.work(producers.process, async () => {
      producers.decisions.set(id, "UNKNOWN");
      await producers.producer.sendInTransaction({ topic: TOPIC, body: bodyOf(id) }, execute).catch(() => {});
      if (producers.decisions.get(id) === "UNKNOWN") producers.decisions.set(id, "ROLLBACK");
    });
  },
};

/** The producer's database is away through all checks. The operator has the broker ask again. */
const abandonedTransactions: Feature = {
  name: "abandoned transactions",
  chance: 0.5,
  needs: ["transactions"],
  keys: ["transactionCheckMax=3"],
  act(world, random) {
    const producers = world.the(Producers);
    const id = world.model.sent({ topic: TOPIC, isTransactional: true });
    world.tell(`#${id}: a transaction whose producer can't decide for a long time`);
    producers.decisions.set(id, "UNKNOWN");
    world.work(producers.process, async () => {
      const sent = await producers.producer.sendInTransaction(
        { topic: TOPIC, body: bodyOf(id) },
        () => "UNKNOWN",
      ).catch(() => undefined);
      await sleep(random.between(10_000, 25_000));
      const isStored = sent?.result.status === "SEND_OK";
      producers.decisions.set(id, isStored ? "COMMIT" : "ROLLBACK");
      if (isStored) world.model.acknowledged(id);
    });
  },
  decide: ({ operator }) => operator.change(`message decide ${TOPIC} --all --check --yes`),
};

export const SENDS: Feature[] = [
  { name: "long retention", chance: 0.3 },
  { name: "keep until consumed", chance: 0.2, keys: ["keepUntilConsumed=true"] },
  topic,
  dedup,
  transactions,
  abandonedTransactions,
  { name: "backlogs", chance: 0.15, act: sending("a backlog", 80, () => ({})) },
  { name: "hot keys", chance: 0.15, act: sending("one key", 60, () => ({ key: "red" })) },
  {
    name: "delays",
    chance: 0.25,
    act: sending("delayed messages", 3, (random) => ({
      key: undefined,
      ...random.next() < 0.5
        ? { delayLevel: random.between(1, 3) }
        : { delayMs: random.between(1000, 20_000) },
    })),
  },
  {
    name: "time to live",
    chance: 0.25,
    act: sending("messages with a time to live, which may fail", 3, (random) => ({
      ttlMs: pick(random, [500, 5000, HOUR_MS]),
      trouble: pick(random, ["none", "fails"]),
    })),
  },
  {
    name: "failing handlers",
    chance: 0.6,
    weight: 3,
    act: sending("messages whose handlers fail", 4, (random) => ({
      trouble: pick(random, ["fails-once", "fails"]),
    })),
  },
  {
    name: "hanging handlers",
    chance: 0.2,
    act: sending("a message whose handler hangs", 1, () => ({ trouble: "hangs" })),
  },
  {
    name: "poison",
    chance: 0.2,
    act: sending("a message that crashes its consumer", 1, () => ({ trouble: "crashes" })),
  },
];
