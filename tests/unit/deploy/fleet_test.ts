// SPDX-License-Identifier: Apache-2.0
/** How one command locks its hosts, and what it makes of those that don't answer. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fleetOf, withFleet } from "../../../src/cli/admin/cluster/fleet.ts";
import type { Fleet } from "../../../src/deploy/fleet.ts";
import { UnreachableError } from "../../../src/deploy/ssh.ts";
import { siteWith } from "./sites.ts";

const site = siteWith();

function contextWith(given: object = {}, stopRequested = new Promise(() => {})) {
  return { given, surroundings: { stopRequested } } as unknown as Parameters<typeof fleetOf>[0];
}

/** Takes the place of ssh. @param failures by host */
function scripted(fleet: Fleet, failures: Record<string, Error> = {}) {
  const calls: string[] = [];
  const losses = new Map<string, () => void>();
  const call = (verb: string, host: string) => {
    calls.push(`${verb} ${host}`);
    if (failures[host]) throw failures[host];
  };
  fleet.ssh.run = async (host) => (call("inspect", host), "");
  fleet.ssh.lock = async (host, _path, _owner, onLost) => {
    call("lock", host);
    losses.set(host, onLost);
    return async () => call("release", host);
  };
  return { calls, losses };
}

test("a step may take five minutes and clients get 35 s, unless the options say otherwise", () => {
  const timesOf = (given: object) => {
    const { waitMs, pauseMs, ssh } = fleetOf(contextWith(given));
    return [waitMs, ssh.timeoutMs, pauseMs];
  };
  assert.deepEqual(timesOf({}), [300_000, 300_000, 35_000]);
  assert.deepEqual(timesOf({ wait: "24h", pause: "0s" }), [86_400_000, 86_400_000, 0]);
  for (const pause of ["25h", "soon"]) assert.throws(() => timesOf({ pause }), /--pause takes a time/);
});

test("each host is locked once, before it is inspected, and is released also after a failure", async () => {
  let calls: string[] = [];
  const command = withFleet(contextWith(), async (fleet) => {
    calls = scripted(fleet).calls;
    await fleet.survey(site, ["a"]);
    await fleet.survey(site, ["a"]);
    throw new Error("a step has failed");
  });
  await assert.rejects(command, /a step has failed/);
  assert.deepEqual(calls, ["lock a", "inspect a", "inspect a", "release a"]);
});

test("a dry run takes no lock", async () => {
  const fleet = fleetOf(contextWith({ "dry-run": true }));
  const { calls } = scripted(fleet);
  await fleet.survey(site);
  assert.deepEqual(calls, ["inspect a", "inspect b", "inspect c"]);
});

test("a host that is down is tried once, and is named only in the surveys that ask for it", async () => {
  const fleet = fleetOf(contextWith());
  const { calls } = scripted(fleet, { b: new UnreachableError("b: no route") });
  for (const _ of [1, 2]) {
    const { states, unreachable } = await fleet.survey(site);
    assert.deepEqual([[...states.keys()], [...unreachable]], [["a", "c"], [["b", "b: no route"]]]);
  }
  assert.deepEqual(calls.filter((call) => call.endsWith(" b")), ["lock b"]);
  assert.equal((await fleet.survey(site, ["a"])).unreachable.size, 0);
});

test("a host that another command has locked does not pass for one that is down", async () => {
  const fleet = fleetOf(contextWith());
  scripted(fleet, { b: new Error("b: another command is changing this cluster") });
  await assert.rejects(fleet.survey(site), /another command/);
});

test("a lost lock stops the command, as Ctrl-C does", async () => {
  const fleet = fleetOf(contextWith());
  const { losses } = scripted(fleet);
  await fleet.survey(site);
  assert.ok(!fleet.stop.aborted);
  losses.get("c")!();
  assert.throws(() => fleet.stop.throwIfAborted(), /the connection to c was lost/);

  const interrupted = fleetOf(contextWith({}, Promise.resolve()));
  await Promise.resolve();
  assert.throws(() => interrupted.ssh.stop.throwIfAborted(), /interrupted/);
});
