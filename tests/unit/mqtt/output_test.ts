// SPDX-License-Identifier: Apache-2.0
/** The memory that slow readers hold. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { randomBytes } from "node:crypto";
import type { Socket } from "node:net";
import { Writable } from "node:stream";
import { test } from "node:test";
import { Payloads } from "../../../src/mqtt/delivery/payloads.ts";
import { Message } from "../../../src/mqtt/messages/message.ts";
import { Output, PIECE_BYTES } from "../../../src/mqtt/wire/output.ts";
import { until } from "../../harness/until.ts";

test("a socket gets a large payload only as fast as it is read, and ends after it", async () => {
  const written: Buffer[] = [];
  let read: (() => void) | undefined;
  const socket = new Writable({
    write(chunk, _, done) {
      written.push(chunk);
      read = done;
    },
  });
  const output = new Output(socket as Socket, { onRoom() {} });
  const parts = [Buffer.from("head"), randomBytes(PIECE_BYTES * 5 + 1), Buffer.from("tail")];
  for (const part of parts) output.write(part);
  output.flush();
  output.end();
  await until(() => {
    assert.ok(socket.writableLength <= PIECE_BYTES + 4 && output.backlogBytes < PIECE_BYTES);
    const done = read;
    read = undefined;
    done?.();
    return socket.writableFinished;
  });
  assert.ok(Buffer.concat(written).equals(Buffer.concat(parts)));
});

test("subscribers that read the same large message share its payload", () => {
  const payloads = new Payloads();
  const body = Buffer.alloc(PIECE_BYTES + 1);
  const read = (physicalOffset: number, retainedRow?: object) =>
    payloads.of(
      new Message({
        topic: "t",
        properties: "",
        body,
        sysFlag: 0,
        storeTimestampMs: 0,
        totalBytes: 0,
        physicalOffset,
        ...retainedRow && { retainedRow },
      }, "t"),
    );
  const row = {};
  const all = [read(0), read(0), read(1), read(-1, row), read(-1, row), read(-1, {})];
  assert.deepEqual(all.map((payload) => all.indexOf(payload)), [0, 0, 2, 3, 3, 5]);
});
