// SPDX-License-Identifier: Apache-2.0
/**
 * Copies the master's metadata to a slave: topics, groups, consumer offsets, and delay and timer progress.
 * The slave copies only from the master it replicates, because those logs are known to match. A master with
 * none of the slave's topics, groups or offsets has lost its tables, and does not overwrite the slave's.
 * [RMQ SlaveSynchronize]
 */
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../../../base/loop/clock.ts";
import { eachSliced } from "../../../base/loop/slices.ts";
import type { MasterApi } from "../../../requests/master_api.ts";
import { DataVersion } from "../../../protocol/bodies/data_version.ts";
import type { JsonObject } from "../../../protocol/bodies/json_fields.ts";
import { ResponseCode } from "../../../protocol/response_code.ts";
import { ResponseError } from "../../../protocol/response_error.ts";
import type { CopyStep } from "../../state/copy_step.ts";
import { type DefinitionTables, groupCopier, topicCopier } from "./definition_copy.ts";
import { EmptyMasterError, isPeerError } from "./peer_error.ts";
import type { ConsumerOffsets } from "../../offsets/consumer_offsets.ts";
import { type CommittedOffset, NO_OFFSET, tableOf } from "../../offsets/offset_table.ts";
import { weakerMark } from "../../offsets/table_mark.ts";
import { compactedQueues, type CompactingStore, fetchCompacted } from "./compacted_copy.ts";
import { OffsetFollower } from "./offset_follower.ts";
import type { PeerOffsets } from "./offset_reader.ts";
import { type DelayDelivery, levelOffsets } from "../../schedule/delay_delivery.ts";
import { hasQueues, missingQueueStarts, type QueueStart } from "./queue_numbers.ts";
import { fetchRetained, type RetainingStore } from "./retained_copy.ts";
import type { OffsetResets } from "../../offsets/offset_resets.ts";
import type { RequestModes } from "../../clients/request_modes.ts";
import type { TimersCopy } from "../../schedule/timers.ts";
import { DeferredTable, type HeldLog } from "./deferred_table.ts";
import { isBrokerGroup } from "../../../protocol/topic_name.ts";

const logger = getLogger(["rmq", "broker"]);

export interface MetadataCopyOptions {
  clock: Clock;
  /** Undefined while the slave is not replicating. */
  master: () => MasterApi | undefined;
  /** The master of a slave that is too full to replicate. Only what can free kept messages is copied from it. */
  masterWhileFull?: () => MasterApi | undefined;
  steps: readonly CopyStep[];
}

/** The period of Apache 4.9; 5.x uses a minute. */
const PERIOD_MS = 10_000;
/** Per round, so that a large compacted topic does not hold up the other tables. */
const FETCH_MS = 8000;
/** Which messages a master keeps for its groups changes with their offsets. */
const RECHECK_RETAINED_MS = 60_000;

export class MetadataCopy {
  readonly #options: MetadataCopyOptions;
  #timer: Timer | undefined;
  #round: Promise<ReadonlySet<string>> | undefined;
  /** The last error of each failing step. */
  readonly #failures = new Map<CopyStep, string>();

  constructor(options: MetadataCopyOptions) {
    this.#options = options;
  }

  start(): void {
    this.#timer = this.#options.clock.every(PERIOD_MS, () => void this.copy());
    void this.copy();
  }

  async stop(): Promise<void> {
    this.#timer?.cancel();
    this.#timer = undefined;
    await this.#round;
  }

  /** Runs a round now, or joins the running one. @returns the names of the steps that succeeded */
  copy(): Promise<ReadonlySet<string>> {
    this.#round ??= this.#copyAll().finally(() => {
      this.#round = undefined;
    });
    return this.#round;
  }

  /** Like `copy`, with a round that begins after this call. */
  async copyAnew(): Promise<ReadonlySet<string>> {
    await this.#round;
    return await this.copy();
  }

  async #copyAll(): Promise<ReadonlySet<string>> {
    const { steps } = this.#options;
    const copied = new Set<string>();
    for (const step of steps) {
      // The master may have gone offline since the previous step.
      const whileFull = this.#options.masterWhileFull?.();
      if (whileFull !== undefined && !FREEING_STEPS.includes(step.what)) continue;
      const master = whileFull ?? this.#options.master();
      if (master === undefined) {
        for (const { forget } of steps) forget?.();
        return copied;
      }
      if (await this.#copyOne(step, master)) copied.add(step.what);
    }
    return copied;
  }

  async #copyOne(step: CopyStep, master: MasterApi): Promise<boolean> {
    try {
      await step.copy(master);
      this.#failures.delete(step);
      return true;
    } catch (error) {
      if (isUnsupported(error)) return true;
      const failure = String(error);
      if (this.#failures.get(step) !== failure) {
        const { what } = step;
        if (isPeerError(error) || error instanceof EmptyMasterError) {
          logger.warn("the master's {what} can't be copied: {failure}", { what, failure });
        } else logger.error("the master's {what} can't be copied: {error}", { what, error });
      }
      this.#failures.set(step, failure);
      return false;
    }
  }
}

