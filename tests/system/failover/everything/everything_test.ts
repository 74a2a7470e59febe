// SPDX-License-Identifier: Apache-2.0
/**
 * The short form of `deno task test:failover everything` runs with RMQ_INTEROP=all, as in CI on Bun. RMQ_LONG=1 adds
 * campaigns against sets that are really unsafe.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { opensslMissing } from "../../../harness/certificates.ts";
import { SEED } from "../../../harness/seeded_random.ts";
import {
  installOrSkip,
  noReleasedExecutable,
  notAllInterop,
  notLongRun,
  testUnless,
} from "../../../harness/skips.ts";
import { Child } from "../../../harness/processes/child.ts";
import { Workspace } from "../../../harness/processes/servers.ts";
import { etcdMissing } from "../etcd.ts";
import { networkMissing } from "../network.ts";
import { check } from "./checker.ts";
import { DEFECTS, rulesBrokenBy } from "./defects.ts";
import { type Event, History } from "./history.ts";
import { installJavaClients } from "./java_clients.ts";
import { RUNTIME } from "../../../harness/runtime.ts";

const MAIN = fileURLToPath(new URL("main.ts", import.meta.url));
const SHORT = ["--minutes=0", `--seed=${SEED}`, "--past-timers=10000", "--pace-ms=200"];
const options = { timeout: 1_200_000 };

const missing = notAllInterop ?? etcdMissing ?? opensslMissing ?? networkMissing() ??
  await installOrSkip("the Java clients", installJavaClients);

async function campaign(expectedEnd: string, ...args: string[]): Promise<Event[]> {
  const workspace = await Workspace.create();
  try {
    const [program, ...first] = RUNTIME;
    const child = new Child(program, [...first, MAIN, ...SHORT, `--keep=${workspace.path}`, ...args], {
      name: "campaign",
    });
    assert.equal(await child.ended, expectedEnd, child.tail());
    return History.read(join(workspace.path, "history.jsonl"));
  } finally {
    await workspace.remove();
  }
}

const brokenRules = (events: Event[]) => new Set(check(events).map(({ rule }) => rule));

testUnless(missing)(
  "every promise holds through a kill and a full disk; planted defects show",
  options,
  async () => {
    const events = await campaign("exit code 0", "--only=kill -9 of the master|master's disk is 95");
    for (const [name, [rule, plant]] of Object.entries(DEFECTS)) {
      assert.ok(rulesBrokenBy(plant, events).includes(rule), `unnoticed: ${name}`);
    }
  },
);

testUnless(noReleasedExecutable, missing)("every promise holds through an upgrade", options, async () => {
  const events = await campaign("exit code 0", `--released=${process.env.RMQ_RELEASED}`, "--only=SIGTERM");
  const builds = events.filter((event) => event.type === "started").map(({ build }) => build);
  assert.deepEqual([builds[0], builds.at(-1)], ["released", "current"]);
});

testUnless(notLongRun, missing)("a set that acknowledges without its slaves is caught", options, async () => {
  const events = await campaign(
    "exit code 1",
    "--set=allAckInSyncStateSet=false",
    "--only=machine is cut off",
  );
  assert.ok(brokenRules(events).has("lost"));
});

testUnless(notLongRun, missing)("a set without an access lease is caught", options, async () => {
  const events = await campaign("exit code 1", "--set=accessLeaseTime=0", "--only=expired past it");
  assert.deepEqual(brokenRules(events), new Set(["revoked user served"]));
});
