// SPDX-License-Identifier: Apache-2.0
/** Decides on ids, registrations and the in-sync set. [RMQ ReplicasInfoManager] */
import type { ReplicasInfo } from "../protocol/bodies/replicas_info.ts";
import { encodeSetState, encodeSyncStateSet, type SyncStateSet } from "../protocol/bodies/sync_state.ts";
import * as headers from "../protocol/headers/controller.ts";
import { ResponseCode as Code } from "../protocol/response_code.ts";
import { MAX_MEMBERS, nextEpoch, outdated, successor, whyNoMaster } from "./elections.ts";
import {
  electableOf,
  eligibleAt,
  memberOf,
  newRecord,
  type SetRecord,
  stateOf,
  withMember,
} from "./record.ts";
import { type Decision, isAlive, isEligible, type KnownView, refuse, sightingOf, type View } from "./view.ts";

export function nextBrokerId(view: View, set: headers.BrokerSetName): Decision {
  const nextBrokerId = view.record?.nextId ?? 1;
  const fields = {
    ...headers.brokerSetName.encode(set),
    ...headers.nextBrokerIdResponse.encode({ nextBrokerId }),
  };
  return foreign(view, set) ?? { response: { code: Code.SUCCESS, fields } };
}

export function applyBrokerId(view: View, request: headers.ApplyBrokerIdRequest): Decision {
  const { appliedBrokerId: id, registerCheckCode: checkCode, clusterName: cluster } = request;
  const record = view.record ?? newRecord(cluster);
  const response = { code: Code.SUCCESS, fields: headers.brokerSetName.encode(request) };
  const refusal = foreign(view, request);
  if (refusal !== undefined) return refusal;
  if (memberOf(record, id)?.checkCode === checkCode) return { response };
  if (id !== record.nextId) {
    return refuse(
      Code.CONTROLLER_BROKER_ID_INVALID,
      `the next free id of ${view.brokerName} is ${record.nextId}, not ${id}`,
    );
  }
  const member = { id, address: checkCode.split(";")[0], checkCode };
  return full(view) ?? { response, next: withMember({ ...record, cluster }, member) };
}

/**
 * Brokers register once per start. A master that has restarted may have lost the end of its log, so its epoch
 * ends. An id that the record lacks was assigned by other controllers, or before the record was lost.
 */
export function register(view: View, request: headers.RegisterMemberRequest): Decision {
  const { brokerId: id, brokerAddress: address, clusterName: cluster, brokerName } = request;
  const stored = view.record ?? outdated(newRecord(cluster), view.claims);
  const member = memberOf(stored, id);
  const refusal = foreign(view, request) ?? (member === undefined ? full(view) : undefined);
  if (refusal !== undefined) return refusal;
  if (stored.forgotten.includes(id)) {
    return refuse(
      Code.CONTROLLER_BROKER_NEED_TO_BE_REGISTERED,
      `broker ${id} was removed from ${brokerName}; delete its brokerIdentity file to get a new id`,
    );
  }
  if (member?.address !== address && isAlive(sightingOf({ ...view, record: stored }, id))) {
    return refuse(
      Code.CONTROLLER_INVALID_REQUEST,
      `broker ${id} of ${brokerName} is running at ${member!.address}; was its brokerIdentity file copied?`,
    );
  }
  let record = member?.address === address
    ? stored
    : withMember({ ...stored, cluster }, { id, address, checkCode: member?.checkCode ?? "" });
  if (record.master === id) {
    record = nextEpoch({ ...view, record }, successor({ ...view, record }), `master ${id}: restarted`);
  }
  const state = encodeSetState(stateOf(record));
  const hasMaster = isAlive(sightingOf({ ...view, record }, record.master));
  const fields = { ...headers.brokerSetName.encode(request), ...hasMaster && state.fields };
  return {
    response: { code: Code.SUCCESS, fields, body: state.body },
    next: record === view.record ? undefined : record,
  };
}

export function replicaInfo(view: View): Decision {
  const { record, brokerName } = view;
  if (!hasMembers(record)) return unknown(Code.CONTROLLER_BROKER_METADATA_NOT_EXIST, brokerName);
  // Brokers carry on as if no controller were reachable.
  if (record.phase === "outdated") return refuse(Code.SYSTEM_ERROR, whyNoMaster({ ...view, record }));
  return { response: { code: Code.SUCCESS, ...encodeSetState(stateOf(record)) } };
}

