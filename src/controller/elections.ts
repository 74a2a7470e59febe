// SPDX-License-Identifier: Apache-2.0
/**
 * Decides who is master. Safety rests on two rules: every change of master raises the epoch, and only members of
 * the in-sync set, or eligible ones, are elected. Heartbeats only decide when, and among whom.
 */
import { rmqCommand } from "../base/text/command_line.ts";
import { encodeSetState } from "../protocol/bodies/sync_state.ts";
import { ANY_BROKER, type ElectMasterRequest } from "../protocol/headers/controller.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import type { Response } from "../remoting/command.ts";
import {
  electableOf,
  eligibleAt,
  memberOf,
  newRecord,
  type SetRecord,
  stateOf,
  withMember,
} from "./record.ts";
import {
  type BrokerLiveness,
  CONNECTION_ENDED,
  type Decision,
  isAlive,
  isEligible,
  type KnownView,
  refuse,
  sightingOf,
  type View,
} from "./view.ts";

export const MAX_MEMBERS = 64;
/** The reason of an operator's election. */
export const ORDERED = "ordered";

/** An outdated record skips this many ids and epochs, which brokers that are down may have used. */
const SKIPPED = { ids: 100, epochs: 1000, setEpochs: 100_000 };

/** Begins the next epoch. Without `master`, the in-sync set stays for a later election. */
export function nextEpoch(view: KnownView, master: number | undefined, reason: string): SetRecord {
  const { record, controller, nowMs: timeMs } = view;
  const election = { timeMs, reason, controller };
  if (master === undefined) return { ...record, master, epoch: record.epoch + 1, election };
  const isOutdated = record.phase === "outdated";
  return {
    ...record,
    phase: "running",
    nextId: record.nextId + (isOutdated ? SKIPPED.ids : 0),
    master,
    epoch: record.epoch + (isOutdated ? SKIPPED.epochs : 1),
    inSync: [master],
    eligible: eligibleUnder(view, master),
    setEpoch: record.setEpoch + (isOutdated ? SKIPPED.setEpochs : 1),
    election,
  };
}

/** The other electable members stay so until the new master confirms something. */
function eligibleUnder(view: KnownView, master: number): SetRecord["eligible"] {
  const { record } = view;
  const own = sightingOf(view, master)?.own;
  if (!own?.keepsEligible || !(record.inSync.includes(master) || isEligible(view, master))) return undefined;
  const offset = Math.max(own.confirmOffset, record.eligible?.offset ?? 0);
  return eligibleAt(offset, electableOf(record).filter((id) => id !== master));
}

/** The best member to replace the master. An in-sync one has later consumer offsets than an eligible one. */
export function successor(view: KnownView, requester?: number): number | undefined {
  const { inSync, eligible } = view.record;
  return bestOf(view, inSync, requester) ??
    bestOf(view, eligible?.ids.filter((id) => isEligible(view, id)) ?? [], requester);
}

/**
 * A candidate's heartbeat must be fresh: it becomes the only member of the in-sync set, so electing one that is
 * about to time out could leave no candidate.
 */
function bestOf(view: KnownView, ids: readonly number[], requester: number | undefined): number | undefined {
  const { master } = view.record;
  // If slaves were silent together with the master, the cause may be common, and the master may be back next.
  const losses = sightingOf(view, master)?.losses ?? [];
  const mayBePaused = losses.length > 0 && !losses.includes(CONNECTION_ENDED);
  const candidates = ids.flatMap((id) => {
    const sighting = sightingOf(view, id);
    const isFit = id !== master && sighting?.own?.isFresh && (isAlive(sighting) || id === requester);
    return isFit && (sighting.own!.isSteady || !mayBePaused) ? [{ id, ...sighting.own! }] : [];
  });
  // A better disk may outweigh a longer log only if the shorter one has every acknowledged message too.
  const haveAllMessages = candidates.every(({ waitsForWholeSet }) => waitsForWholeSet);
  candidates.sort((a, b) => {
    const byDisk = a.fitness - b.fitness;
    const byLog = b.epoch - a.epoch || b.maxOffset - a.maxOffset;
    return (haveAllMessages ? byDisk || byLog : byLog || byDisk) || a.priority - b.priority;
  });
  return candidates[0]?.id;
}

