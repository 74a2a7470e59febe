// SPDX-License-Identifier: Apache-2.0
/** The consumer groups, and the lives of their members. */
import { Consumer, type ReceivedMessage } from "../../../../../src/client/mod.ts";
import type { SeededRandom } from "../../../../harness/seeded_random.ts";
import { type Feature, pick } from "../feature.ts";
import { Group, type Mode } from "../group.ts";
import { bodyOf, connectionOf, parseBody, Producers } from "../producers.ts";
import { sleep } from "../runtime/process.ts";
import type { World } from "../world.ts";

/** For `needs`. */
export const ANY_GROUP = ["pulling", "popping", "ordered", "broadcasting", "grpc", "jms"];

function groupFeature(name: string, mode: Mode, chance: number): Feature {
  return {
    name,
    chance,
    setUp: (world) => new Group(world, name, mode).create(),
  };
}

/** A new group starts at the end of empty queues, while the first messages arrive. */
const latecomer: Feature = {
  name: "latecomer",
  chance: 0.15,
  async setUp(world, random) {
    const { model, operator } = world;
    const topic = "news";
    await operator.insist(`topic create ${topic} --queues 4`);
    model.subscribed("latecomer", { topic });
    const onMessages = (messages: ReceivedMessage[]) => {
      for (const { body } of messages) model.consumed("latecomer", parseBody(body).id);
    };
    world.spawn("latecomer", () => {
      const options = {
        ...connectionOf(world),
        group: "latecomer",
        subscriptions: { [topic]: "*" },
        onMessages,
      };
      return new Consumer({ ...options, from: "last" }).on("error", () => {}).start();
    });
    const producers = world.the(Producers);
    await sleep(random.between(1, 30));
    for (let count = 0; count < 12; count++) {
      const id = model.sent({ topic });
      const send = () =>
        producers.producer.send({ topic, body: bodyOf(id) }).then(() => model.acknowledged(id));
      world.work(producers.process, send);
      await sleep(1);
    }
    await sleep(2000);
  },
};

function anyMember(world: World, random: SeededRandom) {
  const group = pick(random, world.groups);
  return { group, member: pick(random, group.members) };
}

export const GROUPS: Feature[] = [
  groupFeature("pulling", "pull", 0.4),
  groupFeature("popping", "pop", 0.6),
  groupFeature("ordered", "ordered", 0.45),
  groupFeature("broadcasting", "broadcast", 0.25),
  latecomer,
  {
    name: "consumer restarts",
    chance: 0.3,
    needs: ANY_GROUP,
    act(world, random) {
      const { group, member } = anyMember(world, random);
      const isClean = random.next() < 0.5;
      world.tell(`${member.name} is ${isClean ? "stopped" : "killed"}, and starts again`);
      if (isClean) group.restart(member);
      else member.process?.kill();
    },
  },
  {
    name: "consumer freezes",
    chance: 0.15,
    needs: ANY_GROUP,
    act(world, random) {
      const { group, member: { name, process } } = anyMember(world, random);
      const excuse = group.beginLosingResponses();
      process?.freeze();
      world.lasts(`${name} is frozen`, random, () => {
        process?.resume();
        excuse.end();
      });
    },
  },
];
