// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { beforeEach, describe, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { Dispatch } from "../../../src/remoting/dispatch.ts";
import { LATER, type Request } from "../../../src/remoting/request.ts";
import { SocketConnection } from "../../../src/remoting/socket_connection.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { SlowSocket } from "../../harness/slow_socket.ts";
import { until } from "../../harness/until.ts";
import { requestFrame } from "./raw_peer.ts";

const COUNT = 1000;

describe("a peer that sends a thousand requests without waiting for answers", () => {
  let served: string[];
  let waiting: Request[];
  let eager: SlowSocket;
  /** The last one that was made. */
  let connection: SocketConnection;

  /** Each of its requests takes a millisecond. */
  beforeEach(() => {
    served = [];
    waiting = [];
    eager = connected("eager");
    eager.emit("data", thousand(10));
  });

  const thousand = (code: number) => Buffer.concat(Array(COUNT).fill(requestFrame({ code, oneway: true })));

  function connected(name: string): SlowSocket {
    const clock = new ManualClock();
    // What a test leaves behind is still served during the next one.
    const ofThisTest = { served, waiting };
    const serve = (request: Request) => {
      ofThisTest.served.push(name);
      clock.advance(1);
      if (request.code === 10) return { code: 0 };
      ofThisTest.waiting.push(request);
      return LATER;
    };
    const socket = new SlowSocket(5000);
    const dispatch = new Dispatch(new Map([[10, serve], [11, serve]]));
    connection = new SocketConnection(socket.asSocket(), {
      dispatch,
      clock,
      limits: { inFlightRequests: 100 },
    });
    return socket;
  }

  test("is served in time slices that let other peers run", async () => {
    connected("other").emit("data", requestFrame({ code: 10 }));
    await until(() => served.length === COUNT + 1);
    assert.ok(served.indexOf("other") < 100, `${served.indexOf("other")} came first`);
    await nextTurn();
    assert.equal(eager.isPaused, false);
  });

  test("has the usual in-flight limit", async () => {
    connected("other").emit("data", thousand(11));
    await until(() => waiting.length === 100);
    for (const request of waiting.slice(0, 49)) request.respond({ code: 0 });
    await nextTurn();
    assert.equal(waiting.length, 100);
    waiting[49].respond({ code: 0 });
    await until(() => waiting.length === 150);
  });

  test("loses none of them by leaving", () => {
    eager.emit("close");
    assert.equal(served.length, COUNT);
  });

  test("loses none of them by an orderly stop", () => {
    connection.finish();
    assert.equal(served.length, COUNT);
    assert.ok(eager.hasEnded);
  });

  test("loses none of them by ending its side", async () => {
    eager.emit("end");
    await until(() => eager.hasEnded);
    assert.equal(served.length, COUNT);
  });
});

test("a Go client that is served in parts is answered when all is served", async () => {
  const clock = new ManualClock();
  const socket = new SlowSocket(5000);
  const answeredBytes: number[] = [];
  const serve = () => {
    answeredBytes.push(socket.takenBytes);
    clock.advance(1);
    return { code: 0 };
  };
  new SocketConnection(socket.asSocket(), { dispatch: new Dispatch(new Map([[10, serve]])), clock });
  socket.emit("data", Buffer.concat(Array(200).fill(requestFrame({ code: 10, language: "GO" }))));
  await until(() => answeredBytes.length === 200);
  await until(() => {
    clock.advance(1);
    return socket.takenBytes > 0;
  });
  assert.deepEqual(answeredBytes, Array(200).fill(0));
});

test("a connection that rests serves its chunk, and the next one only after the rest", async () => {
  const clock = new ManualClock();
  const socket = new SlowSocket(5000);
  let servedCount = 0;
  const serve = ({ connection }: Request) => {
    if (++servedCount === 1) connection.restSoon!();
    return { code: 0 };
  };
  new SocketConnection(socket.asSocket(), { dispatch: new Dispatch(new Map([[10, serve]])), clock });
  const three = () => Buffer.concat(Array(3).fill(requestFrame({ code: 10 })));
  for (const chunk of [three(), three()]) socket.emit("data", chunk);
  await nextTurn();
  assert.deepEqual([servedCount, socket.isPaused], [3, true]);
  clock.advance(10);
  await until(() => servedCount === 6 && !socket.isPaused);
});
