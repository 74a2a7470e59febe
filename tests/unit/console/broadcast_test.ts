// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { SimpleConsumer } from "../../../src/client/mod.ts";
import { Rmq } from "../cli/admin/rmq.ts";
import { eventually } from "../../harness/until.ts";
import { withScene } from "./scene.ts";

test(
  "one stuck member of a broadcasting group shows, until it has left",
  { timeout: 300_000 },
  () =>
    withScene(async ({ set, topic, visitor, producer }) => {
      const nameServers = set.nameServer.address;
      await topic("prices");
      await visitor.confirm(
        "/new/group",
        await visitor.post("/new/group", { name: "caches", delivery: "broadcast" }),
      );
      const common = { nameServers, group: "caches", subscriptions: { prices: "*" }, maxUnacked: 1 };
      await using working = new SimpleConsumer({ ...common, clientId: "working" });
      await using stuck = new SimpleConsumer({ ...common, clientId: "stuck" });
      await Promise.all([working.start(), stuck.start()]);
      void working.run(() => {});
      for (const body of ["a", "b", "c"]) await producer.send({ topic: "prices", body });

      await visitor.sees("/groups/caches", /BROADCASTING.*stuck present 2 1 0 working present 0 0 0/);
      const findings = async () => (await new Rmq(nameServers).run(["doctor"])).out;
      await eventually(async () => /caches/.test(await findings()));
      assert.doesNotMatch(await findings(), /%MEMBER%/);
      await stuck.stop();
      await visitor.sees("/groups/caches", /finished all its messages.*stuck left, kept for/);
      await eventually(async () => !/caches/.test(await findings()));
    }, ["groupStallTime=1000"]),
);