/** Why the set needs a master, or undefined if it has one or this controller can't tell yet. */
function vacancy(view: KnownView): string | undefined {
  const { master } = view.record;
  if (master === undefined) return "the set had no master";
  const sighting = sightingOf(view, master);
  if (isAlive(sighting) || sighting?.own !== undefined) return undefined;
  // Reports may still be missing, but two that agree are enough for a group of three.
  if (!view.isSettled && (sighting?.losses.length ?? 0) < 2) return undefined;
  const loss = sighting?.losses[0] ?? (view.isWarm ? "no heartbeat" : undefined);
  return loss && `master ${master}: ${loss}`;
}

/** The change that a controller makes unasked, if any. */
export function review(view: View): SetRecord | undefined {
  const repaired = repair(view);
  const { record } = view;
  if (repaired !== undefined || record?.phase !== "running") return repaired;
  const known = { ...view, record };
  const reason = vacancy(known);
  const master = successor(known);
  return reason === undefined || master === undefined ? undefined : nextEpoch(known, master, reason);
}

/**
 * Rebuilds a record that is behind the brokers. Only the running master is known to have every message, so it is
 * confirmed in a new epoch; without one, all members must report. Runs before every other decision.
 */
export function repair(view: View): SetRecord | undefined {
  const { claims, record: stored } = view;
  const heard = view.sightings.filter(({ own }) => own !== undefined);
  if (heard.length === 0) return undefined;
  let record = stored ?? newRecord(heard[0].cluster);
  const isBehind = claims.epoch > record.epoch || claims.setEpoch > record.setEpoch;
  if (isBehind) record = outdated(record, claims);
  if (record.phase !== "outdated") return undefined;
  for (const sighting of heard) record = adopting(record, sighting);
  const known = { ...view, record };
  const master = record.members.find(({ address }) => address === claims.master?.address);
  if (view.isWarm && sightingOf(known, master?.id)?.own && claims.master!.epoch >= record.epoch) {
    return nextEpoch(known, master!.id, "the record was outdated; the running master stays");
  }
  const latest = view.isWarm ? latestOfAll(known) : undefined;
  if (latest !== undefined) {
    return nextEpoch(
      known,
      latest,
      "the record was outdated; all members have reported, and this one has the latest log",
    );
  }
  return record === stored ? undefined : record;
}

/**
 * The member with the latest log, once every member that any of them knows of has reported as a slave. A master
 * saves a member's id before it makes that member electable, so no later master can be missing.
 */
function latestOfAll(view: KnownView): number | undefined {
  const reports = view.record.members.flatMap(({ id }) => {
    const own = sightingOf(view, id)?.own;
    return own === undefined ? [] : [{ id, ...own }];
  });
  const hasReported = (wanted: string) => reports.some(({ id, isFresh }) => isFresh && id === Number(wanted));
  if (!reports.every(({ memberIds }) => memberIds?.split(";").every(hasReported))) return undefined;
  // Among equal logs, the last master has the latest tables.
  return reports.sort((a, b) =>
    b.epoch - a.epoch || b.maxOffset - a.maxOffset || (b.lastMasterEpoch ?? 0) - (a.lastMasterEpoch ?? 0)
  )[0]?.id;
}

export function outdated(
  record: SetRecord,
  { epoch, setEpoch }: { epoch: number; setEpoch: number },
): SetRecord {
  return {
    ...record,
    phase: "outdated",
    master: undefined,
    epoch: Math.max(record.epoch, epoch),
    inSync: [],
    eligible: undefined,
    setEpoch: Math.max(record.setEpoch, setEpoch),
  };
}

function adopting(record: SetRecord, { id, address, cluster }: BrokerLiveness): SetRecord {
  const isKnown = memberOf(record, id) !== undefined || record.forgotten.includes(id);
  if (isKnown || cluster !== record.cluster || record.members.length >= MAX_MEMBERS) return record;
  return withMember(record, { id, address, checkCode: "" });
}

