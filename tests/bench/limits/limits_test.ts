// SPDX-License-Identifier: Apache-2.0
/** All loads of `bench limits` against one broker. Its times are not asserted. */
import assert from "node:assert/strict";
import process from "node:process";
import { notBun, notLinux, testUnless } from "../../harness/skips.ts";
import { eventually } from "../../harness/until.ts";
import { LOADS } from "./loads.ts";
import { MIB, Target } from "./target.ts";

const BUDGET_BYTES = 512 * MIB;

testUnless(notLinux, notBun)(
  "a broker with 512 MiB stays within them under all loads together, and serves every port afterwards",
  { timeout: 600_000 },
  async () => {
    const target = await Target.start([process.execPath], BUDGET_BYTES);
    try {
      await target.requireService();
      // One load may starve another, or have its connections closed.
      await Promise.allSettled(LOADS.map((load) => load.run(target)));
      assert.ok(target.child.isRunning, target.child.tail());
      await eventually(() => target.requireService().then(() => true, () => false));
      assert.ok(target.peakBytes > BUDGET_BYTES / 2, "the loads have reached the broker");
      assert.ok(target.peakBytes <= BUDGET_BYTES, `the peak was ${target.peakBytes / MIB} MiB`);
    } finally {
      await target.stop();
    }
  },
);

testUnless(notLinux, notBun)(
  "with ulimit -n 1024, 2,000 idle connections keep out neither new clients nor the store",
  { timeout: 600_000 },
  async () => {
    const limited = ["sh", "-c", 'ulimit -n 1024 && exec "$0" "$@"', process.execPath];
    const target = await Target.start(limited, BUDGET_BYTES);
    try {
      await LOADS.find(({ name }) => name === "idle")!.run(target);
      await target.requireService();
      assert.doesNotMatch(target.child.tail(), /EMFILE/);
    } finally {
      await target.stop();
    }
  },
);