/** A master of another version may not have this table. */
function isUnsupported(error: unknown): boolean {
  return error instanceof ResponseError && error.code === ResponseCode.REQUEST_CODE_NOT_SUPPORTED;
}

/** Tables that every broker has. */
export interface CopiedTables extends DefinitionTables {
  clock: Clock;
  offsets: ConsumerOffsets;
  /** Receives the resets that `offsets` reports. */
  resets: Pick<OffsetResets, "isUnknownTo">;
  delay: DelayDelivery;
  timers: TimersCopy;
  modes: Pick<RequestModes, "copyStep">;
  log: HeldLog;
  store: RetainingStore & CompactingStore;
}

export const TOPICS_STEP = "topics";
const GROUPS_STEP = "groups";
export const OFFSETS_STEP = "consumer offsets";
const FREEING_STEPS = [TOPICS_STEP, GROUPS_STEP, OFFSETS_STEP];

export function copySteps(tables: CopiedTables): CopyStep[] {
  const { clock, offsets, delay, timers, modes, log } = tables;
  const delays = new DeferredTable<JsonObject>(log, clock);
  const positions = new DeferredTable<OffsetSnapshot>(log, clock);
  const follower = new OffsetFollower(clock, offsets, positions);
  const checkpoints = new DeferredTable<Uint8Array>(log, clock);
  return [
    { what: TOPICS_STEP, kind: "table", isRequired: true, copy: topicCopier(tables) },
    { what: GROUPS_STEP, kind: "table", isRequired: true, copy: groupCopier(tables) },
    {
      what: OFFSETS_STEP,
      kind: "progress",
      copy: (master) => follower.copy(master, (all) => copyOffsets(all, master, tables, positions)),
      forget() {
        positions.forget();
        follower.forget();
      },
    },
    queueStartsStep(tables),
    {
      what: "delay offsets",
      kind: "progress",
      async copy(master) {
        const progress = await master.delayOffsets();
        const held = await delays.acceptWhenCaughtUp(progress, (await master.log()).maxOffset);
        if (held !== undefined) delay.adopt(levelOffsets(held), DataVersion.fromJson(held.dataVersion));
      },
      forget: () => delays.forget(),
    },
    modes.copyStep,
    {
      what: "timer metrics",
      kind: "bulk",
      copy: async (master) => timers.adoptMetrics(await master.timerMetrics()),
    },
    {
      what: "timer checkpoint",
      kind: "progress",
      async copy(master) {
        const checkpoint = await master.timerCheckpoint();
        const held = await checkpoints.acceptWhenCaughtUp(checkpoint, (await master.log()).maxOffset);
        if (held !== undefined) timers.adoptCheckpoint(held);
      },
      forget: () => checkpoints.forget(),
    },
    {
      what: "compacted messages",
      kind: "bulk",
      copy: (master) => fetchCompacted(master, tables.store, clock, FETCH_MS),
    },
    retainedStep(tables),
  ];
}

function retainedStep(tables: CopiedTables): CopyStep {
  const { store, clock } = tables;
  let completeAt: { logStart: number; retentions: object | undefined; timeMs: number } | undefined;
  return {
    what: "retained messages",
    kind: "bulk",
    async copy(master) {
      const [logStart, retentions] = [store.minPhysicalOffset, store.retention?.rules.all()];
      const timeMs = clock.monotonicMs();
      const isSame = completeAt?.logStart === logStart && completeAt.retentions === retentions;
      if (
        isSame && (timeMs - completeAt!.timeMs < RECHECK_RETAINED_MS || !store.retention?.keep.keepsAny())
      ) return;
      if (await fetchRetained(master, tables, clock, FETCH_MS)) completeAt = { logStart, retentions, timeMs };
    },
  };
}

/** A slave that joined late has no messages for some queues, but needs their next offsets if promoted. */
function queueStartsStep({ clock, topics, offsets, log, store }: CopiedTables): CopyStep {
  const numbers = new DeferredTable<readonly QueueStart[]>(log, clock);
  const start = (queues: readonly QueueStart[]) =>
    eachSliced(clock, queues, ({ topic, queueId, nextOffset }) => {
      if (hasQueues(topics, topic)) store.startQueueAt(topic, queueId, nextOffset);
    });
  let endBefore = Infinity;
  return {
    what: "queue offsets",
    kind: "progress",
    async copy(master) {
      const { maxOffset } = await master.log();
      // Also in the first round: a new slave may be promoted before the second.
      const isFarBehind = log.writtenOffset < endBefore && !await numbers.waitForLog(maxOffset);
      endBefore = maxOffset;
      // While most messages have yet to arrive, an empty queue proves nothing.
      const positions = isFarBehind ? [] : [...offsets.all(), ...compactedQueues(store, topics)];
      const lacking = await missingQueueStarts(master, positions, store, topics);
      await start(lacking.filter(({ isTiered }) => isTiered));
      if (isFarBehind || lacking.every(({ isTiered }) => isTiered)) return;
      // Once the log has caught up, a queue that is still empty has no messages before that offset.
      await start(await numbers.acceptWhenCaughtUp(lacking, (await master.log()).maxOffset) ?? []);
    },
    forget: () => numbers.forget(),
  };
}

