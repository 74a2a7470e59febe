// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteGate } from "../../../../src/base/loop/byte_gate.ts";
import {
  type BufferDirection,
  BufferUsage,
  ClientBuffers,
} from "../../../../src/base/memory/client_buffers.ts";
import { ConnectionPool } from "../../../../src/base/os/descriptors.ts";
import { EarlyCollector } from "../../../../src/base/memory/garbage.ts";
import { memoryBudget } from "../../../../src/base/memory/memory_budget.ts";
import { turns, until } from "../../../harness/until.ts";

const MIB = 1 << 20;
/** Leaves 48 MiB for incomplete requests and unread responses. */
const BUDGET = memoryBudget(512 * MIB);

function holding(buffers: ClientBuffers, use: BufferDirection, bytes: number): BufferUsage {
  const socket = { destroyed: false, destroy: () => void (socket.destroyed = true) };
  const one = new BufferUsage(use, socket, undefined, buffers);
  one.set(bytes);
  return one;
}

const closed = (holdings: BufferUsage[]) => holdings.map(({ socket }) => Number(socket.destroyed)).join("");

test("full buffers close the connections that have held memory longest, and only as many as needed", async () => {
  const buffers = new ClientBuffers(BUDGET);
  const small = holding(buffers, "requests", 100);
  const working = holding(buffers, "responses", 16 * MIB);
  const all = [
    small,
    working,
    holding(buffers, "requests", 16 * MIB),
    holding(buffers, "responses", 16 * MIB),
  ];
  assert.deepEqual([buffers.isShort, buffers.isFull], [true, false]);
  working.set(0);
  working.set(16 * MIB);
  all.push(holding(buffers, "requests", MIB));
  await until(() => !buffers.isFull);
  assert.equal(closed(all), "00100");
  all[2].set(16 * MIB);
  assert.deepEqual([buffers.heldBytes, buffers.closedCount], [{ requests: MIB, responses: 32 * MIB }, 1]);
});

test("responses that leave at the end of their turn close nothing, but a large excess does not wait", async () => {
  const buffers = new ClientBuffers(BUDGET);
  const all = [holding(buffers, "requests", 30 * MIB), holding(buffers, "responses", 30 * MIB)];
  all[1].set(0);
  await turns(2);
  assert.equal(closed(all), "00");
  all[1].set(45 * MIB);
  assert.equal(closed(all), "10");
});

test("work waits at a closed gate, and passes in order as far as there is room", async () => {
  const gate = new ByteGate(10);
  const passed: number[] = [];
  gate.enter(10);
  for (const one of [1, 2, 3]) gate.whenOpen(() => (gate.enter(5), passed.push(one)));
  gate.leave(10);
  await until(() => passed.length > 0);
  assert.deepEqual(passed, [1, 2]);
  gate.leave(5);
  await until(() => passed.length === 3);
});

test("garbage is collected near the budget, but not again and again for memory that is in use", () => {
  let [residentMib, liveMib, count] = [200, 100, 0];
  const garbage = new EarlyCollector(
    BUDGET,
    () => residentMib * MIB,
    () => [residentMib, count] = [liveMib, count + 1],
  );
  const countAt = (mib: number) => {
    residentMib = mib;
    garbage.onTraffic(100 * MIB);
    return count;
  };
  assert.deepEqual([countAt(250), countAt(260)], [0, 1]);
  liveMib = 400;
  assert.deepEqual([countAt(400), countAt(420), countAt(450)], [2, 2, 3]);
});

test("memory limits connections too", () => {
  const pool = new ConnectionPool();
  pool.resize(memoryBudget(MIB));
  assert.equal(pool.maxCountFor(0.5), 32);
});
