// SPDX-License-Identifier: Apache-2.0
/** Reads what `journal.ts` has written, from its last checkpoint on. */
import { getLogger } from "@logtape/logtape";
import { messageOf } from "../../base/message_of.ts";
import { Slices } from "../../base/loop/slices.ts";
import { emptyFrame, type RecordFrame } from "../../protocol/message/record.ts";
import { mapRecords, requireFrame } from "../../protocol/message/records.ts";
import { type Broker, STATE_TOPIC } from "../broker_view.ts";
import type { Change } from "./changes.ts";
import { CHANGES, type Checkpoint, CHECKPOINTS, type Recovered } from "./journal.ts";
import { unpack } from "./packs.ts";
import { Replay } from "./replay.ts";

const logger = getLogger(["rmq", "mqtt"]);

/** @throws I/O errors */
export async function readJournal({ store, clock }: Broker): Promise<Recovered> {
  let checkpoint: Checkpoint | undefined;
  const firstCheckpoint = store.minOffset(STATE_TOPIC, CHECKPOINTS);
  // An earlier checkpoint is as good as the last one, only slower.
  for (let at = store.maxOffset(STATE_TOPIC, CHECKPOINTS) - 1; at >= firstCheckpoint && !checkpoint; at--) {
    await readRecords(store, CHECKPOINTS, at, 1, (text) => {
      const json: Checkpoint = JSON.parse(text);
      checkpoint = json.snapshot && json;
    });
  }
  const first = store.minOffset(STATE_TOPIC, CHANGES);
  if (first > (checkpoint?.snapshot.from ?? 0)) {
    logger.warn("MQTT sessions and retained messages may be missing: the log files that held them are gone");
  }
  const replay = new Replay(store);
  const slices = new Slices(clock);
  let replayedBytes = 0;
  let lastChangeMs: number | undefined;
  const apply = (text: string, { physicalOffset, totalBytes, storeTimestampMs }: RecordFrame) => {
    lastChangeMs = storeTimestampMs;
    replayedBytes += totalBytes;
    replay.apply(changesOf(text), physicalOffset + totalBytes);
  };
  let at = Math.max(first, checkpoint?.snapshot.from ?? 0);
  while (at < store.maxOffset(STATE_TOPIC, CHANGES)) {
    at = await readRecords(store, CHANGES, at, 256, apply);
    if (slices.isOver) await slices.pause();
  }
  await replay.finish(slices);
  // A partial snapshot can't build on one whose packs lie among the changes, so a full one follows.
  const usable = checkpoint?.snapshot.full ? checkpoint : { routedOffset: checkpoint?.routedOffset ?? 0 };
  return { ...usable, replay, replayedBytes, lastChangeMs };
}

/** In stores without a queue of packs, a record's last change may name sessions whose rows follow, one a line. */
function changesOf(text: string): Change[] {
  if (!text.includes("\n")) return JSON.parse(text);
  const [first, ...lines] = text.split("\n");
  const changes = JSON.parse(first);
  const clientIds: string[] = changes.pop()[1];
  return [...changes, ...clientIds.map((clientId, at) => ["session", unpack(clientId, lines[at])])];
}

/** Skips the records that `use` throws on. @returns the queue offset of the next read @throws I/O errors */
async function readRecords(
  store: Broker["store"],
  queueId: number,
  from: number,
  maxCount: number,
  use: (body: string, frame: RecordFrame) => void,
): Promise<number> {
  const { records, nextBeginOffset, giveBack } = await store.getMessages(STATE_TOPIC, queueId, from, {
    maxCount,
  });
  const reused = emptyFrame();
  mapRecords(records, (bytes, at) => {
    // The store has checked the body, and decoding the whole record would cost as much as applying it.
    const frame = requireFrame(bytes, at, reused);
    try {
      use(bytes.toString("utf8", frame.bodyAt, frame.bodyAt + frame.bodyBytes), frame);
    } catch (error) {
      logger.error("the MQTT state at offset {offset} is invalid and is skipped: {problem}", {
        offset: frame.physicalOffset,
        problem: messageOf(error),
      });
    }
  });
  giveBack?.();
  return Math.max(nextBeginOffset, from + 1);
}
