// SPDX-License-Identifier: Apache-2.0
import { type BrokerChoice, brokersOf, Cluster } from "../cluster.ts";
import { membershipOf, oneGroup } from "./group_facts.ts";
import { consumerRunningInfo } from "../../requests/groups.ts";
import type { ConsumerRunningInfo } from "../../protocol/bodies/consumer_running_info.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";

/** The status that a consumer reports. @param wanted its client ID; optional for a group's only consumer */
export async function memberStatus(
  cluster: Cluster,
  group: string,
  wanted: string | undefined,
  choice: BrokerChoice & { threads?: boolean },
): Promise<{ clientId: string; info: ConsumerRunningInfo }> {
  const { configs } = await oneGroup(cluster, group, choice);
  const brokers = brokersOf(configs);
  const { members } = await membershipOf(cluster, brokers, group);
  const member = wanted === undefined && members.length === 1
    ? members[0]
    : members.find(({ clientId }) => clientId === wanted);
  if (member === undefined) {
    throw new Error(whyNoMember(cluster, group, wanted, members.map(({ clientId }) => clientId)));
  }
  const broker = brokers.find(({ name }) => name === member.brokers[0])!;
  const info = await consumerRunningInfo(broker, group, member.clientId, choice.threads ?? false)
    .catch((error) => {
      throw asClientError(error, member.clientId);
    });
  return { clientId: member.clientId, info };
}

/** A relayed "not supported" comes from the client, not from the broker. */
function asClientError(error: unknown, clientId: string): unknown {
  if (!(error instanceof ResponseError) || error.code !== ResponseCode.REQUEST_CODE_NOT_SUPPORTED) {
    return error;
  }
  return new Error(`${clientId} is connected, but its library does not report status.`, { cause: error });
}

function whyNoMember(
  cluster: Cluster,
  group: string,
  wanted: string | undefined,
  ids: readonly string[],
): string {
  if (ids.length === 0) {
    return cluster.nothing(`no consumer of ${group} is connected.`, `${group} has consumers`);
  }
  const which = wanted === undefined
    ? `${group} has several consumers`
    : `${group} has no consumer ${wanted}`;
  return `${which}; specify one of ${ids.join(", ")}.`;
}
