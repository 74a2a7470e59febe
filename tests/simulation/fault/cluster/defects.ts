// SPDX-License-Identifier: Apache-2.0
/**
 * Defects that are planted in the real code, to show that each rule would find them. Most change what a server makes
 * of a request, so they outlast changes of its code.
 */
import { Buffer } from "node:buffer";
import { Durability } from "../../../../src/broker/durability/durability.ts";
import { Cursors } from "../../../../src/broker/pop/cursors/cursors.ts";
import { PendingOffsetCommits } from "../../../../src/broker/pop/cursors/pending_offset_commits.ts";
import { MixedPop } from "../../../../src/broker/pop/mixed_pop.ts";
import { Retained } from "../../../../src/mqtt/messages/retained.ts";
import { SysFlag } from "../../../../src/protocol/message/sys_flag.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { Dispatch } from "../../../../src/remoting/dispatch.ts";
import type { Request } from "../../../../src/remoting/request.ts";
import { plant } from "../plant.ts";
import type { Rule } from "./model/model.ts";
import { running } from "./runtime/process.ts";

export interface Defect {
  /** Completes "a server that". */
  readonly name: string;
  /** @returns a function that removes it */
  readonly plant: () => () => void;
  /** The features with which many seeds show it. */
  readonly features: string;
}

/** Passes all requests with these codes to `interceptor`, also those of the fast paths. */
function intercepting(
  codes: readonly number[],
  interceptor: (request: Request, handle: () => void) => unknown,
): Defect["plant"] {
  return () => {
    const repairs = [
      plant(Dispatch.prototype, "handleFast", () => () => false),
      plant(Dispatch.prototype, "handle", (handle) =>
        function (this: Dispatch, request) {
          if (codes.includes(request.code)) interceptor(request, () => handle.call(this, request));
          else handle.call(this, request);
        }),
    ];
    return () => repairs.forEach((repair) => repair());
  };
}

function misreading(
  codes: readonly number[],
  change: (fields: Record<string, string>) => unknown,
): Defect["plant"] {
  return intercepting(codes, (request, handle) => {
    change(request.fields!);
    handle();
  });
}

/** In a send, the field `i` has the properties. */
function misreadingProperties(pattern: RegExp, replacement = "IGNORED"): Defect["plant"] {
  return misreading(
    [RequestCode.SEND_MESSAGE_V2],
    (fields) => fields.i = fields.i.replace(pattern, replacement),
  );
}

function scanningAtEachAck(): () => void {
  const acks = new Set<Request>();
  return intercepting([RequestCode.ACK_MESSAGE, RequestCode.BATCH_ACK_MESSAGE], (request, handle) => {
    for (const earlier of acks.add(request)) acks.has(earlier);
    handle();
  })();
}

