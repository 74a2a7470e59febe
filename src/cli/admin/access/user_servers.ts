// SPDX-License-Identifier: Apache-2.0
/** Each broker, and each name server that requires signatures, has a table of users. */
import { accessRemedy, changeAccess } from "../../../admin/catalog/access_changes.ts";
import { type Broker, memberName } from "../../../admin/cluster.ts";
import { userServers } from "../../../admin/user_servers.ts";
import { type brokerOptions, type Context, FAILURES } from "../command.ts";

type UserContext = Context<typeof brokerOptions>;

export const userOperand = { name: "USER", kind: "user" } as const;
export const CHANGED_JSON = `"servers": [names], ${FAILURES}`;

/**
 * Applies a change to all of `userServers` and reports it.
 * @param done such as "Created user alice" @param remedy for a set that misses it, if a repeat would not do
 */
export async function changeEverywhere(
  context: UserContext,
  done: string,
  json: object,
  change: (server: Broker) => Promise<unknown>,
  remedy?: (set: string) => string,
): Promise<void> {
  const { cluster, given, out } = context;
  // Rejects an ambiguous cluster, and reports an offline master: it would undo the change on its slaves.
  if (given.broker === undefined) await cluster.mastersToChange(given, await accessRemedy(cluster, remedy));
  const servers = (await changeAccess(cluster, await userServers(cluster, given), change)).map(([server]) =>
    memberName(server)
  );
  if (out.isJson) await out.json({ ...json, servers, failures: cluster.failures });
  else await out.line(`${done} on ${servers.join(", ")}.`);
}

/** Merges the equal items of all servers, so that differences between servers stand out. */
export async function readEverywhere<T extends object>(
  context: UserContext,
  read: (server: Broker) => Promise<T[]>,
) {
  const answers = await context.cluster.each(await userServers(context.cluster, context.given), read);
  const merged = new Map<string, T & { servers: string[] }>();
  for (const [server, items] of answers) {
    for (const item of items) {
      const key = JSON.stringify(item);
      merged.set(key, { ...item, servers: [...merged.get(key)?.servers ?? [], memberName(server)] });
    }
  }
  const where = (servers: readonly string[]) =>
    servers.length === answers.length ? "all" : servers.join(", ");
  return { items: [...merged.values()], where };
}
