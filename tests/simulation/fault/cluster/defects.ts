// SPDX-License-Identifier: Apache-2.0
/** Defects that are planted in the real code, to show that the simulation would find them. */
import { Durability } from "../../../../src/broker/durability/durability.ts";
import { Cursors } from "../../../../src/broker/pop/cursors/cursors.ts";
import { PendingOffsetCommits } from "../../../../src/broker/pop/cursors/pending_offset_commits.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { Dispatch } from "../../../../src/remoting/dispatch.ts";
import { PopApi } from "../../../../src/requests/pop_api.ts";
import { plant } from "../plant.ts";

export interface Defect {
  readonly plant: () => unknown;
  /** The features with which it shows. */
  readonly features: string;
  readonly rule: string;
}

export const DEFECTS: Record<string, Defect> = {
  "acknowledges a send before it is flushed": {
    plant: () =>
      plant(Durability.prototype, "add", (add) =>
        function (this: Durability, waiter) {
          add.call(this, waiter, false);
        }),
    features: "pulling,slow disks,power cuts",
    rule: "lost",
  },
  "answers pops and acks before they are flushed": {
    plant: () => plant(Cursors.prototype, "whenStored", () => (_isOfAck, settle) => settle(undefined)),
    features: "popping,slow disks,power cuts",
    rule: "repeated",
  },
  "commits how far a group has popped": {
    plant: () =>
      plant(
        PendingOffsetCommits.prototype,
        "commit",
        (commit) =>
          function (this: PendingOffsetCommits, cursor) {
            commit.call(this, cursor, cursor.next);
          },
      ),
    features: "popping,hanging handlers,mode switches",
    rule: "lost",
  },
  "takes the messages of its predecessor's leases for finished": {
    plant: () =>
      plant(Cursors.prototype, "start", (start) =>
        function (this: Cursors) {
          start.call(this);
          for (const cursor of this.all()) cursor.raise(cursor.next);
        }),
    features: "popping,failing handlers,kills",
    rule: "lost",
  },
  "lets a message pass an earlier one of its key": {
    plant: () =>
      plant(PopApi.prototype, "pop", (pop) =>
        function (this: PopApi, peer, query) {
          return pop.call(this, peer, { ...query, isOrderly: false });
        }),
    features: "ordered,hanging handlers",
    rule: "order",
  },
  "lets the fast path pass a send of the same connection": {
    plant: () =>
      plant(Dispatch.prototype, "handle", (handle) =>
        function (this: Dispatch, request) {
          if (request.code === RequestCode.SEND_MESSAGE_V2) setTimeout(() => handle.call(this, request), 1);
          else handle.call(this, request);
        }),
    features: "pipelines",
    rule: "pipeline",
  },
};
