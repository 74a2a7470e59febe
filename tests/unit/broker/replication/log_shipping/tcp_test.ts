// SPDX-License-Identifier: Apache-2.0
/** The addresses and the pipe of the plain transport. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { EventEmitter } from "node:events";
import { test } from "node:test";
import { splitAddress, TcpPipe } from "../../../../../src/broker/replication/log_shipping/tcp.ts";

test("an address is a host and a port, with an IPv6 host in brackets", () => {
  assert.deepEqual(["mq1:10912", "[fd00::1]:1"].map(splitAddress), [{ host: "mq1", port: 10912 }, {
    host: "fd00::1",
    port: 1,
  }]);
  for (const wrong of ["mq1", "mq1:", "mq1:1x", "mq1:123456", "fd00::1:1", ":1"]) {
    assert.throws(() => splitAddress(wrong), /is not a host:port/, wrong);
  }
});

function newPipe(remoteAddress?: string, first?: Buffer) {
  const events: string[] = [];
  const socket = Object.assign(new EventEmitter(), {
    remoteAddress,
    remotePort: remoteAddress && 5,
    setNoDelay: (isOn: boolean) => assert.ok(isOn),
    write: ([fails]: Buffer, done: (error?: Error) => void) => done(fails ? new Error("EPIPE") : undefined),
    pause: () => events.push("pause"),
    resume: () => events.push("resume"),
    destroy: () => socket.emit("close"),
  });
  const pipe = new TcpPipe(socket as never, first);
  pipe.listen({ onData: (bytes) => events.push(`${bytes}`), onClose: (reason) => events.push(reason) });
  return { pipe, socket, events };
}

test("a pipe names its peer as that peer would name itself", () => {
  const remotes = ["10.0.0.1", "::ffff:10.0.0.1", "::ffff:a:1", "fd00::1", undefined].map((address) =>
    newPipe(address).pipe.remote
  );
  assert.deepEqual(remotes, ["10.0.0.1:5", "10.0.0.1:5", "[::ffff:a:1]:5", "[fd00::1]:5", "0.0.0.0:0"]);
});

test("a pipe begins with the bytes that were read before it, confirms only what is sent, and says why it has closed", () => {
  const { pipe, socket, events } = newPipe("10.0.0.1", Buffer.from("first"));
  socket.emit("data", new TextEncoder().encode("next"));
  for (const fails of [0, 1]) pipe.write(Buffer.of(fails), () => events.push("taken"));
  pipe.pause();
  pipe.resume();
  socket.emit("error", new Error("ECONNRESET"));
  socket.emit("close");
  assert.deepEqual(events, ["first", "next", "taken", "pause", "resume", "ECONNRESET"]);
  const own = newPipe("10.0.0.1", Buffer.alloc(0));
  own.pipe.close();
  assert.deepEqual(own.events, ["closed here"]);
});
