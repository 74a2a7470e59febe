// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { minOffset } from "../../../src/requests/offsets.ts";
import { eventually } from "../../harness/until.ts";
import { EXPIRING } from "../broker/retention/steps.ts";
import { numbered, twoSites } from "./sites.ts";

test("a source that keeps messages until they are consumed waits for its mirror, until the cutover", async () => {
  await using sites = await twoSites({ eastPairs: [...EXPIRING, "keepUntilConsumed=true"] });
  const { east, west, mirrors } = sites;
  await east.send("orders", ["first"]);
  await mirrors.copy("orders");
  await east.commit("billing", "orders", 6);
  await east.send("orders", numbered("large", 5), { body: "x".repeat(400_000) });
  await eventually(async () => (await east.members[0].api.log()).minOffset > 1_600_000);
  const stop = mirrors.run("orders");
  await mirrors.caughtUp();
  assert.equal((await west.bodies("orders")).length, 6);
  await eventually(async () => await minOffset(east.master(), "orders", 0) === 5);
  assert.deepEqual((await east.rmq.json("topic", "show", "orders")).groups, ["billing"]);
  await stop();

  await mirrors.json("cutover", ["--yes"]);
  const refusal = await east.rmq.fails(
    "offset",
    "delete",
    "CID_RMQ_SYS_READER_MIRROR_west",
    "orders",
    "--yes",
  );
  assert.match(refusal, /has no offsets/);
});
