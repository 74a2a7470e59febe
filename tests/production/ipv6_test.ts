// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { onProduction } from "../harness/production.ts";

onProduction({ host: "::1" }, (test) => {
  test("a cluster on IPv6 carries a message through every master and protocol", async ({ admin }) => {
    const { out } = await admin.rmq.run(["doctor", "--probe"]);
    assert.equal(out.match(/^ok +probe broker-[ab] /gm)?.length, 8, out);
  });
});
