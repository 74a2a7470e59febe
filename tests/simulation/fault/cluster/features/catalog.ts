// SPDX-License-Identifier: Apache-2.0
/** A catalog on broker-a, which is changed during the faults. Whatever a command has confirmed must hold on every set. */
import type { Feature } from "../feature.ts";
import { PASSWORD_FILE } from "../operator.ts";
import { sleep } from "../runtime/process.ts";
import { CATALOG_KEY } from "../servers.ts";
import type { World } from "../world.ts";

const NAME_COUNT = 3;
const SETTLE_TRIES = 60;

/** The changes of the users, groups and topics that are named `spare…`, which no client uses. */
function commandsFor(name: string, value: number): string[] {
  return [
    `user create ${name} --password-file ${PASSWORD_FILE}`,
    `user delete ${name} --yes`,
    `quota set --user ${name} --send-messages ${value}`,
    `group create ${name} --replace --retries ${value}`,
    `group delete ${name} --yes`,
    `topic create ${name} --replace --yes --queues 1 --retention ${value}d`,
    `topic delete ${name} --yes`,
  ];
}

/** Whether each user exists, if the last command about it has been confirmed. */
const confirmedUsers = new WeakMap<World, Map<string, boolean>>();

export const catalog: Feature = {
  name: "catalog",
  chance: 0.5,
  needs: ["access control"],
  keys: [CATALOG_KEY],
  setUp: (world) => void confirmedUsers.set(world, new Map()),
  act(world, random) {
    const name = `spare${random.between(1, NAME_COUNT)}`;
    const commands = commandsFor(name, random.between(2, 9));
    const command = commands[random.between(0, commands.length - 1)];
    const users = confirmedUsers.get(world)!;
    world.operator.begin(async () => {
      const { isDone } = await world.operator.change(command);
      if (!command.startsWith("user")) return;
      if (isDone) users.set(name, command.startsWith("user create"));
      else users.delete(name);
    });
  },
  async audit(world) {
    const { operator, model, servers } = world;
    let states: { state: string; change: number }[] = [];
    const isSettled = () =>
      states.length === servers.brokers.length &&
      states.every(({ state, change }) => state === "current" && change === states[0].change);
    for (let tries = 0; !isSettled(); tries++) {
      if (tries === SETTLE_TRIES) {
        return model.fail("stuck", `the catalog does not settle: ${JSON.stringify(states)}`);
      }
      await sleep(1000);
      states = (await operator.read("catalog status"))?.servers ?? [];
    }
    const users: { username: string; servers: string[] }[] = (await operator.read("user list"))?.users ?? [];
    const partial = users.find((user) => user.servers.length < servers.brokers.length);
    if (partial !== undefined) {
      model.fail("stranger", `only ${partial.servers} have the user ${partial.username}`);
    }
    for (const [name, exists] of users.length === 0 ? [] : confirmedUsers.get(world)!) {
      if (users.some(({ username }) => username === name) === exists) continue;
      model.fail(
        "stranger",
        `the confirmed ${exists ? "creation" : "deletion"} of the user ${name} is undone`,
      );
    }
  },
};
