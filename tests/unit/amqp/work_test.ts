// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { PendingWork } from "../../../src/amqp/endpoint/pending_work.ts";

test("each wait covers all earlier work, and adds no listener to work that another wait covers", async () => {
  const work = new PendingWork();
  const { promise, reject } = Promise.withResolvers<void>();
  let listenerCount = 0;
  const then = promise.then.bind(promise);
  promise.then = (...listeners) => (listenerCount++, then(...listeners));
  work.track(promise);
  let endedCount = 0;
  for (let count = 0; count < 100; count++) work.track(work.settled().then(() => endedCount++));
  await setImmediate();
  assert.deepEqual([endedCount, work.isEmpty], [0, false]);
  assert.ok(listenerCount <= 2, `${listenerCount} listeners`);
  reject(new Error("failed"));
  await work.settled();
  assert.deepEqual([endedCount, work.isEmpty], [100, true]);
});
