// SPDX-License-Identifier: Apache-2.0
/** MQTT's state outlasts the log files that hold its snapshot. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { KEPT } from "./client.ts";
import { mqttTest, World } from "./world.ts";

async function leaveState(world: World): Promise<void> {
  const before = await world.connect("device", KEPT);
  await before.subscribe("cmd");
  await before.publish("state", "retained", { retain: true });
}

async function assertState(world: World): Promise<void> {
  const device = await world.connect("device", KEPT);
  await device.subscribe("state");
  await device.publish("cmd", "still subscribed");
  assert.deepEqual(await device.received(2), ["retained", "still subscribed"]);
}

for (
  const [how, pairs] of [["while MQTT is off", ["mqttPort=-1"]], ["while sends are refused", []]] as const
) {
  mqttTest(
    `sessions and retained messages outlast their log files ${how}`,
    ["cleanResourceInterval=250"],
    async (world) => {
      await leaveState(world);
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
      await assertState(world);
    },
  );
}

const FILE_BYTES = 65_536;
const SMALL_FILES = ["cleanResourceInterval=250", `mappedFileSizeCommitLog=${FILE_BYTES}`];

/** Ends early if the process dies. */
async function deleteFirstFile(world: World): Promise<void> {
  world.files.space = () => ({ totalBytes: 100, freeBytes: 12, usableBytes: 12 });
  while (!world.files.isDead && world.operations.store.minPhysicalOffset === 0) await world.pass(250);
  await world.pass(500);
}

for (const [how, pairs] of [["off", ["mqttPort=-1"]], ["on", []]] as const) {
  for (const end of ["kill", "power cut"]) {
    test(
      `with MQTT ${how}, a ${end} at any step of the carrying loses no state`,
      { timeout: 600_000 },
      async () => {
        let step = 0;
        for (let hasDied = true; hasDied; step++) {
          const world = new World(SMALL_FILES);
          await world.start();
          await using _stopping = { [Symbol.asyncDispose]: () => world.stop() };
          await leaveState(world);
          world.pairs = [...SMALL_FILES, ...pairs];
          await world.restart("stop");
          for (let count = 0; count < 2; count++) {
            await world.send({ topic: "filler", body: "x".repeat(FILE_BYTES / 2) });
          }
          await world.operations.store.flush();
          world.files.dieAt(world.files.changeCount + step);
          await deleteFirstFile(world);
          hasDied = world.files.isDead;
          world.pairs = SMALL_FILES;
          await world.restart(end === "kill" ? end : step);
          await assertState(world);
        }
        assert.ok(step > 5);
      },
    );
  }
}
