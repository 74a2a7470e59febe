// SPDX-License-Identifier: Apache-2.0
/** Reads what `journal.ts` has written, from its last checkpoint on. */
import { getLogger } from "@logtape/logtape";
import { messageOf } from "../../base/message_of.ts";
import { Slices } from "../../base/loop/slices.ts";
import { PrivateQueue, type RecordUser } from "../../broker/state/private_queue.ts";
import type { RecordFrame } from "../../protocol/message/record.ts";
import { type Broker, CHANGES, CHECKPOINTS, STATE_TOPIC } from "../broker_view.ts";
import type { Change } from "./changes.ts";
import type { Checkpoint, RecoveredJournal } from "./journal.ts";
import { unpack } from "./packs.ts";
import { Replay } from "./replay.ts";

const logger = getLogger(["rmq", "mqtt"]);

/** @throws I/O errors */
export async function readJournal(broker: Broker): Promise<RecoveredJournal> {
  const checkpoints = new PrivateQueue(broker, STATE_TOPIC, CHECKPOINTS);
  const changes = new PrivateQueue(broker, STATE_TOPIC, CHANGES);
  let checkpoint: Checkpoint | undefined;
  const useCheckpoint = skippingInvalid((text) => {
    const json: Checkpoint = JSON.parse(text);
    checkpoint = json.snapshot && json;
  });
  // An earlier checkpoint is as good as the last one, only slower.
  for (let at = checkpoints.maxOffset - 1; at >= checkpoints.minOffset && !checkpoint; at--) {
    await checkpoints.read(at, 1, useCheckpoint);
  }
  const first = changes.minOffset;
  if (first > (checkpoint?.snapshot.from ?? 0)) {
    logger.warn("MQTT sessions and retained messages may be missing: the log files that held them are gone");
  }
  const replay = new Replay(broker.store);
  let replayedBytes = 0;
  let lastChangeMs: number | undefined;
  const apply = (text: string, { physicalOffset, totalBytes, storeTimestampMs }: RecordFrame) => {
    lastChangeMs = storeTimestampMs;
    replayedBytes += totalBytes;
    replay.apply(changesOf(text), physicalOffset + totalBytes);
  };
  await changes.readToEnd(Math.max(first, checkpoint?.snapshot.from ?? 0), skippingInvalid(apply));
  await replay.finish(new Slices(broker.clock));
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

/** Logs and skips the records that `use` throws on. */
function skippingInvalid(use: (text: string, frame: RecordFrame) => void): RecordUser {
  return (body, frame) => {
    try {
      use(body.toString(), frame);
    } catch (error) {
      logger.error("the MQTT state at offset {offset} is invalid and is skipped: {problem}", {
        offset: frame.physicalOffset,
        problem: messageOf(error),
      });
    }
  };
}
