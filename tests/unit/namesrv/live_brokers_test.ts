// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { LiveBrokers } from "../../../src/namesrv/live_brokers.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { MemoryConnection } from "../../harness/memory_connection.ts";

const TIMEOUT_MS = 120_000;

function setUp() {
  const clock = new ManualClock();
  const gone: string[] = [];
  const live = new LiveBrokers(clock, ({ address, brokerName }) => gone.push(`${address} ${brokerName}`));
  function put(address: string, connection: MemoryConnection, brokerName = "a", timeoutMs = TIMEOUT_MS) {
    const broker = {
      cluster: "C",
      brokerName,
      address,
      dataVersion: undefined,
      haServerAddr: undefined,
      timeoutMs,
      connection,
    };
    live.put(broker);
  }
  return { clock, gone, live, put };
}

test("a broker expires after its heartbeat timeout and its connection is closed", () => {
  const { clock, gone, live, put } = setUp();
  const connection = new MemoryConnection();
  put("h:1", connection);
  clock.advance(TIMEOUT_MS);
  live.expire();
  assert.deepEqual(gone, []);
  clock.advance(1);
  live.expire();
  assert.deepEqual(gone, ["h:1 a"]);
  assert.equal(connection.closed, true);
  assert.equal(live.get("a", "h:1"), undefined);
});

test("each broker has its own timeout", () => {
  const { clock, gone, live, put } = setUp();
  put("h:1", new MemoryConnection());
  put("h:2", new MemoryConnection(), "b", 10_000);
  clock.advance(10_001);
  live.expire();
  assert.deepEqual(gone, ["h:2 b"]);
});

test("touch() records a heartbeat but does not add a broker", () => {
  const { clock, gone, live, put } = setUp();
  put("h:1", new MemoryConnection());
  clock.advance(TIMEOUT_MS);
  live.touch("a", "h:1");
  live.touch("a", "h:2");
  clock.advance(TIMEOUT_MS);
  live.expire();
  assert.deepEqual(gone, []);
  assert.equal(live.get("a", "h:2"), undefined);
});

test("a broker expires as soon as its connection closes", () => {
  const { gone, put } = setUp();
  const connection = new MemoryConnection();
  put("h:1", connection);
  put("h:1", connection);
  connection.close();
  assert.deepEqual(gone, ["h:1 a"]);
});

test("all brokers that share a connection go with it", () => {
  const { gone, put } = setUp();
  const connection = new MemoryConnection();
  put("h:1", connection);
  put("h:2", connection, "b");
  connection.close();
  assert.deepEqual(gone, ["h:1 a", "h:2 b"]);
});

test("closing a replaced connection has no effect", () => {
  const { gone, live, put } = setUp();
  const first = new MemoryConnection();
  put("h:1", first);
  put("h:1", new MemoryConnection());
  first.close();
  assert.deepEqual(gone, []);
  assert.ok(live.get("a", "h:1"));
});

test("a silent broker's connection stays open while another broker uses it", () => {
  const { clock, gone, live, put } = setUp();
  const connection = new MemoryConnection();
  put("h:1", connection, "a", 10_000);
  put("h:2", connection, "b");
  clock.advance(10_001);
  live.expire();
  assert.deepEqual(gone, ["h:1 a"]);
  assert.equal(connection.closed, false);
});

test("a broker added with a closed connection expires immediately", () => {
  const { gone, live, put } = setUp();
  const connection = new MemoryConnection();
  connection.close();
  put("h:1", connection);
  assert.deepEqual(gone, ["h:1 a"]);
  assert.equal(live.get("a", "h:1"), undefined);
});

test("a removed broker does not expire later", () => {
  const { clock, gone, live, put } = setUp();
  const connection = new MemoryConnection();
  put("h:1", connection, "a");
  put("h:1", connection, "b");
  live.remove("a", "h:1");
  assert.equal(live.get("a", "h:1"), undefined);
  assert.ok(live.get("b", "h:1"));
  live.remove("b", "h:1");
  live.remove("b", "h:1");
  connection.close();
  clock.advance(TIMEOUT_MS + 1);
  live.expire();
  assert.deepEqual(gone, []);
});

test("clear() does not report expiries", () => {
  const { gone, live, put } = setUp();
  const connection = new MemoryConnection();
  put("h:1", connection);
  live.clear();
  connection.close();
  assert.deepEqual(gone, []);
  assert.equal(live.get("a", "h:1"), undefined);
});
