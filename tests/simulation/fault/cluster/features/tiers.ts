// SPDX-License-Identifier: Apache-2.0
/** Tiered storage, which keeps messages for ever and can be away. */
import type { Feature } from "../feature.ts";
import { BUCKET } from "../runtime/network.ts";

export const tiers: Feature = {
  name: "tiers",
  chance: 0.2,
  keys: [`tieredStoreUrl=${BUCKET}`],
  act({ network, outages }, random) {
    network.isBucketAway = true;
    outages.lasts("object storage is away", random, () => network.isBucketAway = false);
  },
};
