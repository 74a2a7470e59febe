// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { RUNTIME_HALF } from "./campaign.ts";
import { simulate } from "./cluster/child.ts";

test("MQTT sessions move through kills, partitions and elections", { timeout: 30 * 60_000 }, async () => {
  const features =
    "cluster init,two sets,mqtt,kept session,kept share,wills,moved sessions,kills,partitions,elections";
  const { isPassed, lines } = await simulate({ features, seed: 1 + 2 * RUNTIME_HALF, count: 2 });
  assert.ok(isPassed, lines.join("\n"));
});
