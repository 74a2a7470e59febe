// SPDX-License-Identifier: Apache-2.0
/** Admin requests about a broker itself. */
import { ABSENT_FIELD, decodeKnownBrokers, type KnownBroker } from "../protocol/bodies/absent_brokers.ts";
import { CATALOG_SET_FIELD } from "../protocol/bodies/catalog.ts";
import { decodeHaRuntimeInfo, type HaRuntimeInfo } from "../protocol/bodies/ha_runtime_info.ts";
import { decodeKvTable } from "../protocol/bodies/kv_table.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ACCEPTS_PARTIAL, isPartial } from "../protocol/visibility.ts";
import { type AdminPeer, ask } from "./ask.ts";
import { parseSettings } from "./settings_text.ts";

/** Runtime statistics under their Apache names. */
export async function runtimeInfo(broker: AdminPeer): Promise<Map<string, string>> {
  return decodeKvTable((await ask(broker, RequestCode.GET_BROKER_RUNTIME_INFO)).body);
}

/** Like `runtimeInfo`. A user without `Get` on the cluster gets little more than the version. */
export async function shownRuntimeInfo(
  broker: AdminPeer,
): Promise<{ info: Map<string, string>; isPartial: boolean }> {
  const answer = await ask(broker, RequestCode.GET_BROKER_RUNTIME_INFO, ACCEPTS_PARTIAL);
  return { info: decodeKvTable(answer.body), isPartial: isPartial(answer) };
}

/** `key=value` lines, nothing escaped. */
export async function brokerConfig(broker: AdminPeer): Promise<string> {
  return new TextDecoder().decode((await ask(broker, RequestCode.GET_BROKER_CONFIG)).body ?? undefined);
}

/** The settings that decide how to send and to reset offsets. They need no right on the cluster. */
export async function clientSettings(broker: AdminPeer): Promise<ReadonlyMap<string, string>> {
  const { body } = await ask(broker, RequestCode.GET_BROKER_CONFIG, ACCEPTS_PARTIAL);
  return parseSettings(new TextDecoder().decode(body ?? undefined));
}

/** Applies Java properties text. @returns the broker's remark, such as that a key needs a restart */
export async function updateBrokerConfig(broker: AdminPeer, text: string): Promise<string | undefined> {
  const body = new TextEncoder().encode(text);
  const answer = await ask(broker, RequestCode.UPDATE_BROKER_CONFIG, undefined, body);
  return answer.remark ?? undefined;
}

/** Deletes expired commit log files without waiting for `deleteWhen`. */
export async function deleteExpiredLog(broker: AdminPeer): Promise<void> {
  await ask(broker, RequestCode.DELETE_EXPIRED_COMMITLOG);
}

/** Deletes the queues of deleted topics. */
export async function cleanUnusedTopics(broker: AdminPeer): Promise<void> {
  await ask(broker, RequestCode.CLEAN_UNUSED_TOPIC);
}

/** Deletes queue files that point only to deleted messages. */
export async function cleanExpiredQueues(broker: AdminPeer): Promise<void> {
  await ask(broker, RequestCode.CLEAN_EXPIRED_CONSUMEQUEUE);
}

/** Replication status. Not supported by Apache 4.9. */
export async function haRuntimeInfo(broker: AdminPeer): Promise<HaRuntimeInfo> {
  return decodeHaRuntimeInfo((await ask(broker, RequestCode.GET_BROKER_HA_STATUS)).body);
}

/** The brokers that a name server has seen leave; undefined for Apache's, which remember none. */
export async function absentBrokers(nameServer: AdminPeer): Promise<KnownBroker[] | undefined> {
  return (await nameServerFacts(nameServer)).absent;
}

/** What only rmq's name servers know: `absentBrokers`, and their `catalogSet`. */
export async function nameServerFacts(nameServer: AdminPeer) {
  const { body, fields } = await ask(nameServer, RequestCode.GET_BROKER_CLUSTER_INFO, {
    [ABSENT_FIELD]: "true",
  });
  return { absent: decodeKnownBrokers(body), catalogSet: fields?.[CATALOG_SET_FIELD] };
}
