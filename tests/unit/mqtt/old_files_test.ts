// SPDX-License-Identifier: Apache-2.0
/** MQTT's state outlasts the log files that hold its snapshot. */
import assert from "node:assert/strict";
import { KEPT } from "./client.ts";
import { mqttTest } from "./world.ts";

for (
  const [how, pairs] of [["while MQTT is off", ["mqttPort=-1"]], ["while sends are refused", []]] as const
) {
  mqttTest(
    `sessions and retained messages outlast their log files ${how}`,
    ["cleanResourceInterval=250"],
    async (world) => {
      const before = await world.connect("device", KEPT);
      await before.subscribe("cmd");
      await before.publish("state", "retained", { retain: true });
      const usualPairs = world.pairs;
      for (const fileCount of [1, 2]) {
        world.pairs = [...usualPairs, "mqttPort=-1"];
        await world.restart("stop");
        for (let count = 0; count < 11; count++) {
          await world.send({
            topic: "filler",
            body: "x".repeat(100_000),
          });
        }
        world.files.space = () => ({ totalBytes: 100, freeBytes: 3, usableBytes: 3 });
        world.pairs = [...usualPairs, ...pairs];
        await world.restart("stop");
        while (world.operations.store.minPhysicalOffset < fileCount << 20) await world.pass(1000);
        await world.restart("kill");
      }
      world.pairs = usualPairs;
      await world.restart("stop");
      const device = await world.connect("device", KEPT);
      await device.subscribe("state");
      await device.publish("cmd", "still subscribed");
      assert.deepEqual(await device.received(2), ["retained", "still subscribed"]);
    },
  );
}
