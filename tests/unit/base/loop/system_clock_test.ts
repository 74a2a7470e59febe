// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";
import { systemClock } from "../../../../src/base/loop/system_clock.ts";
import { until } from "../../../harness/until.ts";

test("a deadline that has passed is due at once, without a warning of the runtime", async () => {
  const warnings: string[] = [];
  const onWarning = ({ name }: Error) => void warnings.push(name);
  process.on("warning", onWarning);
  let isDue = false;
  systemClock.after(-5000, () => isDue = true);
  await until(() => isDue).finally(() => process.off("warning", onWarning));
  assert.deepEqual(warnings, []);
});
