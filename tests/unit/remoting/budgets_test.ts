// SPDX-License-Identifier: Apache-2.0
/** What a client without any right can make a server parse, buffer or keep open. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { EventEmitter } from "node:events";
import { test } from "node:test";
import { ConnectionPool } from "../../../src/base/os/descriptors.ts";
import { encodeHeartbeat } from "../../../src/protocol/bodies/heartbeat.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ByteWriter } from "../../../src/remoting/byte_writer.ts";
import { readFrame, writeResponse } from "../../../src/remoting/codec.ts";
import { type Command, SerializeType } from "../../../src/remoting/command.ts";
import { Dispatch } from "../../../src/remoting/dispatch.ts";
import { FrameBudget } from "../../../src/remoting/frame_budget.ts";
import { requireBoundedBody } from "../../../src/remoting/request_bounds.ts";
import { RemotingServer } from "../../../src/remoting/server.ts";
import { subscriptionOf } from "../../../src/requests/subscription.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { eventually, until } from "../../harness/until.ts";
import { RawPeer, requestFrame } from "./raw_peer.ts";

const MIB = 1 << 20;

function readHeader(text: string): Command {
  const frame = Buffer.concat([Buffer.alloc(8), Buffer.from(text)]);
  frame.writeInt32BE(frame.length - 8, 4);
  return readFrame(frame, 0, frame.length);
}

test("a header is bounded in size, depth and fields before it is parsed", () => {
  const names = Array.from({ length: 5000 }, (_, at) => `f${at}`);
  const cases: [string, RegExp][] = [
    [`{"remark":"${"x".repeat(MIB)}"}`, /more than 1048576 bytes/],
    [`{"remark":${"[".repeat(100_000)}`, /levels of nesting/],
    [`{"remark":'"',"x":${"[".repeat(100_000)}`, /levels of nesting/],
    [`{"extFields":{${names.map((name) => `"${name}":""`).join()}}}`, /more than 4096 values/],
    [`{"extFields":{${names.map((name) => `${name}:1`).join(" ")}}}`, /not readable as JSON/],
  ];
  for (const [text, problem] of cases) assert.throws(() => readHeader(text), problem);
  const properties = '\x01[,"\\'.repeat(6500);
  assert.equal(readHeader(JSON.stringify({ extFields: { properties } })).fields?.properties, properties);

  const writer = new ByteWriter();
  const fields = Object.fromEntries(names.map((name) => [name, "v"]));
  writeResponse(writer, { ...readHeader("{}"), serializeType: SerializeType.ROCKETMQ }, { code: 0, fields });
  const binary = Buffer.concat(writer.take()!.pieces);
  assert.throws(() => readFrame(binary, 0, binary.length), /more than 4096 values/);
});

test("the largest heartbeat of a real client is within the bounds of a body, and a flood of values is not", () => {
  const check = (body: Uint8Array) =>
    requireBoundedBody({ ...readHeader("{}"), code: RequestCode.HEART_BEAT, body });
  const consumers = Array.from({ length: 4096 }, (_, at) => {
    const groupName = `GID_billing_settlement_service_${at}`;
    const topics = [`billing_settlement_events_${at}`, `%RETRY%${groupName}`];
    return {
      groupName,
      consumeType: "CONSUME_PASSIVELY",
      messageModel: "CLUSTERING",
      consumeFromWhere: "CONSUME_FROM_LAST_OFFSET",
      unitMode: false,
      subscriptionDataSet: topics.map((topic) =>
        subscriptionOf(topic, "paid || refunded", 1_700_000_000_000)
      ),
    } as const;
  });
  check(
    encodeHeartbeat({
      clientId: "c",
      producerGroups: [],
      consumers,
      fingerprint: 0,
      withoutSubscriptions: false,
    }),
  );
  assert.throws(() => check(Buffer.alloc(5 * MIB, " ")), /more than 4194304 bytes/);
  assert.throws(() => check(Buffer.from(`[${"{},".repeat(200_000)}]`)), /more than 250000 values/);
});

test("incomplete frames share a budget, in which strangers can't starve admitted clients", () => {
  const clock = new ManualClock();
  const budget = new FrameBudget(clock);
  const open = (isStranger: boolean) => {
    const reader = {
      progress: 0,
      state: "waiting",
      onReserved: () => void Object.assign(reader, { state: "held" }),
      closeStalled() {
        reader.state = "closed";
        budget.release(reader);
      },
    };
    if (budget.reserve(reader, 16 * MIB, isStranger)) reader.state = "held";
    return reader;
  };
  const strangers = Array.from({ length: 6 }, () => open(true));
  const admitted = open(false);
  assert.equal(strangers.map(({ state }) => state).join(), "held,held,held,held,waiting,waiting");
  assert.equal(admitted.state, "held");
  for (let round = 0; round < 3; round++) {
    admitted.progress++;
    clock.advance(500);
  }
  assert.equal(strangers.map(({ state }) => state).join(), "closed,closed,closed,closed,held,held");
  // Without a waiter, a slow sender has all the time it needs.
  clock.advance(60_000);
  assert.deepEqual([admitted.state, strangers[5].state], ["held", "held"]);
});

test("large requests that wait for the budget are served whole, once stalled senders are closed", async () => {
  const clock = new ManualClock();
  const frames = new FrameBudget(clock);
  const stalled = { progress: 0, onReserved() {}, closeStalled: () => frames.release(stalled) };
  frames.reserve(stalled, 128 * MIB, false);
  const body = Buffer.alloc(3 * MIB, "0123456");
  const dispatch = new Dispatch(new Map([[10, (request) => ({ code: body.equals(request.body!) ? 0 : 1 })]]));
  const server = await RemotingServer.listen({ host: "127.0.0.1", port: 0, dispatch, frames });
  const peers = [await RawPeer.connect(server.port), await RawPeer.connect(server.port)];
  try {
    peers[0].write(Buffer.concat([requestFrame({ code: 10, body }), requestFrame({ code: 10, body })]));
    peers[1].send({ code: 10, body: Buffer.from("small") });
    await peers[1].answers(1);
    await until(() => clock.timerCount > 0);
    assert.equal(peers[0].received.length, 0);
    clock.advance(1500);
    await eventually(async () => peers[0].received.length === 2);
    assert.deepEqual(peers[0].received.map(({ code }) => code), [0, 0]);
  } finally {
    for (const peer of peers) peer.socket.destroy();
    await server.close();
  }
});

test("ports share one limit of connections, and a new one replaces a silent one of any port", () => {
  const pool = new ConnectionPool();
  const silent = { pending: 1, evict: () => silent.pending-- > 0 };
  pool.ports.add({ pending: 0, evict: () => false }).add(silent);
  const sockets = [0, 1].map(() => Object.assign(new EventEmitter(), { destroyed: false }));
  pool.hold(sockets[0]);
  assert.deepEqual([pool.makeRoom(2), silent.pending], [true, 0]);
  pool.hold(sockets[1]);
  assert.deepEqual([pool.makeRoom(2), pool.makeRoom(3)], [false, true]);
  sockets[0].emit("close");
  assert.ok(pool.makeRoom(2));
});
