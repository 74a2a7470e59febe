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

test("a drain names a mirror that lags behind its source, and the mirror's state on its target", async () => {
  await using sites = await twoSites();
  const { east, west, mirrors } = sites;
  const linesOf = async (site: typeof east): Promise<string[]> => {
    const { rmq } = site;
    const set = site === east ? "east-a" : "west-a";
    const { remaining } = await rmq.json("broker", "drain", set, "--yes", "--wait");
    await rmq.ok("broker", "resume", set);
    return remaining.filter((line: string) => line.includes("mirror"));
  };
  await east.send("orders", ["first"]);
  await mirrors.copy("orders");
  await east.send("orders", ["second", "third"]);
  assert.match(
    (await linesOf(east)).join(),
    /^the mirror to west has not copied [23] messages of the topic orders$/,
  );
  assert.deepEqual(await linesOf(west), ["it has the position and the waiting messages of a mirror"]);
  const stop = mirrors.run("orders");
  await eventually(async () => (await linesOf(east)).length === 0);
  await stop();
  await mirrors.json("cutover", ["--yes"]);
  assert.deepEqual(await linesOf(west), []);
});