export function alterSyncStateSet(
  view: View,
  { masterBrokerId, masterEpoch, fence, confirmedOffset = 0 }: headers.AlterSyncStateSetRequest,
  { syncStateSet: wanted, syncStateSetEpoch, eligible = [] }: SyncStateSet,
): Decision {
  const { record, brokerName } = view;
  if (!hasMembers(record)) return unknown(Code.CONTROLLER_ALTER_SYNC_STATE_SET_FAILED, brokerName);
  const known = { ...view, record };
  if (record.phase === "outdated") return refuse(Code.SYSTEM_ERROR, whyNoMaster(known));
  if (!fence && wanted.join() === record.inSync.join()) {
    return refuse(Code.CONTROLLER_ALTER_SYNC_STATE_SET_FAILED, "the in-sync set already has these members");
  }
  if (masterBrokerId !== record.master) {
    return refuse(
      Code.CONTROLLER_INVALID_MASTER,
      `the master is ${record.master ?? "absent"}, not ${masterBrokerId}`,
    );
  }
  if (masterEpoch !== record.epoch) {
    return refuse(Code.CONTROLLER_FENCED_MASTER_EPOCH, `the epoch is ${record.epoch}, not ${masterEpoch}`);
  }
  // A master that knows a later set epoch than the record proves that the record was restored from a backup.
  if (syncStateSetEpoch < record.setEpoch) {
    const remark = `the epoch of the in-sync set is ${record.setEpoch}, not ${syncStateSetEpoch}`;
    return refuse(Code.CONTROLLER_FENCED_SYNC_STATE_SET_EPOCH, remark);
  }
  // Only newcomers must be alive: a silent member must not keep the master from dropping another one.
  for (const id of wanted.filter((id) => !record.inSync.includes(id))) {
    if (memberOf(record, id) === undefined) {
      return refuse(Code.CONTROLLER_INVALID_REPLICAS, `broker ${id} does not exist`);
    }
    if (!sightingOf(known, id)?.heardBy.length) {
      return refuse(Code.CONTROLLER_BROKER_NOT_ALIVE, `broker ${id} sends no heartbeats`);
    }
  }
  if (!wanted.includes(masterBrokerId)) {
    return refuse(Code.CONTROLLER_ALTER_SYNC_STATE_SET_FAILED, "the in-sync set must contain the master");
  }
  const departed = electableOf(record).filter((id) => eligible.includes(id) && !wanted.includes(id));
  const next = {
    ...record,
    inSync: [...wanted],
    eligible: eligibleAt(confirmedOffset, departed),
    setEpoch: syncStateSetEpoch + 1,
  };
  const fields = headers.alterSyncStateSetResponse.encode({ newSyncStateSetEpoch: next.setEpoch });
  return { next, response: { code: Code.SUCCESS, fields, body: encodeSyncStateSet(stateOf(next)) } };
}

/** CLEAN_BROKER_DATA. Epochs and the next id survive even if every member is removed. */
export function forget(view: View, request: headers.CleanBrokerDataRequest): Decision {
  const { record, brokerName } = view;
  const failed = (remark: string) => refuse(Code.CONTROLLER_INVALID_CLEAN_BROKER_METADATA, remark);
  if (!hasMembers(record)) return unknown(Code.CONTROLLER_INVALID_CLEAN_BROKER_METADATA, brokerName);
  const known = { ...view, record };
  const listed = (request.brokerControllerIdsToClean ?? "").split(";").filter((id) => id.trim() !== "");
  const ids = listed.length > 0 ? [...new Set(listed.map(Number))] : record.members.map(({ id }) => id);
  if (!ids.every(Number.isSafeInteger)) return failed("broker ids must be numbers separated by ;");
  for (const id of ids) {
    if (memberOf(record, id) === undefined) return failed(`broker ${id} of ${brokerName} does not exist`);
    if (request.isCleanLivingBroker) continue;
    if (sightingOf(known, id)?.heardBy.length) {
      return failed(`broker ${id} of ${brokerName} is alive; stop it first`);
    }
  }
  const isMasterRemoved = ids.includes(record.master ?? 0);
  const base = isMasterRemoved ? nextEpoch(known, undefined, `master ${record.master}: removed`) : record;
  const members = record.members.filter(({ id }) => !ids.includes(id));
  const inSync = record.inSync.filter((id) => !ids.includes(id));
  const next: SetRecord = {
    ...base,
    phase: members.length === 0 ? "new" : record.phase,
    members,
    forgotten: [...record.forgotten, ...ids].slice(-MAX_FORGOTTEN),
    inSync,
    eligible: record.eligible &&
      eligibleAt(record.eligible.offset, record.eligible.ids.filter((id) => !ids.includes(id))),
    setEpoch: record.setEpoch + (inSync.length < record.inSync.length ? 1 : 0),
  };
  return { next, response: { code: Code.SUCCESS } };
}

const MAX_FORGOTTEN = 256;

export function describe(view: KnownView): ReplicasInfo {
  const { record } = view;
  return {
    masterBrokerId: record.master,
    masterAddress: memberOf(record, record.master)?.address,
    masterEpoch: record.epoch,
    syncStateSetEpoch: record.setEpoch,
    replicas: record.members.map(({ id, address }) => {
      const sighting = sightingOf(view, id);
      return {
        brokerId: id,
        brokerAddress: address,
        alive: isAlive(sighting),
        inSync: record.inSync.includes(id),
        ...isEligible(view, id) && { isEligible: true as const },
        ...sighting?.own?.lacksMaster && { lacksMaster: true as const },
        heardBy: sighting?.heardBy ?? [],
        log: sighting?.own && { epoch: sighting.own.epoch, maxOffset: sighting.own.maxOffset },
      };
    }),
    clusterName: record.cluster,
    election: record.election,
  };
}

export function hasMembers(record: SetRecord | undefined): record is SetRecord {
  return record !== undefined && record.members.length > 0;
}

function unknown(code: number, brokerName: string): Decision {
  return refuse(code, `no broker of ${brokerName} is registered`);
}

/** Routes know a set by its broker name alone, so two clusters can't share one. */
function foreign({ record, brokerName }: View, { clusterName }: headers.BrokerSetName): Decision | undefined {
  if (!hasMembers(record) || record.cluster === clusterName) return undefined;
  return refuse(
    Code.CONTROLLER_INVALID_REQUEST,
    `${brokerName} belongs to the cluster ${record.cluster}, not ${clusterName}`,
  );
}

function full({ record, brokerName }: View): Decision | undefined {
  if (record === undefined || record.members.length < MAX_MEMBERS) return undefined;
  const remark =
    `${brokerName} has ${MAX_MEMBERS} members; remove those that are gone with: rmq broker forget`;
  return refuse(Code.CONTROLLER_INVALID_REQUEST, remark);
}
