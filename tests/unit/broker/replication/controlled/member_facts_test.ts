// SPDX-License-Identifier: Apache-2.0
/** What a member remembers about itself, and which part of its log it must keep. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  decodeLocks,
  encodeLocks,
  inheritLocks,
} from "../../../../../src/broker/replication/controlled/lock_copy.ts";
import { MemberNote } from "../../../../../src/broker/replication/controlled/member_note.ts";
import { firstNeededOffset } from "../../../../../src/broker/replication/controlled/unconsumed.ts";
import { MQTT_STATE_TOPIC } from "../../../../../src/protocol/message/private_topics.ts";

function newMember() {
  const file = {
    content: undefined as object | undefined,
    writeCount: 0,
    load: (read: (content: object) => object) => file.content && read(file.content),
    write(content: object) {
      file.content = content;
      file.writeCount++;
    },
  };
  const start = (bootId: string | undefined, more = {}) =>
    new MemberNote(file, { bootId, hadUnflushed: false, lacksEpochs: false, ...more });
  return { file, start };
}

test("a member doubts its log after a reboot with unflushed bytes, or without epochs, until that is settled", () => {
  const { start } = newMember();
  const crashed = { hadUnflushed: true };
  assert.deepEqual([start("a"), start("b"), start("b", crashed)].map((one) => one.mayLackEnd), [
    false,
    false,
    false,
  ]);
  assert.deepEqual([start("c", crashed), start("c")].map((one) => one.mayLackEnd), [true, true]);
  start("c").clearDoubt();
  assert.equal(start("c").mayLackEnd, false);
  start("c", { lacksEpochs: true });
  assert.equal(start("c").mayLackEnd, true);
  start("c").beginAsMaster(4);
  assert.equal(start(undefined).mayLackEnd, false);
  assert.equal(
    start(undefined, crashed).mayLackEnd,
    true,
    "without a boot id, any start may follow a reboot",
  );
});

test("a member's note outlasts a restart, which writes nothing, and shows no change that failed", () => {
  const { file, start } = newMember();
  const first = start("a");
  assert.deepEqual([first.masterEpoch, first.lacksUntilMs], [0, 0]);
  first.beginAsMaster(4);
  first.noteEarlyDeletion(900);
  const second = start("a");
  file.write = () => assert.fail("the disk is full");
  assert.throws(() => second.beginAsMaster(5), /full/);
  assert.deepEqual([second.masterEpoch, second.lacksUntilMs, file.writeCount], [4, 900, 3]);
});

/** Only this queue has messages. The one at offset n is at 100 n in the log. */
function neededFor(filled: string, { minOffset = 0, uploadedOffset = 0 } = {}): number {
  const store = {
    minOffset: () => minOffset,
    logOffsetFrom: (topic: string, queueId: number, offset: number) =>
      `${queueId}@${topic}` === filled ? 100 * Math.max(offset, minOffset) : Infinity,
  };
  return firstNeededOffset(store, {
    offsets: {
      all: () => ["T", "%LMQ%a"].map((topic) => ({ topic, queueId: 0, offset: 6 })),
    },
    topics: {
      table: new Map(["%DLQ%G", "unread"].map((topicName) => [topicName, { topicName, readQueueNums: 2 }])),
    },
  }, uploadedOffset);
}

test("the disk keeps what is unconsumed, and tiered storage stands in only for ordinary queues", () => {
  const expected = {
    [`0@${MQTT_STATE_TOPIC}`]: [0, 0],
    "0@T": [600, 9000],
    "0@%LMQ%a": [600, 600],
    "0@%DLQ%G": [0, 9000],
    "1@%DLQ%G": [0, 9000],
    "2@%DLQ%G": [Infinity, Infinity],
    "0@unread": [Infinity, Infinity],
  };
  for (const [queue, offsets] of Object.entries(expected)) {
    assert.deepEqual([0, 9000].map((uploadedOffset) => neededFor(queue, { uploadedOffset })), offsets, queue);
  }
  assert.equal(neededFor("0@T", { minOffset: 8 }), 800);
  assert.equal(neededFor(`0@${MQTT_STATE_TOPIC}`, { minOffset: 1 }), 0, "sessions may be older than the log");
});

test("a copy of the locks fits in a frame, and is inherited for longer than a client relies on a lock", () => {
  const rows = [["G", "queue", "client"], ["G", "q".repeat(5_000_000), "client"]];
  const copied = decodeLocks(encodeLocks({ held: () => rows }));
  assert.deepEqual(decodeLocks(encodeLocks({ held: () => [["too", "short"]] })), []);
  const adopted: unknown[] = [];
  for (const one of [undefined, copied]) inheritLocks({ adopt: (...given) => adopted.push(given) }, one);
  assert.deepEqual(adopted, [[[rows[0]], 33_000]]);
});
