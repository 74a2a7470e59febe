// SPDX-License-Identifier: Apache-2.0
import { MASTER_ID } from "../protocol/bodies/topic_route.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { answerTo } from "../requests/ask.ts";
import type { Broker, BrokerChoice, Cluster } from "./cluster.ts";

/**
 * The servers that have a table of users: the selected brokers with their slaves and, unless one broker is
 * selected, each name server that requires signatures.
 */
export async function userServers(cluster: Cluster, choice: BrokerChoice): Promise<Broker[]> {
  const servers = await cluster.brokers(choice);
  for (const address of choice.broker === undefined ? cluster.nameServers : []) {
    const server = { ...cluster.at(address), cluster: "", name: address, id: MASTER_ID };
    const answer = await cluster.attempt(server, () => answerTo(server, RequestCode.AUTH_GET_USER));
    if (answer !== undefined && answer.code !== ResponseCode.REQUEST_CODE_NOT_SUPPORTED) servers.push(server);
  }
  return servers;
}
