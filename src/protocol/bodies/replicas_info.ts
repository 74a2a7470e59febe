// SPDX-License-Identifier: Apache-2.0
/** The response to CONTROLLER_GET_SYNC_STATE_DATA. [RMQ BrokerReplicasInfo] */
import { encodeJson, type Json, parseJsonObject } from "../java_json.ts";
import { asArray, asBoolean, asInteger, asObject, asText, asTextList, isObject } from "./json_fields.ts";

export interface Replica {
  readonly brokerId: number;
  readonly brokerAddress: string;
  readonly alive: boolean;
  readonly inSync: boolean;
  /** It is not in sync, but can be elected. Only from rmq. */
  readonly isEligible?: true | undefined;
  /** See the heartbeat's field. Only from rmq. */
  readonly lacksMaster?: true | undefined;
  /** The controllers that receive its heartbeats. Only from rmq. */
  readonly heardBy?: readonly string[] | undefined;
  /** From its last heartbeat. Only from rmq. */
  readonly log?: { readonly epoch: number; readonly maxOffset: number } | undefined;
}

export interface Election {
  readonly timeMs: number;
  readonly reason: string;
  readonly controller: string;
}

export interface ReplicasInfo {
  readonly masterBrokerId?: number | undefined;
  readonly masterAddress?: string | undefined;
  readonly masterEpoch: number;
  readonly syncStateSetEpoch: number;
  /** Sorted by id. */
  readonly replicas: readonly Replica[];
  /** Only rmq sends the cluster's name. */
  readonly clusterName?: string | undefined;
  /** The change that began `masterEpoch`. Only from rmq. */
  readonly election?: Election | undefined;
}

/** Whether electing the member loses nothing. */
export function isElectable({ inSync, isEligible }: Replica): boolean {
  return inSync || isEligible === true;
}

export function encodeReplicasInfo(sets: ReadonlyMap<string, ReplicasInfo>): Uint8Array {
  const replicasInfoTable = new Map([...sets].map(([brokerName, { replicas, ...set }]) => {
    const list = (wanted: boolean) =>
      replicas.flatMap(({ inSync, ...replica }) => inSync === wanted ? [{ brokerName, ...replica }] : []);
    return [brokerName, { ...set, inSyncReplicas: list(true), notInSyncReplicas: list(false) }];
  }));
  return encodeJson({ replicasInfoTable });
}

/** @throws MalformedError if it is not a JSON object */
export function decodeReplicasInfo(body: Uint8Array | null): Map<string, ReplicasInfo> {
  const table = asObject(parseJsonObject(body).replicasInfoTable);
  return new Map(Object.entries(table).map(([name, set]) => [name, setFromJson(set)]));
}

function setFromJson(json: Json): ReplicasInfo {
  const { election, ...set } = asObject(json);
  return {
    masterBrokerId: asInteger(set.masterBrokerId, 0) || undefined,
    masterAddress: asText(set.masterAddress),
    masterEpoch: asInteger(set.masterEpoch, 0),
    syncStateSetEpoch: asInteger(set.syncStateSetEpoch, 0),
    replicas: [
      ...asArray(set.inSyncReplicas).map((replica) => replicaFromJson(replica, true)),
      ...asArray(set.notInSyncReplicas).map((replica) => replicaFromJson(replica, false)),
    ].sort((a, b) => a.brokerId - b.brokerId),
    clusterName: asText(set.clusterName),
    election: !isObject(election) ? undefined : {
      timeMs: asInteger(election.timeMs, 0),
      reason: asText(election.reason, ""),
      controller: asText(election.controller, ""),
    },
  };
}

function replicaFromJson(json: Json, inSync: boolean): Replica {
  const { brokerId, brokerAddress, alive, heardBy, log, isEligible, lacksMaster } = asObject(json);
  return {
    brokerId: asInteger(brokerId, 0),
    brokerAddress: asText(brokerAddress, ""),
    alive: asBoolean(alive, false),
    inSync,
    ...isEligible === true && { isEligible },
    ...lacksMaster === true && { lacksMaster },
    heardBy: heardBy === undefined ? undefined : asTextList(heardBy),
    log: isObject(log)
      ? { epoch: asInteger(log.epoch, -1), maxOffset: asInteger(log.maxOffset, -1) }
      : undefined,
  };
}
