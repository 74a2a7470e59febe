// SPDX-License-Identifier: Apache-2.0
/** What follows from a survey of the hosts alone: programs, absences, restores and upgrades. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { restoreTargets } from "../../../src/cli/admin/cluster/backup.ts";
import { COMMITMENTS } from "../../../src/deploy/commitments.ts";
import { type HostState, settingsIn, type Survey } from "../../../src/deploy/host_state.ts";
import { absenceWarnings } from "../../../src/deploy/plan_text.ts";
import type { Program } from "../../../src/deploy/programs.ts";
import { jsonSetting, requireEnoughHosts } from "../../../src/deploy/refusals.ts";
import { serversOf } from "../../../src/deploy/servers.ts";
import { upgradeSteps } from "../../../src/cli/admin/cluster/upgrade.ts";
import {
  chooseEtcd,
  chooseRmq,
  type LocalPrograms,
  localPrograms,
  requireNoDowngrade,
  versionWarnings,
} from "../../../src/deploy/versions.ts";
import { EMPTY_HOST, etcdOf, HOSTS, MIRROR, rmqOf, SECOND_SET, SET, siteWith } from "./sites.ts";

const withFiles = (...names: string[]) => ({
  files: { config: new Map(names.map((name) => [name, ""])), systemd: new Map() },
});
const DEPLOYED = withFiles(COMMITMENTS);
const BROKEN = { digest: "broken", build: undefined };
const NOTHING: LocalPrograms = { rmq: undefined, isRmqGiven: false, etcd: undefined };

function surveyOf(states: Record<string, Partial<HostState>>, ...down: string[]): Survey {
  return {
    states: new Map(Object.entries(states).map(([host, state]) => [host, { ...EMPTY_HOST, ...state }])),
    unreachable: new Map(down.map((host) => [host, `${host}: no route`])),
  };
}

const local = (name: Program["name"], digest: string): Program => ({
  name,
  digest,
  file: "here",
  path: "there",
});

test("a new host gets the latest rmq that runs in the cluster, from this machine if that has the same", () => {
  const survey = surveyOf({
    old: { ...DEPLOYED, rmq: rmqOf("0.2.0") },
    latest: { ...DEPLOYED, rmq: rmqOf("0.10.0") },
    broken: { ...DEPLOYED, rmq: BROKEN },
    stranger: { rmq: rmqOf("1.0.0") },
    empty: {},
  });
  const chosenWith = (programs: Partial<LocalPrograms>) => {
    const { host, file, version } = chooseRmq(survey, "empty", { ...NOTHING, ...programs }).program!;
    return [host, file, version];
  };
  for (const rmq of [undefined, local("rmq", "other")]) {
    assert.deepEqual(chosenWith({ rmq }), ["latest", "/usr/local/bin/rmq", "0.10.0"]);
  }
  for (
    const programs of [{ rmq: local("rmq", "0.10.0") }, { rmq: local("rmq", "other"), isRmqGiven: true }]
  ) {
    assert.deepEqual(chosenWith(programs), [undefined, "here", "0.10.0"]);
  }
  assert.deepEqual(chooseRmq(survey, "broken", NOTHING), {});
});

test("a new member gets the etcd of one that has data, and a member with data keeps its own", () => {
  const survey = surveyOf({
    stranger: { etcd: etcdOf("3.7.0"), hasEtcdData: true },
    a: { etcd: etcdOf("3.6.0") },
    b: { etcd: etcdOf("3.5.1"), hasEtcdData: true },
    c: { etcd: etcdOf("3.4.0"), hasEtcdData: true },
  });
  const { host, file, path } = chooseEtcd(survey, "a", HOSTS, NOTHING).program!;
  assert.deepEqual([host, file, path], ["b", "/usr/bin/etcd", "/usr/local/bin/etcd"]);
  assert.equal(
    chooseEtcd(survey, "a", HOSTS, { ...NOTHING, etcd: local("etcd", "3.5.1") }).program!.file,
    "here",
  );
  assert.deepEqual(chooseEtcd(survey, "c", HOSTS, NOTHING), {});
  assert.match(
    chooseEtcd(surveyOf({ a: { hasEtcdData: true } }), "a", HOSTS, NOTHING).problem!,
    /^etcd is missing\./,
  );
});

test("an executable that does not run is named and blocks no upgrade, and an unused etcd does not count", () => {
  const survey = surveyOf({
    a: { rmq: BROKEN, etcd: etcdOf("3.4.0") },
    b: { rmq: rmqOf("0.3.0"), etcd: etcdOf("3.5.0"), hasEtcdData: true },
    c: {},
  });
  assert.deepEqual(versionWarnings(survey).map((line) => line.split(". ")[0]), [
    "the hosts have different builds of rmq: an executable that does not run on a; 0.3.0 on b",
  ]);
  requireNoDowngrade(survey, rmqOf("0.3.0").build);
});

test("with failover, a command needs a majority of the name servers and two members of each set", () => {
  const hosts = [...HOSTS, "d", "e", "f"];
  const check = (changes: object, ...down: string[]) => {
    const states = Object.fromEntries(
      hosts.filter((host) => !down.includes(host)).map((host) => [host, DEPLOYED]),
    );
    const sets = [{ ...SET, hosts }, { ...SECOND_SET, hosts: ["d", "e", "f"] }];
    requireEnoughHosts(
      siteWith({ hosts, nameServers: hosts.slice(0, 4), sets, ...changes }),
      surveyOf(states, ...down),
    );
  };
  check({}, "a", "e");
  assert.throws(() => check({}, "a", "b"), /Without a and b the cluster can't serve/);
  assert.throws(
    () => check({}, "e", "f"),
    /Without e and f the cluster can't serve[^]*broker-b keeps what is on d/,
  );
  check({ layout: "2m-2s-sync" }, "a", "b", "e", "f");
  requireEnoughHosts(siteWith(), surveyOf({ a: DEPLOYED, b: {} }, "c"));
});

test("only a set with failover that restarts with two members is said to reject sends", () => {
  const warned = (changes: object, absent: string[], restarted: string) => {
    const site = siteWith({ sets: [SET, SECOND_SET], ...changes });
    return absenceWarnings(site, absent, serversOf(site).filter(({ name }) => name === restarted)).map((
      line,
    ) => line.split(" ")[0]);
  };
  assert.deepEqual([
    warned({}, ["a"], "broker-b"),
    warned({}, [], "broker-b"),
    warned({ layout: "2m-2s-sync" }, ["a"], "broker-b"),
  ], [["a", "broker-b"], [], ["a"]]);
});

test("any trace of a cluster, or a host that is down, stops a restore", () => {
  const site = siteWith({ sets: [SET, SECOND_SET], mirrors: [MIRROR] });
  const targets = (b: Partial<HostState>, isBegun = false) =>
    restoreTargets(site, surveyOf({ a: {}, b, c: {} }), isBegun).map(({ name }) => name);
  assert.deepEqual(targets({}), ["broker-a", "broker-b"]);
  for (const trace of [DEPLOYED, { hasEtcdData: true }, { withLog: ["broker-a"] }]) {
    assert.throws(() => targets(trace), /b has this cluster or its data/);
  }
  assert.deepEqual(targets({ withIdentity: ["broker-b"] }, true), ["broker-a"]);
  assert.throws(() => restoreTargets(site, surveyOf({ a: {}, b: {} }, "c"), true), /c: no route/);
});

test("an upgrade takes the hosts without masters first, and of a switched host only the marked servers", () => {
  const site = siteWith({ sets: [SET, { ...SECOND_SET, hosts: HOSTS }] });
  const running = ["namesrv", "broker-a"];
  const marked = withFiles("broker-a.needs-restart", "etcd.needs-restart");
  const survey = surveyOf({
    a: { ...marked, running },
    b: { running, rmq: rmqOf("0.4.0") },
    c: { ...marked, running, rmq: rmqOf("0.4.0") },
  });
  const steps = upgradeSteps(site, survey, serversOf(site), "0.4.0");
  assert.deepEqual(
    steps.map((
      { host, switches, servers, unmarked, failed },
    ) => [host, switches, ...[servers, unmarked, failed].map((some) => some.map(({ name }) => name).join())]),
    [
      ["c", false, "broker-a", "", ""],
      ["a", true, "namesrv,broker-a,broker-b", "namesrv,broker-b", "broker-b"],
    ],
  );
});

test("a damaged file on a host counts as one without settings", () => {
  assert.equal(settingsIn("a=1\nb=\\u12").size, 0);
  assert.deepEqual(['a={"b":"c"}', "a={", "a=null", undefined].map((text) => jsonSetting(text, "a")), [
    { b: "c" },
    undefined,
    undefined,
    undefined,
  ]);
});

test("under a runtime this machine has an rmq to copy only if the operator names one", () => {
  const surroundings = { program: import.meta.url } as never;
  const file = fileURLToPath(import.meta.url);
  const { rmq, isRmqGiven } = localPrograms(file, surroundings);
  assert.deepEqual([rmq?.file, rmq?.path, isRmqGiven], [file, "/usr/local/bin/rmq", true]);
  assert.deepEqual(localPrograms(undefined, surroundings), {
    rmq: undefined,
    isRmqGiven: false,
    etcd: undefined,
  });
});
