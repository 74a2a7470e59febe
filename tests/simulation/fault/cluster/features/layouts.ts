// SPDX-License-Identifier: Apache-2.0
/** The shape of the cluster. `Servers` asks for these by name. */
import type { Feature } from "../feature.ts";

export const LAYOUTS: Feature[] = [
  { name: "cluster init", chance: 0.6, includes: ["controlled sets", "access control", "catalog"] },
  { name: "two sets", chance: 0.55 },
  { name: "three sets", chance: 0.2, needs: ["two sets"] },
  { name: "controlled sets", chance: 0.2 },
  { name: "slaves", chance: 0.3, excludes: ["controlled sets"] },
  { name: "async flush", chance: 0.4, excludes: ["cluster init"], keys: ["flushDiskType=ASYNC_FLUSH"] },
  { name: "few pending messages", chance: 0.2, keys: ["maxPendingMessages=64"] },
];
