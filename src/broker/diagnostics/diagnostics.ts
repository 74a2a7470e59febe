// SPDX-License-Identifier: Apache-2.0
/**
 * This folder answers an operator's questions about groups and messages, and carries out the decisions that
 * follow. It reads the state of the other folders, and adds nothing to the path of a message.
 */
import type { Need } from "../../access/access.ts";
import type { ConsumesTopic } from "../../access/copies.ts";
import type { WaitingTest } from "../../protocol/message/handed_over.ts";
import type { Request } from "../../remoting/request.ts";
import type { Clients } from "../clients/clients.ts";
import type { QueueLocks } from "../clients/queue_locks.ts";
import type { BrokerContext } from "../context.ts";
import type { Groups } from "../groups/groups.ts";
import type { PopConsumption } from "../pop/consumption.ts";
import type { PullHold } from "../pull/pull_hold.ts";
import type { Keep } from "../retention/keep.ts";
import type { Timers } from "../schedule/timers.ts";
import type { Statistics } from "../stats/statistics.ts";
import type { TransactionService } from "../transactions/open.ts";
import type { Decisions, DecisionsOptions } from "./decisions.ts";
import type { DelayedCounts, DelayedCountsOptions } from "./delayed_counts.ts";
import type { LetterIds } from "./letter_ids.ts";
import type { StallTracker, StallTrackerOptions } from "./stall_tracker.ts";

export type DiagnosticsParts =
  & DecisionsOptions
  & DelayedCountsOptions
  & StallTrackerOptions
  & Pick<BrokerContext, "settings" | "protocols" | "isSlave">
  & {
    readonly clients: Clients;
    readonly groups: Groups;
    readonly keep: Keep;
    readonly locks: QueueLocks;
    readonly pop: PopConsumption;
    readonly hold: PullHold;
    readonly statistics: Statistics;
    readonly timers: Timers;
    readonly transactions: TransactionService;
    readonly consumes: ConsumesTopic;
    readonly isHandedOver: WaitingTest;
    /** See `Gate.allows`. */
    allows(request: Request, needs: readonly Need[]): boolean;
  };

export type Diagnostics = DiagnosticsParts & {
  readonly decisions: Decisions;
  readonly delayedCounts: DelayedCounts;
  readonly letterIds: LetterIds;
  readonly stalls: StallTracker;
};
