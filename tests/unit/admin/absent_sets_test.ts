// SPDX-License-Identifier: Apache-2.0
/** Classic sets that have left the routes. `tests/system/production` has every command with a controlled set stopped. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { ROOT, WITH_USERS } from "../console/scene.ts";
import { eventually } from "../../harness/until.ts";
import { doctor, visitConsole } from "../../system/health/catalogue.ts";
import { Site } from "../../system/health/site.ts";

const SLOW = { timeout: 240_000 };

const run = (site: Site, line: string) => site.rmq.run([...line.split(" "), ...site.arguments]);
const ok = (site: Site, line: string) => site.rmq.ok(...line.split(" "), ...site.arguments);

test(
  "doctor finds the changes that a master has missed, until they are repeated",
  SLOW,
  () =>
    Site.with(async (site) => {
      const secretFile = join(site.directory, "secret");
      writeFileSync(secretFile, ROOT.secretKey);
      site.arguments = ["--access-key", ROOT.accessKey, "--secret-key-file", secretFile];
      await site.broker("broker-a", ...WITH_USERS);
      const broker = await site.broker("broker-b", ...WITH_USERS);
      for (const user of ["fired", "shop"]) await ok(site, `user create ${user}`);
      for (const line of ["acl allow shop --send orders", "topic create orders", "group create billing"]) {
        await ok(site, line);
      }
      const differences = async () => {
        const found = (await doctor(site)).checks.filter(({ code }) => code.endsWith("Differ"));
        return Object.fromEntries(found.map(({ code, finding }) => [code, finding.replace(/^.*?: /, "")]));
      };
      assert.deepEqual(await differences(), {});

      await broker.stop();
      const changes = [
        "user delete fired --yes",
        `user update shop --password-file ${secretFile}`,
        "acl delete shop --yes",
        "quota set --user shop --connections 5",
        "topic update orders --type FIFO",
        "group update billing --dlq-retention 9d",
      ];
      for (const line of changes) {
        const { status, out, err } = await run(site, line);
        assert.equal(status, 1, line);
        assert.match(out, /broker-a/, line);
        assert.match(
          err,
          /^rmq .*: broker-b .*misses this change; repeat the command when it is back.*\n$/,
          line,
        );
      }

      await broker.start();
      const { groupDefinitionsDiffer, ...others } = await differences();
      assert.match(groupDefinitionsDiffer, /^dlq\.reserve\.time \w+ \(broker-a\), unset \(broker-b\)$/);
      assert.match(
        others.usersDiffer,
        /^fired: missing \(broker-a\), Normal enabled \(broker-b\); shop: .*password 2/,
      );
      assert.deepEqual(others, {
        usersDiffer: others.usersDiffer,
        rulesDiffer: "shop on Topic:orders: missing (broker-a), Allow Pub (broker-b)",
        quotasDiffer: "connections of user shop: 5 (broker-a), missing (broker-b)",
        topicsDiffer: "orders: message.type=FIFO (broker-a), message.type=NORMAL (broker-b)",
      });
      for (const line of changes) await ok(site, line);
      assert.deepEqual(await differences(), {});
    }),
);

test(
  "a retired set fails changes until it is forgotten, even if only one name server knew it",
  SLOW,
  () =>
    Site.with(async (site) => {
      await site.nameServer();
      const { address } = await site.nameServer();
      await site.broker("broker-a");
      const broker = await site.broker("broker-b", `namesrvAddr=${address}`);
      assert.match((await run(site, "broker forget broker-a --yes")).err, /broker-a is running/);
      await broker.stop();

      const { status, err } = await run(site, "topic create orders");
      assert.equal(status, 1);
      assert.match(
        err,
        /repeat the command with --broker broker-b when it is back.*`rmq broker forget broker-b`/,
      );
      await ok(site, "topic create payments --broker broker-a");

      await ok(site, "broker forget broker-b --yes");
      await ok(site, "topic create bills");
    }),
);

test(
  "nothing is said to be missing while only a slave of a set answers",
  SLOW,
  () =>
    Site.with(async (site) => {
      const { master } = await site.pair("ASYNC_MASTER");
      await site.broker("broker-b");
      await site.topic("orders");
      assert.match((await run(site, "message find order-7")).err, /never stored/);
      await master.stop();
      await eventually(async () => (await site.rmq.json("cluster", "list")).masterless.length === 1);

      for (const line of ["message find order-7", "dlq show billing", "topic show bills"]) {
        const { status, err } = await run(site, line);
        assert.equal(status, 1);
        assert.match(err, /broker-a could not be asked, so it is unknown whether/, line);
      }
      const visitor = await visitConsole(site);
      for (const path of ["/find?q=order-7", "/dead-letters"]) {
        const { text } = await visitor.sees(path, /broker-a could not be asked/);
        assert.doesNotMatch(text, /None found|No group has/);
      }
    }),
);
