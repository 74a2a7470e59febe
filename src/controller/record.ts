// SPDX-License-Identifier: Apache-2.0
/** All that controllers remember of one broker set. It is never deleted, so that epochs never go back. */
import * as v from "valibot";
import type { SetState } from "../protocol/bodies/sync_state.ts";

const whole = v.pipe(v.number(), v.safeInteger(), v.minValue(0));

const schema = v.object({
  format: v.literal(1),
  cluster: v.string(),
  /**
   * `new`: the first member to ask becomes master. `outdated`: brokers know more than the record, which was
   * lost or restored from a backup, so it can't tell which members have all messages.
   */
  phase: v.picklist(["new", "running", "outdated"]),
  nextId: whole,
  members: v.array(v.object({ id: whole, address: v.string(), checkCode: v.string() })),
  /** Ids that an operator removed. They can't register again. */
  forgotten: v.array(whole),
  master: v.optional(whole),
  epoch: whole,
  /** The members that have every acknowledged message, sorted. */
  inSync: v.array(whole),
  /**
   * Former members of the in-sync set, since whose departure nothing was confirmed (Kafka's KIP-966). Their logs
   * reach at least `offset`. A controller of 0.3.0 drops the field when it writes, which is always safe.
   */
  eligible: v.optional(v.object({ ids: v.array(whole), offset: whole })),
  setEpoch: whole,
  election: v.optional(v.object({ timeMs: v.number(), reason: v.string(), controller: v.string() })),
});

export type SetRecord = Readonly<v.InferOutput<typeof schema>>;
export type MemberRecord = SetRecord["members"][number];

export function newRecord(cluster: string): SetRecord {
  return {
    format: 1,
    cluster,
    phase: "new",
    nextId: 1,
    members: [],
    forgotten: [],
    epoch: 0,
    inSync: [],
    setEpoch: 0,
  };
}

/** @throws Error if the text is damaged or from a later version */
export function parseRecord(brokerName: string, text: string): SetRecord {
  try {
    return v.parse(schema, JSON.parse(text));
  } catch (cause) {
    throw new Error(
      `the record of ${brokerName} is damaged or from a later version of rmq; ` +
        "upgrade this controller, or delete the key to have it rebuilt",
      { cause },
    );
  }
}

export function memberOf(record: SetRecord, id: number | undefined): MemberRecord | undefined {
  return record.members.find((member) => member.id === id);
}

/** Adds `member`, or replaces the one with its id. */
export function withMember(record: SetRecord, member: MemberRecord): SetRecord {
  const members = [...record.members.filter(({ id }) => id !== member.id), member].sort((a, b) =>
    a.id - b.id
  );
  return { ...record, members, nextId: Math.max(record.nextId, member.id + 1) };
}

/** The members that had all that is confirmed when they were last heard. */
export function electableOf({ inSync, eligible }: SetRecord): number[] {
  return [...inSync, ...eligible?.ids ?? []].sort((a, b) => a - b);
}

/** The value of `eligible`. */
export function eligibleAt(offset: number, ids: readonly number[]): SetRecord["eligible"] {
  return ids.length === 0 ? undefined : { ids: [...ids], offset: Math.max(0, offset) };
}

export function stateOf(record: SetRecord): SetState {
  const master = memberOf(record, record.master);
  return {
    master: master && { id: master.id, address: master.address },
    masterEpoch: record.epoch,
    syncStateSet: record.inSync,
    syncStateSetEpoch: record.setEpoch,
    eligible: record.eligible?.ids ?? [],
    memberIds: record.members.map(({ id }) => id),
  };
}
