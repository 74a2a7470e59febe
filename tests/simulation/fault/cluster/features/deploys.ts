// SPDX-License-Identifier: Apache-2.0
/** A rolling deploy widens a group's subscription, and is rolled back. The group must get what any member wants. */
import { Consumer, SimpleConsumer } from "../../../../../src/client/mod.ts";
import type { SeededRandom } from "../../../../harness/seeded_random.ts";
import { LEASE_MS } from "../clients/application.ts";
import { type Feature, pick } from "../feature.ts";
import { connectionOf, parseBody, Producers } from "../producers.ts";
import { requireDeliveries } from "../progress.ts";
import { type Process, sleep } from "../runtime/process.ts";
import { Machine } from "../servers.ts";
import type { World } from "../world.ts";

const TOPIC = "payments";
const GROUP = "ledger";
const OLD_TAGS = ["paid"];
const NEW_TAGS = ["paid", "refund"];
/** A member has started, and has reached every broker. */
const JOIN_MS = 5000;

class Ledger {
  /** The subscription of each member. */
  readonly #tags = [OLD_TAGS, OLD_TAGS];
  readonly #machines: Machine[];
  readonly #pops: boolean;

  constructor(readonly world: World) {
    this.#pops = world.randomFor(GROUP).next() < 0.5;
    this.#machines = [0, 1].map((index) =>
      new Machine(
        world,
        `${GROUP}${index + 1}`,
        (process) => this.#consume(process, this.#tags[index]).catch(() => process.kill()),
      )
    );
  }

  start(): void {
    this.world.model.subscribed(GROUP, { topic: TOPIC });
    for (const machine of this.#machines) machine.start();
  }

  replace(index: number, tags: string[]): void {
    const { name, process } = this.#machines[index];
    this.world.tell(`${name} restarts, and ${this.#pops ? "pops" : "pulls"} ${tags.join(" and ")}`);
    this.#tags[index] = tags;
    process?.kill();
  }

  /** Sends for some seconds, and waits for all answers. */
  send(choice: readonly string[], random: SeededRandom): Promise<void> {
    const { model } = this.world;
    const producers = this.world.the(Producers);
    return this.world.call(producers.process, async () => {
      for (let count = 0; count < 8; count++) {
        const id = model.sent({ topic: TOPIC });
        const tags = pick(random, choice);
        model.note(id, `has the tag ${tags}`);
        await producers.attempt(id, { topic: TOPIC, tags });
        await sleep(random.between(1, 1000));
      }
    });
  }

  #consume(process: Process, tags: readonly string[]): Promise<void> {
    const options = {
      ...connectionOf(this.world),
      group: GROUP,
      subscriptions: { [TOPIC]: tags.join("||") },
      from: "first" as const,
    };
    const onMessage = ({ body }: { body: Uint8Array }) =>
      this.world.model.consumed(GROUP, parseBody(body).id);
    return this.#pops
      ? new SimpleConsumer({ ...options, clientId: process.name, leaseMs: LEASE_MS }).on("error", () => {})
        .run(onMessage)
      : new Consumer({ ...options, onMessages: (messages) => messages.forEach(onMessage) }).on(
        "error",
        () => {},
      ).start();
  }
}

export const deploys: Feature = {
  name: "deploys",
  chance: 0.2,
  async setUp(world) {
    await world.operator.define(`topic create ${TOPIC} --replace --yes --queues 2`);
    world.the(Ledger).start();
  },
  act(world, random) {
    const ledger = world.the(Ledger);
    const [first, second] = pick(random, [[0, 1], [1, 0]]);
    world.operator.begin(async () => {
      ledger.replace(first, NEW_TAGS);
      await sleep(JOIN_MS);
      while (!world.outages.isOverFor(JOIN_MS)) await sleep(1000);
      await ledger.send(NEW_TAGS, random);
      ledger.replace(second, NEW_TAGS);
      await ledger.send(NEW_TAGS, random);
      ledger.replace(second, OLD_TAGS);
      await ledger.send(NEW_TAGS, random);
      // Once the last new member has gone, no member wants the refunds that are left.
      await requireDeliveries(world, (_, reader) => reader === GROUP);
      ledger.replace(first, OLD_TAGS);
      await ledger.send(OLD_TAGS, random);
    });
  },
};