const BY_RULE: Record<Rule, [Defect, ...Defect[]]> = {
  "lost": [{
    name: "acknowledges a send before it is flushed",
    plant: () =>
      plant(Durability.prototype, "add", (add) =>
        function (this: Durability, waiter) {
          add.call(this, waiter, false);
        }),
    features: "pulling,slow disks,power cuts",
  }, {
    name: "commits how far a group has popped",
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
  }, {
    name: "takes the messages of its predecessor's leases for finished",
    plant: () =>
      plant(Cursors.prototype, "start", (start) =>
        function (this: Cursors) {
          start.call(this);
          for (const cursor of this.all()) cursor.raise(cursor.next);
        }),
    features: "popping,failing handlers,kills",
  }, {
    name: "pops by the subscription of the member that asks",
    plant: () => plant(MixedPop, "of", () => () => undefined),
    features: "deploys",
  }],
  "attempts": [{
    name: "gives a group one retry too few",
    plant: intercepting([RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP], ({ command, body }, handle) => {
      const group = JSON.parse(Buffer.from(body!).toString());
      group.retryMaxTimes--;
      Object.assign(command, { body: Buffer.from(JSON.stringify(group)) });
      handle();
    }),
    features: "popping,failing handlers",
  }],
  "stuck": [{
    name: "changes an in-sync set only in its first seconds",
    plant: intercepting(
      [RequestCode.CONTROLLER_ALTER_SYNC_STATE_SET],
      (_, handle) => running().monotonicMs() < 10_000 && handle(),
    ),
    features: "cluster init,lost minority",
  }],
  "order": [{
    name: "lets a message pass an earlier one of its key",
    plant: misreading([RequestCode.POP_MESSAGE], (fields) => fields.order = "false"),
    features: "ordered,hanging handlers",
  }, {
    name: "stores the messages of a key in several queues",
    plant: misreading(
      [RequestCode.SEND_MESSAGE_V2],
      (fields) => fields.e = String(running().random.between(0, 1)),
    ),
    features: "ordered,hot keys",
  }],
  "pipeline": [{
    name: "lets the fast path pass a send of the same connection",
    plant: () =>
      plant(Dispatch.prototype, "handle", (handle) =>
        function (this: Dispatch, request) {
          if (request.code === RequestCode.SEND_MESSAGE_V2) setTimeout(() => handle.call(this, request), 1);
          else handle.call(this, request);
        }),
    features: "pipelines",
  }],
  "repeated": [{
    name: "answers pops and acks before they are flushed",
    plant: () => plant(Cursors.prototype, "whenStored", () => (_isOfAck, settle) => settle(undefined)),
    features: "popping,slow disks,power cuts",
  }],
  "early": [{
    name: "ignores delays",
    plant: misreadingProperties(/DELAY/),
    features: "popping,delays",
  }],
  "late": [{
    name: "ignores a time to live",
    plant: misreadingProperties(/TTL_MS/),
    features: "popping,time to live",
  }],
  "uncommitted": [{
    name: "takes a rollback for a commit",
    plant: misreading(
      [RequestCode.END_TRANSACTION],
      (fields) => fields.commitOrRollback = String(SysFlag.TRANSACTION_COMMIT),
    ),
    features: "popping,transactions",
  }],
  "stray": [{
    name: "stores every message in one topic",
    plant: misreading(
      [RequestCode.SEND_MESSAGE_V2],
      (fields) => Object.assign(fields, { b: "orders", e: "0" }),
    ),
    features: "popping,latecomer",
  }],
  "stranger": [{
    name: "confirms a change of a user without making it",
    plant: intercepting(
      [RequestCode.AUTH_UPDATE_USER],
      (request) => request.respond({ code: ResponseCode.SUCCESS }),
    ),
    features: "access control,revocations",
  }],
  "retained": [{
    name: "keeps no retained message",
    plant: () => plant(Retained.prototype, "set", () => () => undefined),
    features: "mqtt,retained messages",
  }],
  "compaction": [{
    name: "confuses the keys of a compacted topic",
    plant: misreadingProperties(/tea|rice|salt|flour/, "oil"),
    features: "compaction",
  }],
  "mirror": [{
    name: "stores a repeated send twice",
    plant: misreadingProperties(/DEDUP_KEY/),
    features: "dedup,mirror",
  }],
  "blame": [{
    name: "does not isolate a message that crashes its consumer",
    plant: misreading([RequestCode.POP_MESSAGE], (fields) => delete fields.maxAttempts),
    features: "popping,blame",
  }],
  "work": [{
    name: "scans all earlier acks at each ack",
    plant: scanningAtEachAck,
    features: "ordered,work",
  }],
  "lag": [{
    name: "forgets committed offsets",
    plant: misreading(
      [RequestCode.UPDATE_CONSUMER_OFFSET, RequestCode.PULL_MESSAGE],
      (fields) => fields.commitOffset = "0",
    ),
    features: "pulling,tools",
  }],
  "message find": [{
    name: "indexes no keys",
    plant: misreadingProperties(/KEYS/),
    features: "popping,tools",
  }],
  "doctor": [{
    name: "does not tell its state",
    plant: intercepting(
      [RequestCode.GET_BROKER_RUNTIME_INFO],
      (request) => request.respond({ code: ResponseCode.SYSTEM_ERROR }),
    ),
    features: "popping,tools",
  }],
  "exception": [{
    name: "throws outside a handler",
    plant: misreading([RequestCode.HEART_BEAT], () => Promise.reject(new Error("a planted error"))),
    features: "pulling",
  }],
};

export const DEFECTS = Object.entries(BY_RULE).flatMap(([rule, defects]) =>
  defects.map((defect) => ({ ...defect, rule }))
);
