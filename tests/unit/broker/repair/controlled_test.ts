// SPDX-License-Identifier: Apache-2.0
/** Damage in a set with automatic failover. */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { decodeBrokerHealth } from "../../../../src/protocol/bodies/broker_health.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { firstLogFile, rotText } from "../../../harness/bad_sector.ts";
import { PopRequests } from "../../../harness/pop_requests.ts";
import { eventually } from "../../../harness/until.ts";
import { TIMEOUT_MS as timeout, withSet } from "../replication/controlled/set_steps.ts";

test(
  "a member that is elected with a rotten log keeps acks, and delivers plain, delayed and timed messages",
  { timeout },
  withSet({ pairs: ["messageDelayLevel=4s"] }, async ({ members: [one, two], ...steps }) => {
    await steps.startAll();
    using cleanup = new DisposableStack();
    const [atOne, atTwo] = [one, two].map(({ member }) =>
      cleanup.adopt(new PopRequests(member.address, "broker-a"), (requests) => requests.close())
    );
    await atOne.send("T", ["leased", "acked"]);
    const [, acked] = await atOne.popAll("T", "G", 2, { invisibleTime: "600000" });
    await atOne.ack(acked, "G");
    await steps.send(one, "plain");
    await steps.send(one, "delayed", { properties: { DELAY: "1" } });
    await steps.send(one, "timed", { properties: { TIMER_DELAY_SEC: "4" } });
    const rottenBytes = await one.member.logEnd();
    await steps.send(one, "last", { topic: "U" });
    writeFileSync(firstLogFile(two.member.store), new Uint8Array(rottenBytes), { flag: "r+" });
    await steps.elect(2);
    await steps.settled(2, [1, 2]);

    const bodies = new Set<string>();
    await eventually(async () => {
      for (const { body } of (await atTwo.pop("T", "G")).messages) bodies.add(body);
      return bodies.size >= 3;
    });
    assert.deepEqual([...bodies].sort(), ["delayed", "plain", "timed"]);
    const health = decodeBrokerHealth(await two.member.api.body(RequestCode.GET_BROKER_HEALTH, {}));
    assert.deepEqual([health.damage, health.repairCount], [[], 1]);
  }),
);

test(
  "a member whose last record has rotted does not become master without it",
  { timeout },
  withSet({}, async ({ members: [one, two], ...steps }) => {
    await steps.startAll();
    for (const body of ["sound", "rotting"]) await steps.send(one, body);
    for (const member of [one, two]) member.cutController();
    await Promise.all([one, two].map(({ member }) => member.stop()));
    rotText(one.member.store, "rotting");
    for (const member of [one, two]) {
      member.heal();
      await member.start();
    }
    await steps.settled(2, [1, 2]);
    assert.deepEqual(await steps.bodiesAt(two), ["sound", "rotting"]);
  }),
);

test(
  "a member with unreadable tables starts with its master's",
  { timeout },
  withSet({}, async ({ members: [one, two], ...steps }) => {
    await steps.startAll();
    await steps.send(one, "kept");
    await two.member.stop();
    const paths = ["topics", "delayOffset"].map((name) => join(two.member.store, "config", `${name}.json`));
    for (const path of paths.flatMap((path) => [path, `${path}.bak`])) writeFileSync(path, "rot");
    await two.start();
    assert.match(readFileSync(paths[0], "utf8"), /"T"/);
    await steps.settled(1, [1, 2]);
  }),
);
