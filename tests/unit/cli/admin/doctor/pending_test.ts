// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { createTopic, grpcTest } from "../../../grpc/world.ts";
import { Rmq } from "../rmq.ts";

grpcTest(
  "rmq doctor names a group while it is held at the limit of unacknowledged messages",
  ["maxPendingMessages=32"],
  async ({ cluster, admin, client }) => {
    const findings = async () => {
      const { out } = await new Rmq(cluster.nameServer.address).run(["doctor", "--json"]);
      return JSON.parse(out).checks.filter(({ code }) => code === "groupAtPendingLimit");
    };
    await createTopic(admin, "t");
    for (let count = 0; count < 40; count++) await client.send("t", `${count}`);
    const held = await client.next("t", "stuck", { batchSize: 32 });
    await client.next("t", "small", { batchSize: 1 });
    const [{ finding, advice }, ...others] = await findings();
    assert.match(finding, /^group stuck is at the limit/);
    assert.match(advice, /`rmq group pending stuck`/);
    assert.deepEqual(others, []);
    await client.ack("stuck", held[0]);
    assert.deepEqual(await findings(), []);
  },
);
