// SPDX-License-Identifier: Apache-2.0
/** The master and the in-sync set of a broker set, as controllers state them. [RMQ SyncStateSet] */
import { type Fields, MalformedError } from "../header.ts";
import { masterHeader } from "../headers/controller.ts";
import { encodeJson, type Json, parseJsonObject } from "../java_json.ts";
import type { BrokerMemberGroup } from "./broker_member_group.ts";
import { asArray, asInteger } from "./json_fields.ts";

export interface SyncStateSet {
  /** Member ids, including the master's. */
  readonly syncStateSet: readonly number[];
  readonly syncStateSetEpoch: number;
  /**
   * An rmq extension: members outside the set that have all that is confirmed, and so can be elected. A controller
   * that leaves it out does not know of them, and removes them with any change that it stores.
   */
  readonly eligible?: readonly number[] | undefined;
}

export interface SetState extends SyncStateSet {
  /** Absent without a master; in the response to a registration, also if the master is not alive. */
  readonly master?: { readonly id: number; readonly address: string } | undefined;
  /** 0 before the first election, and in the response to a registration that names no master. */
  readonly masterEpoch: number;
  /** An rmq extension: all members. */
  readonly memberIds?: readonly number[] | undefined;
}

export function encodeSyncStateSet({ syncStateSet, syncStateSetEpoch, eligible }: SyncStateSet): Uint8Array {
  return encodeJson({ syncStateSet, syncStateSetEpoch, eligible });
}

/** Returns the ids sorted and without duplicates. @throws MalformedError */
export function decodeSyncStateSet(body: Uint8Array | null): SyncStateSet & Pick<SetState, "memberIds"> {
  const { syncStateSet, syncStateSetEpoch, eligible, memberIds } = parseJsonObject(body);
  return {
    syncStateSet: idsFromJson(syncStateSet),
    syncStateSetEpoch: asInteger(syncStateSetEpoch, 0),
    ...eligible !== undefined && { eligible: idsFromJson(eligible) },
    ...memberIds !== undefined && { memberIds: idsFromJson(memberIds) },
  };
}

function idsFromJson(json: Json | undefined): number[] {
  const ids = asArray(json).map((id) => asInteger(id, NaN));
  if (!ids.every(Number.isSafeInteger)) {
    throw new MalformedError("syncStateSet must hold broker ids; RocketMQ before 5.1.1 is not supported");
  }
  return [...new Set(ids)].sort((a, b) => a - b);
}

/** Header and body of 1008 and of the responses to 1002-1004. Only the response to 1002 has `members`. */
export function encodeSetState(
  { master, masterEpoch, syncStateSet, syncStateSetEpoch, eligible, memberIds }: SetState,
  members?: BrokerMemberGroup,
): { fields: Fields; body: Uint8Array } {
  return {
    fields: masterHeader.encode({
      masterBrokerId: master?.id,
      masterAddress: master?.address,
      masterEpoch,
      syncStateSetEpoch,
    }),
    body: encodeJson({ brokerMemberGroup: members, syncStateSet, syncStateSetEpoch, eligible, memberIds }),
  };
}

/** Reads 1008 and the responses to 1002-1004. @throws MalformedError */
export function decodeSetState(frame: { fields: Fields | null; body: Uint8Array | null }): SetState {
  const { masterBrokerId: id, masterAddress: address, ...epochs } = masterHeader.decode(frame.fields);
  const set = decodeSyncStateSet(frame.body);
  return {
    master: id === undefined || !address ? undefined : { id, address },
    masterEpoch: epochs.masterEpoch ?? 0,
    ...set,
    // Apache's response to 1002 has it in the header only, that to 1004 in the body only.
    syncStateSetEpoch: epochs.syncStateSetEpoch ?? set.syncStateSetEpoch,
  };
}
