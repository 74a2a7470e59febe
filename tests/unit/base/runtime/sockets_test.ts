// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { describe, test } from "node:test";
import { connect as connectTls } from "node:tls";
import { systemClock } from "../../../../src/base/loop/system_clock.ts";
import { listenOn } from "../../../../src/base/net/hosts.ts";
import { runtimeName } from "../../../../src/base/runtime/name.ts";
import { onData, trafficOf, writeAtOnce } from "../../../../src/base/runtime/sockets.ts";
import { Acceptor } from "../../../../src/base/tls/acceptor.ts";
import { turns, until } from "../../../harness/until.ts";

const host = "127.0.0.1";

/** A connection that has passed an `Acceptor`. The server's end reads through `onData`. */
async function connected(isSecure: boolean) {
  const accepted = Promise.withResolvers<Socket>();
  const received: Buffer[] = [];
  const acceptor = new Acceptor({
    clock: systemClock,
    onConnection(socket) {
      onData(socket.on("error", () => {}), (chunk) => received.push(chunk));
      accepted.resolve(socket);
    },
  });
  const listener = createServer({ allowHalfOpen: true }, (socket) => acceptor.accept(socket));
  await listenOn(listener, { host, port: 0 });
  const options = { host, port: (listener.address() as AddressInfo).port, allowHalfOpen: true };
  const client = isSecure ? connectTls({ ...options, rejectUnauthorized: false }) : connect(options);
  client.on("error", () => {});
  // The acceptor consumes this byte.
  if (isSecure) await once(client, "secureConnect");
  else client.write("x");
  const server = await accepted.promise;
  return {
    client,
    server,
    received: () => Buffer.concat(received),
    [Symbol.dispose]() {
      client.destroy();
      server.destroy();
      acceptor.close();
      listener.close();
    },
  };
}

/** Bytes that show any loss, repetition or change of order. */
function numbered(bytes: number): Buffer {
  return Buffer.from(Uint32Array.from({ length: bytes / 4 }, (_, index) => index).buffer);
}

async function readAll(socket: Socket): Promise<Buffer> {
  const chunks: Buffer[] = [];
  await once(socket.on("data", (chunk: Buffer) => chunks.push(chunk)), "end");
  return Buffer.concat(chunks);
}

for (const isSecure of [false, true]) {
  describe(isSecure ? "a TLS socket" : "a plain socket", () => {
    test("delivers its input in order, and none while it is paused", async () => {
      using pair = await connected(isSecure);
      const { client, server } = pair;
      const sent = numbered(2 << 20);
      client.write(sent.subarray(0, 1000));
      await until(() => pair.received().length === 1000);
      server.pause();
      client.end(sent.subarray(1000));
      // Only Bun goes on reading, until the stream's buffer is full.
      await until(() => server.readableLength > 0 || runtimeName !== "bun");
      await turns(20);
      assert.equal(pair.received().length, 1000);
      assert.ok(server.readableLength < sent.length - 1000, "the rest waits in the kernel or at the sender");
      await once(server.resume(), "end");
      assert.ok(pair.received().equals(sent));
    });

    test("keeps the order of its output when the kernel takes a part, and counts it", async () => {
      using pair = await connected(isSecure);
      const { client, server } = pair;
      const traffic = trafficOf(server);
      const sent = numbered(16 << 20);
      const reused = Buffer.alloc(250_000);
      let [at, takenCount] = [0, 0];
      // The client does not read yet. Bytes that count as taken may be overwritten at once.
      for (let isTaken = true; isTaken;) {
        at += sent.copy(reused, 0, at);
        isTaken = writeAtOnce(server, reused, () => takenCount++);
      }
      assert.equal(writeAtOnce(server, sent.subarray(at), () => takenCount++), false);
      const read = readAll(client);
      await until(() => takenCount === 2);
      assert.ok(traffic.bytesWritten >= sent.length);
      server.end();
      assert.ok((await read).equals(sent));
    });

    test("writes a little without the stream on Bun, and counts it", async () => {
      using pair = await connected(isSecure);
      const traffic = trafficOf(pair.server);
      const bytesBefore = traffic.bytesWritten;
      assert.equal(writeAtOnce(pair.server, Buffer.from("hello")), runtimeName === "bun");
      assert.equal(String((await once(pair.client, "data"))[0]), "hello");
      assert.equal(traffic.bytesWritten - bytesBefore, 5);
    });

    test("reports a write after its own end as failed", async () => {
      using pair = await connected(isSecure);
      pair.server.end();
      const failure = Promise.withResolvers<unknown>();
      assert.equal(writeAtOnce(pair.server, Buffer.from("late"), failure.resolve), false);
      assert.ok(await failure.promise instanceof Error);
    });

    test("closes when it writes to a peer that has gone", async () => {
      using pair = await connected(isSecure);
      pair.client.destroy();
      await until(() => {
        writeAtOnce(pair.server, Buffer.from("anyone there?"));
        return pair.server.destroyed;
      });
    });
  });
}

test("a socket still answers a peer that has ended its side", async () => {
  using pair = await connected(false);
  pair.client.end("question");
  await once(pair.server, "end");
  writeAtOnce(pair.server, Buffer.from("answer"));
  pair.server.end();
  assert.equal(String(await readAll(pair.client)), "answer");
});