/** A snapshot of the master's consumer offsets. */
type OffsetSnapshot = Pick<PeerOffsets, "table" | "version" | "mark">;

/**
 * Consumer offsets advance only as far as the local log covers them, because redelivery of popped messages
 * depends on records in the log.
 */
async function copyOffsets(
  { table, version, pendingResets, mark }: PeerOffsets,
  master: MasterApi,
  { offsets, resets, trustsMaster }: CopiedTables,
  positions: DeferredTable<OffsetSnapshot>,
): Promise<void> {
  offsets.adoptResets(pendingResets);
  // A deletion increments the version, whereas a lost table restarts at 0.
  const isLost = table.length === 0 && version.counter <= offsets.dataVersion.counter;
  if (isLost && !trustsMaster && offsets.hasCopiedOffsets) throw new EmptyMasterError("consumer offsets");
  const newest = { table, version, mark };
  const held = await positions.acceptWhenCaughtUp(newest, (await master.log()).maxOffset);
  const taken = await handOver(master, offsets, table, version);
  const covered = held === newest ? table : capOffsets(held, table, offsets, resets);
  offsets.adopt([...covered, ...taken], version);
  // The mark must not arrive before the record that voids an older journal.
  const coveredMark = weakerMark(mark, held?.mark);
  if (coveredMark !== undefined) offsets.setMark(coveredMark);
}

/**
 * Caps each offset in `table` at the higher of its `held` and local values. An offset with neither is kept,
 * since a new group would start at the end, but is dropped for internal groups, which would skip work.
 */
function capOffsets(
  held: OffsetSnapshot | undefined,
  table: readonly CommittedOffset[],
  offsets: ConsumerOffsets,
  resets: CopiedTables["resets"],
): CommittedOffset[] {
  // An offset from before a reset is obsolete.
  const valid = held?.table.filter(({ group, topic, queueId }) =>
    !resets.isUnknownTo(held.version, group, topic, queueId)
  );
  const heldOffsets = tableOf(valid ?? []);
  return table.flatMap((position) => {
    const { group, topic, queueId } = position;
    const known = Math.max(offsets.query(group, topic, queueId), heldOffsets.get(group, topic, queueId));
    if (known === NO_OFFSET) return isBrokerGroup(group) ? [] : [position];
    return [{ ...position, offset: Math.min(position.offset, known) }];
  });
}

/** Limits the rounds for offsets committed during a handover; the rest wait for the next copy. */
const MAX_HAND_OVERS = 10;

/**
 * Sends locally committed offsets to the master. Must run before the master's table is adopted: its version
 * may include a reset that these commits predate.
 * @returns the offsets that the master accepted
 */
async function handOver(
  master: MasterApi,
  offsets: ConsumerOffsets,
  table: readonly CommittedOffset[],
  version: DataVersion,
): Promise<CommittedOffset[]> {
  const taken: CommittedOffset[] = [];
  for (let round = 0; round < MAX_HAND_OVERS; round++) {
    const ahead = offsets.ahead([...table, ...taken], version);
    if (ahead.length === 0) break;
    for (const own of ahead) if (await commitAtMaster(master, offsets, table, own)) taken.push(own);
  }
  return taken;
}

async function commitAtMaster(
  master: MasterApi,
  offsets: ConsumerOffsets,
  table: readonly CommittedOffset[],
  own: CommittedOffset,
): Promise<boolean> {
  const { group, topic, queueId, offset } = own;
  try {
    await master.commitOffset(group, topic, queueId, offset, offsets.dataVersion);
    offsets.handedOver(own);
    return true;
  } catch (error) {
    if (!(error instanceof ResponseError)) throw error;
    logger.info("the master rejected offset {offset} of {group} in {topic}, queue {queueId}: {error}", {
      group,
      offset,
      topic,
      queueId,
      error: error.message,
    });
    if (error.code === ResponseCode.ILLEGAL_OPERATION) offsets.movedSince(own, offsetIn(table, own));
    // The group or topic was deleted on the master.
    else offsets.handedOver(own);
    return false;
  }
}

function offsetIn(table: readonly CommittedOffset[], { group, topic, queueId }: CommittedOffset): number {
  const isSame = (other: CommittedOffset) =>
    other.group === group && other.topic === topic && other.queueId === queueId;
  return table.find(isSame)?.offset ?? NO_OFFSET;
}
