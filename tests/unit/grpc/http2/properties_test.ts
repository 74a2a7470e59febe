// SPDX-License-Identifier: Apache-2.0
/** Seeded properties of frames and HPACK, with the runtime's `node:http2` as an independent client. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { type ClientHttp2Session, connect } from "node:http2";
import { test } from "node:test";
import { ConnectionError } from "../../../../src/grpc/http2/errors.ts";
import { Flag, FrameType } from "../../../../src/grpc/http2/frames.ts";
import { HpackDecoder } from "../../../../src/grpc/http2/hpack_decoder.ts";
import { OpenStreams } from "../../../../src/grpc/http2/open_streams.ts";
import { echo, GREETING, startEchoServer } from "./echo_server.ts";
import { begin, frame, HELLO, initialWindow, POST, request, widen, Wire } from "./wire.ts";
import fc from "../../../harness/fast_check.ts";

const OPTIONS = { timeout: 120_000 };

// Few names and recurring values exercise the dynamic table. The run of "e" makes Huffman coding pay.
const headerValue = fc.oneof(
  fc.constantFrom("one", "two", "~".repeat(6000)),
  fc.tuple(fc.string({ maxLength: 60, size: "max" }), fc.nat(300)).map(([text, run]) =>
    `<${text}${"e".repeat(run)}>`
  ),
);
const calls = fc.array(
  fc.record({
    headers: fc.dictionary(fc.nat(12).map((index) => `x-name-${index}`), headerValue, { maxKeys: 6 }),
    body: fc.tuple(fc.nat(80_000), fc.uint8Array({ minLength: 7 })).map(([size, fill]) =>
      Buffer.alloc(size, fill)
    ),
  }),
  { minLength: 1 },
);

async function assertEchoed(session: ClientHttp2Session, headers: Record<string, string>, body: Buffer) {
  const stream = session.request({ ":method": "POST", ":path": "/", ...headers });
  const chunks: Buffer[] = [];
  let trailers = {};
  stream.on("data", (chunk) => chunks.push(chunk)).on("trailers", (received) => trailers = received).end(
    body,
  );
  await once(stream, "close");
  assert.ok(Buffer.concat(chunks).equals(Buffer.concat([GREETING, body])));
  assert.deepEqual(Object.entries(trailers), Object.entries(headers));
}

test("headers and bodies of node:http2 come back, with any window and table size", OPTIONS, async () => {
  await using server = await startEchoServer({ maxHeaderBytes: 65_536 });
  const anySettings = fc.record({
    initialWindowSize: fc.constantFrom(5000, 65_535, 1 << 20),
    headerTableSize: fc.constantFrom(0, 100, 4096),
  });
  await fc.assert(
    fc.asyncProperty(anySettings, calls, async (settings, calls) => {
      const session = connect(`http://127.0.0.1:${server.port}`, { settings: { ...settings } });
      await once(session, "localSettings");
      await Promise.all(calls.map(({ headers, body }) => assertEchoed(session, headers, body)));
      server.connections.at(-1)!.shutdown();
      await once(session, "close");
    }),
    { numRuns: 25, endOnFailure: true },
  );
  assert.deepEqual(server.errors, []);
});

test("one connection carries more than its windows and its header table hold", OPTIONS, async () => {
  await using server = await startEchoServer();
  const session = connect(`http://127.0.0.1:${server.port}`);
  await assertEchoed(session, {}, Buffer.alloc(5 << 20, "seven b"));
  await Promise.all(
    Array.from(
      { length: 300 },
      (_, at) => assertEchoed(session, { "x-a": `${at}`, "x-b": `${at % 40}` }, Buffer.of(at)),
    ),
  );
  session.close();
  await once(session, "close");
});

const CONVERSATION = Buffer.concat([
  HELLO,
  initialWindow(3),
  frame(FrameType.HEADERS, Flag.PADDED | Flag.PRIORITY, 1, Buffer.of(2, 0, 0, 0, 0, 9, POST[0], 0, 0)),
  frame(FrameType.CONTINUATION, Flag.END_HEADERS, 1, POST.subarray(1)),
  begin(3),
  frame(FrameType.DATA, Flag.PADDED, 1, Buffer.from("\x02hello\0\0")),
  request(5),
  frame(FrameType.DATA, Flag.END_STREAM, 1),
  widen(1, 100),
]);
const position = fc.nat(CONVERSATION.length - 1);

test("frames mean the same wherever the chunks end", OPTIONS, async () => {
  await fc.assert(
    fc.asyncProperty(fc.uniqueArray(position, { maxLength: 60, size: "max" }), async (cuts) => {
      const wire = await new Wire({}, echo).send();
      [0, ...cuts.sort((a, b) => a - b)].forEach((start, at) =>
        wire.socket.emit("data", CONVERSATION.subarray(start, cuts[at]))
      );
      await wire.send();
      assert.deepEqual([1, 3, 5].map((id) => `${wire.body(id)}`), ["echo: hello", "", "ech"]);
    }),
    { numRuns: 100 },
  );
});

test("damaged frames cause only protocol errors", OPTIONS, async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(fc.tuple(position, fc.nat(255)), { maxLength: 3 }), async (changes) => {
      const bytes = Buffer.from(CONVERSATION);
      for (const [at, byte] of changes) bytes[at] = byte;
      const wire = await new Wire().send(bytes);
      wire.connection.destroy();
      assert.ok(wire.closes[0] === undefined || wire.closes[0] instanceof ConnectionError, wire.closes[0]);
      assert.equal(wire.events.filter((event) => event.startsWith("abort")).length, wire.streams.length);
    }),
    { numRuns: 400 },
  );
});

test("a header block decodes or is rejected regardless of the bytes after it", () => {
  const outcome = (block: Uint8Array, after: number) => {
    try {
      return new HpackDecoder(4096).decode(Buffer.concat([block, Buffer.alloc(200, after)]), 0, block.length);
    } catch (error) {
      if (error instanceof ConnectionError) return error.message;
      throw error;
    }
  };
  fc.assert(
    fc.property(fc.uint8Array(), (block) => assert.deepEqual(outcome(block, 0), outcome(block, 0xff))),
    { numRuns: 2000 },
  );
});

test("an unread header is empty, but takes its full size in the table", () => {
  const added = (name: string, value: string) =>
    Buffer.from(
      String.fromCharCode(0x40, name.length) + name + String.fromCharCode(value.length) + value,
      "latin1",
    );
  const [reading, skipping] = [new HpackDecoder(1 << 16), new HpackDecoder(1 << 16, ["x-id"])];
  const outcome = (decoder: HpackDecoder, block: Buffer) => {
    try {
      return decoder.decode(block, 0, block.length).map(({ name, value }) => [name, value]);
    } catch (error) {
      return (error as ConnectionError).message;
    }
  };
  const blocks = fc.oneof(
    fc.tuple(fc.constantFrom("x-id", "x-other"), fc.string({ maxLength: 120, size: "max" })).map((field) =>
      added(...field)
    ),
    fc.integer({ min: 62, max: 126 }).map((index) => Buffer.of(0x80 | index)),
  );
  for (const block of fc.sample(blocks, { numRuns: 2000 })) {
    const read = outcome(reading, block);
    const expected = typeof read === "string"
      ? read
      : read.map(([name, value]) => [name, name === "x-id" ? "" : value]);
    assert.deepEqual(outcome(skipping, block), expected);
  }
});

test("open streams behave like a map in the order of their ids", () => {
  const steps = fc.array(fc.record({ adds: fc.boolean(), number: fc.nat(70) }), {
    maxLength: 300,
    size: "max",
  });
  fc.assert(
    fc.property(steps, (steps) => {
      const open = new OpenStreams<{ id: number }>();
      const all: { id: number }[] = [];
      const model = new Set<{ id: number }>();
      for (const { adds, number } of steps) {
        if (adds || all.length === 0) {
          const stream = { id: (all.at(-1)?.id ?? -1) + 2 + 2 * number };
          all.push(stream);
          model.add(stream);
          open.add(stream);
        } else {
          model.delete(all[number % all.length]);
          open.delete(all[number % all.length]);
        }
      }
      assert.deepEqual([open.size, ...open.values()], [model.size, ...model]);
      for (const stream of all) assert.equal(open.get(stream.id), model.has(stream) ? stream : undefined);
    }),
    { numRuns: 100 },
  );
});
