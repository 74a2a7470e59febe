// SPDX-License-Identifier: Apache-2.0
/**
 * Under random log, disk and slave events, each send is settled exactly once, neither early nor late.
 * `RMQ_RUNS=100000` runs for minutes.
 */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Durability, type Outcome } from "../../../src/broker/durability/durability.ts";
import { StoreRefusedError } from "../../../src/store/types.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { ManualWatermarks } from "../../harness/manual_watermarks.ts";
import fc from "../../harness/fast_check.ts";

const FLUSH_TIMEOUT_MS = 5000;
const SLAVE_TIMEOUT_MS = 3000;

interface Sent {
  readonly endOffset: number;
  readonly mayWait: boolean;
  outcome?: Outcome;
}

/** A model of the log and of the outcomes that senders receive. */
class Model {
  readonly store = new ManualWatermarks();
  readonly clock = new ManualClock();
  readonly durability: Durability;
  readonly sent: Sent[] = [];
  appendedOffset = 0;
  /** The progress of the single slave. */
  ackedOffset = 0;
  #onAcked = () => {};

  constructor(readonly flushMode: "SYNC" | "ASYNC", readonly hasSlave: boolean) {
    const policy = { timeoutMs: SLAVE_TIMEOUT_MS, failsFast: true, slaveCount: () => 1 };
    const replicas = {
      ackedBy: () => this.ackedOffset,
      inSyncCount: () => 1,
      onAcked: (listener: () => void) => void (this.#onAcked = listener),
    };
    this.durability = new Durability({
      store: this.store,
      clock: this.clock,
      flushMode,
      syncFlushTimeoutMs: FLUSH_TIMEOUT_MS,
      replication: hasSlave ? { policy, replicas } : undefined,
    });
  }

  send(bytes: number, mayWait: boolean): void {
    const endOffset = this.appendedOffset += bytes;
    const sent: Sent = { endOffset, mayWait };
    this.sent.push(sent);
    this.durability.when(endOffset, mayWait, (outcome) => {
      assert.equal(sent.outcome, undefined, `${endOffset} is told twice`);
      sent.outcome = outcome;
      if (outcome === "STORED") assert.ok(this.#isSafe(sent), `${endOffset} is told too early`);
    });
  }

  write(): void {
    this.store.move({ written: this.appendedOffset });
  }

  flush(part: number): void {
    const { writtenOffset, flushedOffset } = this.store;
    this.store.move({ flushed: flushedOffset + Math.floor((writtenOffset - flushedOffset) * part) });
  }

  ack(part: number): void {
    this.ackedOffset += Math.floor((this.store.writtenOffset - this.ackedOffset) * part);
    this.#onAcked();
  }

  fail(): void {
    const { writtenOffset } = this.store;
    const lost = this.sent.filter(({ endOffset, outcome }) =>
      endOffset > writtenOffset && outcome === undefined
    );
    this.appendedOffset = writtenOffset;
    this.store.lose(writtenOffset, new StoreRefusedError("DISK_FULL", "full"));
    for (const { endOffset, outcome } of lost) {
      assert.ok(outcome instanceof Error, `${endOffset} is lost, and not told`);
    }
    this.store.move({});
  }

  check(): void {
    const late = this.sent.find((sent) => sent.outcome === undefined && this.#isSafe(sent));
    assert.equal(late, undefined, "it is safe, and its sender does not know");
  }

  #isSafe({ endOffset, mayWait }: Sent): boolean {
    const { writtenOffset, flushedOffset } = this.store;
    if (endOffset > writtenOffset) return false;
    if (!mayWait) return true;
    return (this.flushMode === "ASYNC" || endOffset <= flushedOffset) &&
      (!this.hasSlave || endOffset <= this.ackedOffset);
  }
}

const part = fc.constantFrom(0.3, 0.7, 1);
const bytes = fc.integer({ min: 1, max: 99 });
type Step = (model: Model) => void;
const step = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.tuple(bytes, fc.boolean()).map(([bytes, mayWait]): Step => (model) =>
      model.send(bytes, mayWait)
    ),
  },
  { weight: 3, arbitrary: fc.constant<Step>((model) => model.write()) },
  { weight: 2, arbitrary: part.map((part): Step => (model) => model.flush(part)) },
  { weight: 2, arbitrary: part.map((part): Step => (model) => model.ack(part)) },
  { weight: 1, arbitrary: fc.constant<Step>((model) => model.fail()) },
  {
    weight: 1,
    arbitrary: fc.integer({ min: 1, max: 4000 }).map((ms): Step => (model) => model.clock.advance(ms)),
  },
);

describe("each send is settled once, neither early nor late:", () => {
  for (const flushMode of ["ASYNC", "SYNC"] as const) {
    for (const hasSlave of [false, true]) {
      test(`${flushMode} flush, ${hasSlave ? "with" : "without"} a slave to wait for`, () => {
        fc.assert(
          fc.property(fc.array(step, { maxLength: 60, size: "max" }), (steps) => {
            const model = new Model(flushMode, hasSlave);
            for (const take of steps) {
              take(model);
              model.check();
            }
            model.write();
            model.clock.advance(FLUSH_TIMEOUT_MS);
            assert.ok(model.sent.every(({ outcome }) => outcome !== undefined), "a send was never settled");
            model.durability.stop();
          }),
          { numRuns: Number(process.env.RMQ_RUNS ?? 300) },
        );
      });
    }
  }
});
