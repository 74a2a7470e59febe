// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { bodiesOf, PopParts } from "./parts.ts";

for (const pair of ["brokerName=renamed", "brokerClusterName=renamed"]) {
  for (const [place, passedMs] of [["wheel", 1000], ["revive topic", 6000]] as const) {
    test(`after ${pair}, a checkpoint in the ${place} revives its unacknowledged message once`, async () => {
      let broker = await PopParts.open();
      const { files, clock } = broker.parts;
      broker.parts.createTopic("T");
      await broker.send("T", ["acknowledged", "open"]);
      const [first] = await broker.popWithCheckPoints({ header: { invisibleTime: "5000" } });
      await broker.ack(first);
      await broker.pass(passedMs);
      assert.deepEqual(await broker.popWithCheckPoints(), []);
      for (const expected of [["open"], []]) {
        await broker.close();
        broker = await PopParts.open({ files, clock, pairs: [pair] });
        await broker.pass(20_000);
        assert.deepEqual(bodiesOf(await broker.popWithCheckPoints()), expected);
      }
      await broker.close();
    });
  }
}