/** CONTROLLER_ELECT_MASTER, from a broker without a master or from an operator. */
export function elect(view: View, request: ElectMasterRequest): Decision {
  const { record, brokerName } = view;
  if (record === undefined || record.members.length === 0) {
    return refuse(
      ResponseCode.CONTROLLER_BROKER_NEED_TO_BE_REGISTERED,
      `no broker of ${brokerName} is registered`,
    );
  }
  const known = { ...view, record };
  const { brokerId, designateElect } = request;
  if (designateElect && (request.resignedEpoch ?? record.epoch) !== record.epoch) {
    return refuse(ResponseCode.CONTROLLER_FENCED_MASTER_EPOCH, `the epoch is ${record.epoch}`);
  }
  if (designateElect) return designate(known, brokerId, request.unclean ?? false);
  if (record.phase === "new" && memberOf(record, brokerId) !== undefined) {
    return elected(known, brokerId, "first election");
  }
  if (record.master === brokerId && record.epoch === request.resignedEpoch) {
    return elected(known, brokerId, `master ${brokerId}: asked for a new epoch`);
  }
  const master = sightingOf(known, record.master);
  if (isAlive(master) || master?.own !== undefined) return stays(known);
  const reason = vacancy(known);
  const best = successor(known, brokerId);
  if (reason !== undefined && best !== undefined) return elected(known, best, reason);
  const code = brokerId === ANY_BROKER
    ? ResponseCode.CONTROLLER_MASTER_NOT_AVAILABLE
    : ResponseCode.CONTROLLER_ELECT_MASTER_FAILED;
  return refuse(code, whyNoMaster(known));
}

function designate(view: KnownView, id: number, isUnclean: boolean): Decision {
  const { record, brokerName } = view;
  const failed = (reason: string) =>
    refuse(ResponseCode.CONTROLLER_ELECT_MASTER_FAILED, `broker ${id} of ${brokerName} ${reason}`);
  if (memberOf(record, id) === undefined) return failed("does not exist");
  if (!isAlive(sightingOf(view, id))) return failed("sends no heartbeats");
  if (id === record.master) return stays(view);
  if (sightingOf(view, id)!.own?.isFresh === false) return failed("does not answer");
  if (record.inSync.includes(id) || record.phase === "new") return elected(view, id, ORDERED);
  if (sightingOf(view, id)!.own !== undefined && isEligible(view, id)) return elected(view, id, ORDERED);
  if (!isUnclean) return failed("is not in the in-sync set, so it may lack acknowledged messages");
  const living = record.inSync.find((other) => isAlive(sightingOf(view, other)));
  if (living !== undefined) return failed(`is not in the in-sync set, whose member ${living} is alive`);
  return elected(view, id, "ordered, outside the in-sync set");
}

/** Explains why a set's master is absent or not alive. */
export function whyNoMaster(view: KnownView): string {
  const { record, brokerName } = view;
  if (record.phase === "new") return `${brokerName} waits for its first broker`;
  const eligible = electableOf(record).filter((id) => isEligible(view, id));
  if (record.inSync.length + eligible.length === 0) {
    return `no member of ${brokerName} is known to have every message; ` +
      (record.phase === "outdated" ? "start all its members, or " : "") +
      `start its last master and run: ${rmqCommand`broker elect ${brokerName} ID --unclean`}`;
  }
  return successor(view) === undefined
    ? `${brokerName} waits for a member of its in-sync set: ${record.inSync.join(", ") || "none"}` +
      (eligible.length > 0 ? `, or an eligible one: ${eligible.join(", ")}` : "")
    : `the controller has just started or reconnected, and waits for the master of ${brokerName}`;
}

function elected(view: KnownView, id: number, reason: string): Decision {
  const next = nextEpoch(view, id, reason);
  return { next, response: electionResponse(view.brokerName, next, ResponseCode.SUCCESS) };
}

function stays({ brokerName, record }: KnownView): Decision {
  const response = electionResponse(brokerName, record, ResponseCode.CONTROLLER_MASTER_STILL_EXIST);
  return {
    response: { ...response, remark: `broker ${record.master} is master of ${brokerName} and alive` },
  };
}

function electionResponse(brokerName: string, record: SetRecord, code: number): Response {
  const brokerAddrs = new Map(record.members.map(({ id, address }) => [id, address]));
  return { code, ...encodeSetState(stateOf(record), { brokerAddrs, brokerName, cluster: record.cluster }) };
}
