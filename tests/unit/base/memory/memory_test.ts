// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { totalmem } from "node:os";
import { test } from "node:test";
import { usableMemory } from "../../../../src/base/memory/memory.ts";

function memoryWith(groups: string, files: Record<string, string>) {
  return usableMemory((path) =>
    path === "/proc/self/cgroup" ? groups : files[path.replace("/sys/fs/cgroup/", "")]
  );
}

test("the lowest limit of a control group and its parents counts", () => {
  const files = {
    "a/b/memory.max": "max",
    "a/memory.max": "5000",
    "a/memory.stat": "anon 1000\nfile 3900",
    "memory.max": "9000",
  };
  assert.deepEqual(memoryWith("0::/a/b", files), { totalBytes: 5000, freeBytes: 4000 });
});

test("a container with version 1 groups has its limit at the root", () => {
  const files = { "memory/memory.limit_in_bytes": "5000", "memory/memory.stat": "total_rss 2000" };
  assert.deepEqual(memoryWith("4:memory:/docker/1f\n0::/", files), { totalBytes: 5000, freeBytes: 3000 });
});

test("without a limit the machine's memory counts", () => {
  assert.equal(
    memoryWith("", { "memory/memory.limit_in_bytes": "9223372036854771712" }).totalBytes,
    totalmem(),
  );
});

test("memory.high, and the limit of a parent that a container can't see, count too", () => {
  assert.equal(memoryWith("0::/", { "memory.max": "max", "memory.high": "5000" }).totalBytes, 5000);
  const files = {
    "memory/memory.limit_in_bytes": "9223372036854771712",
    "memory/memory.stat": "hierarchical_memory_limit 5000\ntotal_rss 2000",
  };
  assert.deepEqual(memoryWith("4:memory:/", files), { totalBytes: 5000, freeBytes: 3000 });
});
