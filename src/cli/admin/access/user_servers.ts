// SPDX-License-Identifier: Apache-2.0
/** Each broker, and each name server that requires signatures, has its own table of users. */
import { answerTo } from "../../../requests/ask.ts";
import { type Broker, memberName } from "../../../admin/cluster.ts";
import { MASTER_ID } from "../../../protocol/bodies/topic_route.ts";
import { RequestCode } from "../../../protocol/request_code.ts";
import { ResponseCode } from "../../../protocol/response_code.ts";
import { type brokerOptions, type Context, FAILURES } from "../command.ts";

type UserContext = Context<typeof brokerOptions>;

export const userOperand = { name: "USER", kind: "user" } as const;
export const CHANGED_JSON = `"servers": [names], ${FAILURES}`;

/** The selected brokers with their slaves and, unless `--broker` is given, the name servers that have users. */
export async function userServers({ cluster, given }: UserContext): Promise<Broker[]> {
  const servers = await cluster.brokers(given);
  for (const address of given.broker === undefined ? cluster.nameServers : []) {
    const server = { ...cluster.at(address), cluster: "", name: address, id: MASTER_ID };
    const answer = await cluster.attempt(server, () => answerTo(server, RequestCode.AUTH_GET_USER));
    if (answer !== undefined && answer.code !== ResponseCode.REQUEST_CODE_NOT_SUPPORTED) servers.push(server);
  }
  return servers;
}

/** Applies a change to all of `userServers` and reports it. @param done such as "Created user alice" */
export async function changeEverywhere(
  context: UserContext,
  done: string,
  json: object,
  change: (server: Broker) => Promise<unknown>,
): Promise<void> {
  const { cluster, given, out } = context;
  // Rejects an ambiguous cluster, and reports an offline master: it would undo the change on its slaves.
  if (given.broker === undefined) await cluster.mastersToChange(given);
  const servers = (await cluster.each(await userServers(context), change)).map(([server]) =>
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
  const answers = await context.cluster.each(await userServers(context), read);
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
