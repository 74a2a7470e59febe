// SPDX-License-Identifier: Apache-2.0
import { freemem, totalmem } from "node:os";
import { dirname, join } from "node:path";
import { readSystemFile } from "../os/system_file.ts";

export interface Memory {
  readonly totalBytes: number;
  /** Includes the page cache, which the kernel gives up when needed. */
  readonly freeBytes: number;
}

/** Versions 2 and 1 of Linux control groups. */
const HIERARCHIES = [
  {
    entry: /^0::(\/.*)$/m,
    mount: "/sys/fs/cgroup",
    limits: ["memory.max", "memory.high"],
    used: /^anon (\d+)$/m,
  },
  {
    entry: /^\d+:(?:\w+,)*memory(?:,\w+)*:(\/.*)$/m,
    mount: "/sys/fs/cgroup/memory",
    limits: ["memory.limit_in_bytes"],
    used: /^total_rss (\d+)$/m,
  },
];

/** In version 1, the lowest limit of all parents, also of those outside a container. */
const INHERITED_LIMIT = /^hierarchical_memory_limit (\d+)$/m;

/** The machine's memory, or less if a container or a systemd unit limits this process. */
export function usableMemory(read = readSystemFile): Memory {
  let [totalBytes, freeBytes] = [totalmem(), freemem()];
  const groups = read("/proc/self/cgroup") ?? "";
  for (const { entry, mount, limits, used } of HIERARCHIES) {
    for (const group of withAncestors(entry.exec(groups)?.[1] ?? "/")) {
      const stat = read(join(mount, group, "memory.stat")) ?? "";
      const texts = [
        ...limits.map((name) => read(join(mount, group, name))),
        INHERITED_LIMIT.exec(stat)?.[1],
      ];
      // A missing file and "max" both give NaN.
      const limitBytes = Math.min(...texts.map((text) => parseInt(text ?? "")).filter(Number.isFinite));
      if (!(limitBytes < totalBytes)) continue;
      const usedBytes = Number(used.exec(stat)?.[1] ?? 0);
      totalBytes = limitBytes;
      freeBytes = Math.min(freeBytes, Math.max(0, limitBytes - usedBytes));
    }
  }
  return { totalBytes, freeBytes };
}

/** A parent's limit applies too, and a container sees its own group as the root. */
function withAncestors(group: string): string[] {
  return dirname(group) === group ? [group] : [group, ...withAncestors(dirname(group))];
}
