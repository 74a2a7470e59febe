// SPDX-License-Identifier: Apache-2.0
/** The input and output of decisions, which are pure functions. */
import type { MemberHeartbeat } from "../protocol/headers/controller.ts";
import type { Response } from "../remoting/command.ts";
import { memberOf, type SetRecord } from "./record.ts";

/** A broker process, as its heartbeats describe it. */
export interface Identity {
  readonly brokerName: string;
  readonly cluster: string;
  readonly id: number;
  readonly address: string;
}

export interface LastHeartbeat extends
  Pick<
    MemberHeartbeat,
    "confirmOffset" | "keepsEligible" | "isIntact" | "lacksMaster" | "memberIds" | "lastMasterEpoch"
  > {
  readonly epoch: number;
  readonly maxOffset: number;
  readonly priority: number;
  /** A value of `Fitness`. */
  readonly fitness: number;
  /** Whether it is known that sends in its set wait for every in-sync member. */
  readonly waitsForWholeSet: boolean;
  /** False once half of the broker's timeout has passed, or if it has just failed to answer. */
  readonly isFresh: boolean;
  /** The heartbeat has been fresh without interruption for half of its timeout. */
  readonly isSteady: boolean;
}

/** The loss that proves a death; silence may be a pause. */
export const CONNECTION_ENDED = "connection ended";

/** What all controllers know of one broker. A controller that has not met it lately is in neither list. */
export interface BrokerLiveness extends Identity {
  readonly heardBy: string[];
  /** One reason from each controller that has stopped hearing it. */
  readonly losses: string[];
  /** Present if this controller hears it. */
  readonly own?: LastHeartbeat | undefined;
}

/** What brokers had claimed before the record was read. A record with lower epochs is therefore outdated. */
export interface ClaimedEpochs {
  readonly epoch: number;
  readonly setEpoch: number;
  /** The broker that is registered as master with the name server. */
  readonly master?: { readonly address: string; readonly epoch: number } | undefined;
}

export interface View {
  readonly brokerName: string;
  readonly record: SetRecord | undefined;
  readonly sightings: readonly BrokerLiveness[];
  readonly claims: ClaimedEpochs;
  /** This controller's lease is old enough for all other controllers to have reported. */
  readonly isSettled: boolean;
  /** This controller has run long enough for every living broker to have connected. */
  readonly isWarm: boolean;
  readonly controller: string;
  readonly nowMs: number;
}

/** A view of a set that has a record. */
export type KnownView = View & { readonly record: SetRecord };

export interface Decision {
  /** Valid only once `next` is stored. */
  readonly response: Response;
  /** Replaces the record if that has not changed meanwhile. */
  readonly next?: SetRecord | undefined;
}

export function refuse(code: number, remark: string): Decision {
  return { response: { code, remark } };
}

export function sightingOf(
  { record, sightings }: KnownView,
  id: number | undefined,
): BrokerLiveness | undefined {
  const address = memberOf(record, id)?.address;
  return sightings.find((one) => one.id === id && one.address === address && one.cluster === record.cluster);
}

/**
 * A broker is alive unless most controllers that met it have lost it. So one controller with a bad link starts
 * no election, and one that died together with the master delays none.
 */
export function isAlive(sighting: BrokerLiveness | undefined): boolean {
  return sighting !== undefined && sighting.heardBy.length >= Math.max(1, sighting.losses.length);
}

/** Whether the record lists the member as eligible, and no heartbeat shows that it may have lost something since. */
export function isEligible(view: KnownView, id: number): boolean {
  const { eligible } = view.record;
  if (!eligible?.ids.includes(id)) return false;
  const own = sightingOf(view, id)?.own;
  return own === undefined || (own.isIntact === true && own.maxOffset >= eligible.offset);
}
