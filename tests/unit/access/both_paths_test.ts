// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { encodeBatch } from "../../../src/protocol/batch_body.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import type { Command } from "../../../src/remoting/command.ts";
import { isSignedWith } from "../../../src/remoting/signature.ts";
import { MemoryConnection } from "../../harness/memory_connection.ts";
import { allow, CLOSED, passwordOf, PROPERTIES, send, signed, withBroker } from "./closed_broker.ts";

/** A signature does not cover the code, and these two need the same right. */
const CODES = [RequestCode.SEND_MESSAGE_V2, RequestCode.SEND_BATCH_MESSAGE];
const PIECES = ['"', "\\", "1", "\\u0041", '","b":"secret', '","z":"', '","AccessKey":"root', ',"code":10'];
const body = encodeBatch([{ flag: 0, body: Buffer.from("hello"), properties: PROPERTIES }]);

/** Every piece at every position, inserted and overwriting. Only the latter can fit a cached header. */
function* variantsOf(header: string): Generator<string> {
  for (let at = 0; at < header.length; at++) {
    for (const piece of PIECES) {
      for (const end of [at, at + piece.length]) yield header.slice(0, at) + piece + header.slice(end);
    }
  }
}

function frameOf(header: string): Buffer {
  const frame = Buffer.concat([Buffer.alloc(8), Buffer.from(header), body]);
  frame.writeInt32BE(frame.length - 4);
  frame.writeInt32BE(header.length, 4);
  return frame;
}

for (const code of CODES) {
  test(`the fast path of ${code} admits an altered header only if the ordinary check would`, () =>
    withBroker(CLOSED, async (broker) => {
      await broker.addUser("alice", allow("Topic:orders", "Pub"));
      await broker.ask(signed("root", send("secret")));
      const connection = new MemoryConnection();
      const request = signed("alice", send("orders", {}, body));
      await broker.ask(request, connection);
      // Discard the responses: the connection knows only requests that it has sent itself.
      connection.endFast = () => undefined;
      const isServed = (header: string) => {
        const frame = frameOf(header);
        return broker.ports[0].handleFast(frame, 0, frame.length, connection);
      };
      const good = JSON.stringify({ code, extFields: request.fields, flag: 0, opaque: 1_000_000_000 });
      for (const header of variantsOf(good)) {
        assert.ok(isServed(good));
        if (!isServed(header)) continue;
        const { code: parsedCode, extFields: fields } = JSON.parse(header);
        assert.ok(CODES.includes(parsedCode), header);
        assert.deepEqual([fields.b, fields.AccessKey], ["orders", "alice"], header);
        assert.ok(isSignedWith({ fields, body } as Command, passwordOf("alice")), header);
      }
    }));
}
