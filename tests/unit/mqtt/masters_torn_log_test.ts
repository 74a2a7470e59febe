// SPDX-License-Identifier: Apache-2.0
/** Two masters on in-memory disks, of which one copies from the other, and either loses the end of its log. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { COPIES_TOPIC } from "../../../src/mqtt/broker_view.ts";
import { originalOf } from "../../../src/mqtt/cluster/copies.ts";
import type { IncomingRequest } from "../../harness/memory_connection.ts";
import { bodyOf } from "../../harness/requests.ts";
import { SeededRandom } from "../../harness/seeded_random.ts";
import { eventually } from "../../harness/until.ts";
import { KEPT, numbered } from "./client.ts";
import { PATIENT } from "./served.ts";
import { World } from "./world.ts";

const FILE_BYTES = 128 << 10;

/** A master that finds the origin as its only peer. */
class Follower extends World {
  isCutOff = false;

  constructor(readonly origin: World) {
    super(["brokerName=follower"]);
  }

  override async start(): Promise<void> {
    await super.start();
    const { clusterName } = this.operations.settings();
    const origin = { cluster: clusterName, brokerName: "origin", brokerAddrs: new Map([[0, "origin:1"]]) };
    Object.assign(this.operations, {
      clusterInfo: async () => ({
        brokerAddrTable: new Map([["origin", origin]]),
        clusterAddrTable: new Map([[clusterName, ["origin"]]]),
      }),
    });
    Object.assign(this.operations.mqttMaster.client, {
      request: (_: string, request: IncomingRequest) =>
        this.isCutOff ? Promise.reject(new Error("cut off")) : this.origin.ask(request),
    });
  }
}

test("each message is copied once, wherever the follower's log is torn", PATIENT, async () => {
  const random = new SeededRandom(39);
  const origin = new World(["brokerName=origin", "mqttPort=-1"]);
  const follower = new Follower(origin);
  for (const world of [origin, follower]) await world.start();
  try {
    const device = await follower.connect("device", KEPT);
    await device.subscribe("t");
    await follower.restart("stop");
    const bodies: string[] = [];
    const copies = async () => (await follower.stored(COPIES_TOPIC)).map(originalOf).map(bodyOf);
    const catchUp = () =>
      eventually(async () => {
        await follower.pass(10);
        return (await copies()).includes(bodies.at(-1)!);
      });
    for (let round = 0; round < 12; round++) {
      const batch = numbered(20, `${round} `);
      for (const body of batch) await origin.send({ topic: "t", body });
      bodies.push(...batch);
      await catchUp();
      const keptCount = bodies.length - random.between(1, batch.length);
      const { physicalOffset } = (await follower.stored(COPIES_TOPIC))[keptCount];
      const path = `${follower.operations.settings().commitLogDirectory}/${"0".repeat(20)}`;
      follower.files.damage(path, physicalOffset, new Uint8Array(8));
      await follower.restart("kill");
      assert.equal((await copies()).length, keptCount);
    }
    await origin.send({ topic: "t", body: "end" });
    bodies.push("end");
    await catchUp();
    const back = await follower.connect("device", KEPT);
    assert.deepEqual(await back.received(bodies.length), bodies);
  } finally {
    for (const world of [follower, origin]) await world.stop();
  }
});

for (const [lostCount, size] of [[0, 10], [3, 10], [12, 20_000]]) {
  test(`an origin loses ${lostCount} messages and restarts twice while it is not read`, PATIENT, async () => {
    const origin = new World(["brokerName=origin", "mqttPort=-1", `mappedFileSizeCommitLog=${FILE_BYTES}`]);
    const follower = new Follower(origin);
    for (const world of [origin, follower]) await world.start();
    try {
      await (await follower.connect("device", KEPT)).subscribe("t");
      const bodies: string[] = [];
      const send = async (count: number, prefix: string) => {
        for (const body of numbered(count, prefix)) {
          await origin.send({ topic: "t", body: body.padEnd(size) });
          bodies.push(body);
        }
      };
      const copies = async () =>
        (await follower.stored(COPIES_TOPIC)).map((copy) => bodyOf(originalOf(copy)).trim());
      const catchUp = () =>
        eventually(async () => {
          await follower.pass(100);
          return (await copies()).includes(bodies.at(-1)!);
        });
      await send(20, "first ");
      await catchUp();
      follower.isCutOff = true;
      await follower.restart("kill");

      if (lostCount > 0) {
        const { physicalOffset } = (await origin.stored("t")).at(-lostCount)!;
        const at = physicalOffset % FILE_BYTES;
        const name = String(physicalOffset - at).padStart(20, "0");
        origin.files.damage(
          `${origin.operations.settings().commitLogDirectory}/${name}`,
          at,
          new Uint8Array(8),
        );
      }
      for (const prefix of ["second run ", "third run "]) {
        await origin.pass(10);
        await origin.restart("kill");
        await send(20, prefix);
      }
      assert.equal((await origin.stored("t")).length, bodies.length - lostCount);
      follower.isCutOff = false;
      await catchUp();
      assert.deepEqual(await copies(), bodies);
    } finally {
      for (const world of [follower, origin]) await world.stop();
    }
  });
}
