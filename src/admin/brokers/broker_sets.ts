// SPDX-License-Identifier: Apache-2.0
/** Finds the controllers of a cluster, and reads the broker sets that they lead. */
import { inParallel } from "../../base/loop/in_parallel.ts";
import { splitAddresses } from "../../base/net/addresses.ts";
import type { Replica, ReplicasInfo } from "../../protocol/bodies/replicas_info.ts";
import { asText } from "../../protocol/bodies/json_fields.ts";
import { HAND_OVER_FIELD } from "../../protocol/headers/member.ts";
import { parseJsonObject } from "../../protocol/java_json.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { ControllerApi } from "../../requests/controller_api.ts";
import { Controllers, type Requester } from "../../requests/controllers.ts";
import { type AdminPeer, ask } from "../../requests/ask.ts";
import { isDenial } from "../../requests/answer.ts";
import { brokerConfig } from "../../requests/brokers.ts";
import type { Cluster } from "../cluster.ts";
import { byName } from "../names.ts";
import { parseSettings } from "../../requests/settings_text.ts";

/** Short, because a dead member must not hold up an operator. */
const OWN_PROBLEM_TIMEOUT_MS = 1000;
/** A master waits 2 s for its slaves. */
const HAND_OVER_TIMEOUT_MS = 3000;

const isOn = (config: ReadonlyMap<string, string>, key: string) =>
  config.get(key)?.trim().toLowerCase() === "true";

/** The controllers in the name servers, or else those that brokers name. Servers that fail are left out. */
export async function findControllers(cluster: Cluster): Promise<string[]> {
  return (await searchControllers(cluster)).addresses;
}

/** Like `findControllers`. @returns also the refusal, if no broker has shown the user its configuration */
export async function searchControllers(
  cluster: Cluster,
): Promise<{ addresses: string[]; denial?: unknown }> {
  const view = cluster.asking();
  const hosted = await view.eachNameServer(async (nameServer, address) => {
    const config = parseSettings(await nameServer.config());
    if (!isOn(config, "enableControllerInNamesrv") || !config.has("controllerListenPort")) return [];
    return config.get("controllerAdvertisedAddress") ||
      address.replace(/\d+$/, config.get("controllerListenPort")!);
  }).then((answers) => answers.flatMap(([, address]) => address), () => []);
  if (hosted.length > 0) return { addresses: hosted };
  let denial: unknown;
  const configs = await inParallel(
    await view.readers().catch(() => []),
    (broker) =>
      brokerConfig(broker).then(parseSettings, (error) => {
        if (isDenial(error)) denial = error;
        return undefined;
      }),
  );
  const shown = configs.filter((config) => config !== undefined);
  const named = shown.filter((config) => isOn(config, "enableControllerMode"))
    .map((config) => splitAddresses(config.get("controllerAddr") ?? ""));
  return {
    addresses: named.find(({ length }) => length > 0) ?? [],
    denial: shown.length === 0 ? denial : undefined,
  };
}

export function requesterOf(cluster: Cluster): Requester {
  return { request: (address, request, timeoutMs) => cluster.at(address).peer.request(request, timeoutMs) };
}

export function controllerApi(cluster: Cluster, addresses: readonly string[]): ControllerApi {
  return new ControllerApi(
    new Controllers(requesterOf(cluster), () => addresses),
    cluster.at(addresses[0]).timeoutMs,
  );
}

/** All sets, sorted by name. Apache's controllers can't list them, so they are asked for the registered ones. */
export async function allSets(cluster: Cluster, api: ControllerApi): Promise<[string, ReplicasInfo][]> {
  const sets = await api.replicas([]).catch(async (error) => {
    if (!(error instanceof ResponseError) || error.code !== ResponseCode.SYSTEM_ERROR) throw error;
    const names = [...(await cluster.info()).brokerAddrTable.keys()];
    return names.length === 0 ? new Map<string, ReplicasInfo>() : api.replicas(names);
  });
  return [...sets].sort(([a], [b]) => byName(a, b));
}

/** Undefined if the set has no master, or one that sends no heartbeats. */
export function livingMaster({ replicas, masterBrokerId }: ReplicasInfo): Replica | undefined {
  return replicas.find(({ brokerId, alive }) => alive && brokerId === masterBrokerId);
}

/** What an rmq member says keeps it from its role, if anything. */
export async function ownProblem(
  cluster: Cluster,
  { brokerAddress }: Pick<Replica, "brokerAddress">,
): Promise<string | undefined> {
  const member = { ...cluster.at(brokerAddress), timeoutMs: OWN_PROBLEM_TIMEOUT_MS };
  try {
    return asText(parseJsonObject((await ask(member, RequestCode.GET_BROKER_EPOCH_CACHE)).body).problem);
  } catch {
    // The controllers already say whether it is alive.
    return undefined;
  }
}

/** How long ago a member stopped being master; undefined if it never was, or is too old to say. */
export async function steppedDownAgoMs(member: AdminPeer): Promise<number | undefined> {
  const { steppedDownAgoMs } = parseJsonObject((await ask(member, RequestCode.GET_BROKER_EPOCH_CACHE)).body);
  return typeof steppedDownAgoMs === "number" ? steppedDownAgoMs : undefined;
}

/**
 * Has `member` elected. A living master first gives its slaves the consumer offsets, which they otherwise copy
 * periodically; one that fails to do so is replaced all the same.
 * @returns `lacksOffsets` if consumers may get the messages of the last seconds again
 */
export async function electMember(
  cluster: Cluster,
  api: ControllerApi,
  set: ReplicasInfo,
  request: { clusterName: string; brokerName: string; brokerId: number; unclean?: boolean },
): Promise<{ epoch: number; isNew: boolean; lacksOffsets: boolean }> {
  const master = livingMaster(set);
  const isMove = master !== undefined && master.brokerId !== request.brokerId;
  const lacksOffsets = isMove && !await handsOver(cluster, master);
  const { masterEpoch: epoch, isNew } = await api.elect({ ...request, designateElect: true });
  return { epoch, isNew, lacksOffsets };
}

function handsOver(cluster: Cluster, { brokerAddress }: Replica): Promise<boolean> {
  const master = { ...cluster.at(brokerAddress), timeoutMs: HAND_OVER_TIMEOUT_MS };
  return ask(master, RequestCode.EXCHANGE_BROKER_HA_INFO, { [HAND_OVER_FIELD]: "true" })
    .then(({ fields }) => fields?.[HAND_OVER_FIELD] !== undefined, () => false);
}

export type Absence = "silent" | "noMaster" | "notFollowing" | "catchingUp";

/** Why a member can't take over now; undefined if it can. */
export function absenceOf(set: ReplicasInfo, { alive, inSync, log }: Replica): Absence | undefined {
  if (!alive) return "silent";
  if (inSync) return undefined;
  const master = livingMaster(set);
  if (master === undefined) return "noMaster";
  return log && master.log && log.epoch < master.log.epoch ? "notFollowing" : "catchingUp";
}

export const ABSENCES: Readonly<Record<Absence, readonly [en: string, zh: string]>> = {
  silent: ["sends no heartbeats", "没有心跳"],
  noMaster: ["has no master to follow", "没有可跟随的主节点"],
  notFollowing: ["has not reached the master's epoch", "尚未追到主节点的任期"],
  catchingUp: ["is catching up", "正在追赶"],
};
