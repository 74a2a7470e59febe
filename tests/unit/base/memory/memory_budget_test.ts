// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { usableMemory } from "../../../../src/base/memory/memory.ts";
import { memoryBudget } from "../../../../src/base/memory/memory_budget.ts";
import { memoryBrokerConfig } from "../../../harness/memory_broker.ts";

const MIB = 1 << 20;

test("the budget is the memory that the process may use, and its shares leave half of 512 MiB", () => {
  assert.equal(memoryBudget().totalBytes, usableMemory().totalBytes);
  const { bytesFor } = memoryBudget(512 * MIB);
  const twice = bytesFor.jmsEachWay + bytesFor.heldRequests + bytesFor.forwardedSends;
  assert.ok(Object.values(bytesFor).reduce((sum, bytes) => sum + bytes, twice) <= 256 * MIB);
});

test("a key counts where it is lower than its share of the budget", () => {
  const { settings } = memoryBrokerConfig([`maxMemoryBytes=${512 * MIB}`, `mqttMaxRetainedBytes=${MIB}`]);
  assert.deepEqual([settings.amqpMaxBufferedBytes, settings.mqttMaxRetainedBytes], [24 * MIB, MIB]);
  assert.throws(() => memoryBrokerConfig(["maxMemoryBytes=512"]), /at least 134217728 bytes/);
});
