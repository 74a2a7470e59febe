// SPDX-License-Identifier: Apache-2.0
/** Compares the messages that producers sent with the log and with the responses. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { parseOffsetMessageId } from "../../../src/protocol/message/message_id.ts";
import { parseProperties } from "../../../src/protocol/message/properties.ts";
import { decodeRecord, type MessageRecord } from "../../../src/protocol/message/record.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import type { Command } from "../../../src/remoting/command.ts";
import type { MessageStore } from "../../../src/store/message_store.ts";
import type { Sent } from "./similar_sends.ts";

type Place = Pick<MessageRecord, "physicalOffset" | "queueOffset" | "queueId">;

export class StoredSends {
  readonly #places = new Map<string, Place>();
  /** Messages that were acknowledged as durable. */
  readonly #promised: string[] = [];

  /** @param sent each message by its number, which its body repeats */
  constructor(readonly sent: ReadonlyMap<string, Sent>) {}

  get count(): number {
    return this.#places.size;
  }

  /** Checks that each new message in the log is intact and stored once. */
  addRecords(log: Buffer): void {
    for (let at = 0; at + 8 <= log.length;) {
      const record = decodeRecord(log, at);
      if (record === "BLANK") {
        at += log.readInt32BE(at);
        continue;
      }
      assert.ok(typeof record !== "string", record as string);
      const id = numberOf(record);
      assert.ok(!this.#places.has(id), `${id} is stored twice`);
      const { topic, queueId, flag, born, port, properties } = this.sent.get(id)!;
      const found = Object.fromEntries(parseProperties(record.properties));
      const { MSG_REGION: _, TRACE_ON: _2, CLUSTER: _3, ...own } = found;
      assert.deepEqual(
        [record.topic, record.queueId, record.flag, record.bornTimestampMs, record.bornHost.port, own],
        [topic, Number(queueId), Number(flag), Number(born), port, properties],
      );
      assert.ok(Buffer.alloc(record.body.length, id).equals(record.body), `the body of ${id}`);
      this.#places.set(id, placeOf(record));
      at += record.totalBytes;
    }
  }

  /** Checks that messages are at the offsets in their response. */
  addAnswer({ code, fields }: Command, ids: readonly string[]): void {
    if (code !== ResponseCode.SUCCESS || ids.length === 0) return;
    const told = fields!.msgId.split(",").map((msgId, index) => ({
      physicalOffset: parseOffsetMessageId(msgId)!.physicalOffset,
      queueOffset: Number(fields!.queueOffset) + index,
      queueId: Number(fields!.queueId),
    }));
    assert.deepEqual(told, ids.map((id) => this.#places.get(id)));
    this.#promised.push(...ids.filter((id) => this.sent.get(id)!.properties.WAIT !== "false"));
  }

  /** Checks that the acknowledged messages survived a power cut. */
  checkPromised(store: Pick<MessageStore, "readMessage">): void {
    for (const id of this.#promised) {
      const place = this.#places.get(id)!;
      const record = store.readMessage(place.physicalOffset);
      assert.ok(record !== undefined, `${id} is lost`);
      assert.deepEqual([numberOf(record), placeOf(record)], [id, place]);
    }
  }
}

function numberOf({ body }: MessageRecord): string {
  return new TextDecoder().decode(body.subarray(0, 8));
}

function placeOf({ physicalOffset, queueOffset, queueId }: MessageRecord): Place {
  return { physicalOffset, queueOffset, queueId };
}
