// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { withScene } from "./scene.ts";

test(
  "a quota is set and removed in the console",
  { timeout: 300_000 },
  () =>
    withScene(async ({ visitor }) => {
      await visitor.sees("/quotas", /No quotas yet/);
      const invalid = await visitor.post("/quotas/topic", { name: "orders", sendMessages: "0" });
      assert.match(invalid.text, /Messages sent per second: expected a whole number of at least 1/);
      await visitor.change("/quotas/topic", { name: "orders", sendBytes: "2M" });
      await visitor.change("/quotas/user", { name: "*", sessions: "3" });
      await visitor.sees(
        "/quotas",
        /\* \(default\) User Kept MQTT sessions 3 .* orders Topic Bytes sent per second 2(\.0)? MiB/,
      );
      await visitor.change("/quotas/topic", { name: "orders", sendBytes: "none" });
      assert.doesNotMatch((await visitor.get("/quotas")).text, /orders/);
    }),
);
