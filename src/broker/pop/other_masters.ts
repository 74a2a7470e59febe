// SPDX-License-Identifier: Apache-2.0
/** Asks a topic's other masters what they know of a group. No function rejects. */
import type { LentRequests } from "../../access/lending.ts";
import { decodeGroupConfig, type GroupConfig } from "../../protocol/bodies/subscription_group.ts";
import type { TopicRouteData } from "../../protocol/bodies/topic_route.ts";
import { groupRequest } from "../../protocol/headers/admin_group.ts";
import { popStateRequest, popStateResponse, queryOffsetRequest } from "../../protocol/headers/offset.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { RemotingClient } from "../../remoting/client.ts";
import type { OtherDefinitions } from "../groups/group_definitions.ts";
import type { OtherStarts } from "./group_starts.ts";

const TIMEOUT_MS = 3000;
const MASTER_ID = 0;

export interface OtherMastersOptions {
  readonly client: Pick<RemotingClient, "request">;
  /** For a request that may create the client's group there. */
  readonly delegatingClient: LentRequests;
  readonly route: (topic: string) => Promise<TopicRouteData | undefined>;
  readonly brokerName: string;
  /** The sets that are down, and so in no route. */
  readonly absentSets: () => Promise<readonly string[]>;
  /** The sets that have a topic, if a catalog knows them. */
  readonly setsOf: (topic: string) => readonly ListedSet[] | undefined;
}

interface ListedSet {
  readonly set: string;
  readonly popStarts?: readonly (readonly [group: string, startMs: number])[] | undefined;
}

export async function askOtherStarts(
  options: OtherMastersOptions,
  topic: string,
  group: string,
): Promise<OtherStarts> {
  const timesMs: number[] = [];
  const unsure: string[] = [];
  const ask = async (address: string) => {
    const { code, startTime, popOffset } = await askPopState(options, address, { topic, group });
    // Apache and older versions tell only whether the group has an offset.
    const isNewThere = startTime !== undefined || popOffset !== undefined ||
      code === ResponseCode.QUERY_NOT_FOUND;
    if (startTime !== undefined && startTime >= 0) timesMs.push(startTime);
    else if (!isNewThere) unsure.push(address);
  };
  const [failure, absent] = await Promise.all([
    askEach(options, topic, ask, (name) => unsure.push(name)),
    absentSetsOf(options, topic).catch(() => ["the name servers"]),
  ]);
  unsure.push(...absent);
  // The catalog lags behind the sets, so it counts only in place of an answer.
  if (failure !== undefined || unsure.length > 0) timesMs.push(...listedStarts(options, topic, group));
  return { timesMs, failure, unsure };
}

function listedStarts({ setsOf, brokerName }: OtherMastersOptions, topic: string, group: string): number[] {
  const others = setsOf(topic)?.filter(({ set }) => set !== brokerName) ?? [];
  return others.flatMap(({ popStarts }) => new Map(popStarts).get(group) ?? []);
}

async function absentSetsOf(
  { absentSets, setsOf, brokerName }: OtherMastersOptions,
  topic: string,
): Promise<string[]> {
  return (await absentSets()).filter((name) =>
    name !== brokerName && (setsOf(topic)?.some(({ set }) => set === name) ?? true)
  );
}

/** Whether a master of any of these topics has given the client a suspect, or is about to. */
export async function askOtherTrials(
  options: OtherMastersOptions,
  topics: readonly string[],
  group: string,
  receiver: string,
): Promise<boolean> {
  const asked = new Set<string>();
  let isTaken = false;
  await Promise.all(topics.map((topic) =>
    askEach(options, topic, async (address) => {
      if (asked.has(address)) return;
      asked.add(address);
      if ((await askPopState(options, address, { topic, group, receiver })).isTrying) isTaken = true;
    })
  ));
  return isTaken;
}

async function askPopState(
  { client }: OtherMastersOptions,
  address: string,
  { topic, group, receiver }: { topic: string; group: string; receiver?: string },
) {
  const fields = {
    ...queryOffsetRequest.encode({ consumerGroup: group, topic, queueId: 0, setZeroIfNotFound: false }),
    ...popStateRequest.encode({ popState: true, receiver }),
  };
  const response = await client.request(
    address,
    { code: RequestCode.QUERY_CONSUMER_OFFSET, fields },
    TIMEOUT_MS,
  );
  return { code: response.code, ...popStateResponse.decode(response.fields) };
}

/** A master that lacks the group creates it with defaults, if it allows that. */
export async function askOtherDefinitions(
  options: OtherMastersOptions,
  topic: string,
  group: string,
): Promise<OtherDefinitions> {
  const request = { code: RequestCode.GET_SUBSCRIPTIONGROUP_CONFIG, fields: groupRequest.encode({ group }) };
  const configs: GroupConfig[] = [];
  const failure = await askEach(options, topic, async (address) => {
    const { code, body } = await options.delegatingClient.request(address, request, TIMEOUT_MS);
    if (code === ResponseCode.SUCCESS) configs.push(decodeGroupConfig(body));
  });
  return { configs, failure };
}

/** @returns the last error, if any */
async function askEach(
  { route, brokerName }: OtherMastersOptions,
  topic: string,
  ask: (address: string) => Promise<void>,
  onMasterless?: (brokerName: string) => void,
): Promise<unknown> {
  let failure: unknown;
  const onFailure = (error: unknown): undefined => {
    failure = error;
  };
  const routed = await route(topic).catch(onFailure);
  const others = routed?.brokerDatas.filter((data) => data.brokerName !== brokerName) ?? [];
  for (const data of others) if (!data.brokerAddrs.has(MASTER_ID)) onMasterless?.(data.brokerName);
  const addresses = others.flatMap(({ brokerAddrs }) => brokerAddrs.get(MASTER_ID) ?? []);
  await Promise.all(addresses.map((address) => ask(address).catch(onFailure)));
  return failure;
}
