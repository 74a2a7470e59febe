// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { Definitions, openTopic } from "../../../src/mirror/definitions.ts";
import { groupConfig } from "../../../src/protocol/bodies/subscription_group.ts";
import { topicConfig } from "../../../src/protocol/bodies/topic_config.ts";
import { groupConfigs, putGroup } from "../../../src/requests/groups.ts";
import { twoSites } from "./sites.ts";

test("a mirror that has not noticed a cutover does not close the target again", async () => {
  await using sites = await twoSites();
  const { west } = sites;
  const definitions = new Definitions("east", west.master(), (work) => work(), false);
  const update = (attributes: Record<string, string>) => {
    const config = topicConfig("orders", { attributes: new Map(Object.entries(attributes)) });
    const survey = { topics: new Map([["orders", config]]), groups: new Map() };
    return definitions.update(survey, [{ topic: "orders", targetQueueId: 0 }]);
  };
  await update({});
  await assert.rejects(west.send("orders", ["too early"]), /mirror\.closed/);
  await openTopic(west.master(), "orders");
  // The cutover has closed the source's topic, which changes its attributes.
  await update({ "mirror.closed": "true" });
  await west.send("orders", ["after"]);
  assert.deepEqual(await west.bodies("orders"), ["after"]);
});

test("the groups that a mirror has created follow the source's settings until the cutover", async () => {
  await using sites = await twoSites();
  const target = sites.west.master();
  await putGroup(target, { ...groupConfig("own"), attributes: new Map([["+mirror.follows", "north"]]) });
  const own = (await groupConfigs(target)).get("own");
  /** Each call is a new mirror, which knows nothing of the last. */
  const settingsAfter = async (consumeEnable: boolean, attributes: [string, string][], isCutOver = false) => {
    const configOf = (name: string) => ({
      ...groupConfig(name),
      consumeEnable,
      attributes: new Map(attributes),
    });
    const groups = new Map(["copied", "own"].map((name) => [name, configOf(name)]));
    await new Definitions("east", target, (work) => work(), isCutOver).update(
      { topics: new Map(), groups },
      [],
    );
    const found = await groupConfigs(target);
    assert.deepEqual(found.get("own"), own);
    return [found.get("copied")!.consumeEnable, found.get("copied")!.attributes.get("priority.factor")];
  };
  assert.deepEqual(await settingsAfter(false, [["priority.factor", "5"]]), [false, "5"]);
  assert.deepEqual(await settingsAfter(true, []), [true, undefined]);
  assert.deepEqual(await settingsAfter(false, [], true), [true, undefined]);
});
