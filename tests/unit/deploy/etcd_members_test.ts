// SPDX-License-Identifier: Apache-2.0
/** How a member of etcd that has lost its data comes back. */
import assert from "node:assert/strict";
import { parse } from "yaml";
import { describedIn } from "../../../src/deploy/deployment.ts";
import { rejoinEtcd, requireEtcdMember } from "../../../src/deploy/etcd_members.ts";
import type { HostFile } from "../../../src/deploy/generate.ts";
import type { Host } from "../../../src/deploy/host.ts";
import { serversOn } from "../../../src/deploy/servers.ts";
import { Gateway } from "../../../src/controller/etcd/gateway.ts";
import { onEmptyHosts, replace, type World } from "./world.ts";

/** Rejoins the member on c through that on a. @returns what c went through */
async function rejoin(world: World, { timeoutMs = 60_000, stop = new AbortController().signal } = {}) {
  const { site } = describedIn(world.folder.path);
  const steps: string[] = [];
  const install = async ([{ content, readers }]: HostFile[]) => {
    const { "initial-cluster": members, "initial-cluster-state": state = "new" } = parse(content);
    steps.push(
      `${state} ${members.replaceAll(/https:..|:9880/g, "")}${readers.length > 0 ? ", to restart" : ""}`,
    );
  };
  const host = {
    site,
    name: "c",
    ssh: { timeoutMs, stop },
    install,
    resetEtcd: async () => void steps.push("reset"),
    restart: async () => void steps.push("restart"),
  };
  const content = world.folder.read("hosts/c/config/etcd.yml");
  const readers = serversOn(site, "c").slice(0, 1);
  await rejoinEtcd(host as unknown as Host, {
    host: "c",
    place: "config",
    name: "etcd.yml",
    content,
    readers,
  }, "a");
  return steps;
}

const ALL = "etcd-1=a,etcd-2=b,etcd-3=c";
const JOINED = ["reset", `existing ${ALL}, to restart`, "restart", `new ${ALL}`];
const runEtcdOnA = (world: World) =>
  world.machine("a").running.set("etcd", { configuration: "", executable: "" });
const idsOf = (world: World) => world.etcdMembers.map(({ ID }) => ID);

onEmptyHosts(
  "a member that has run gets a new id, and so does one that replaces a departed host",
  async (world) => {
    runEtcdOnA(world);
    assert.deepEqual([await rejoin(world), idsOf(world)], [JOINED, ["a", "b", "new c"]]);
    world.etcdMembers[2] = { ID: "gone", name: "etcd-3", peerURLs: ["https://gone:9880"], clientURLs: [] };
    assert.deepEqual([await rejoin(world), idsOf(world)], [JOINED, ["a", "b", "new c"]]);
  },
);

onEmptyHosts("a member that has never run keeps its id, and a founder starts as one", async (world) => {
  runEtcdOnA(world);
  world.etcdMembers[2] = { ID: "c", peerURLs: ["https://c:9880"] };
  assert.deepEqual([await rejoin(world), idsOf(world)], [JOINED, ["a", "b", "c"]]);
  world.etcdMembers[2] = { ID: "c", name: "etcd-3", peerURLs: ["https://c:9880"] };
  assert.deepEqual([await rejoin(world), idsOf(world)], [["reset", "restart", `new ${ALL}`], [
    "a",
    "b",
    "c",
  ]]);
});

onEmptyHosts("a refusal is retried until the time is over or the command is stopped", async (world) => {
  await assert.rejects(
    rejoin(world, { timeoutMs: -1000 }),
    /etcd on a does not admit c: .*refuses connections/,
  );
  await assert.rejects(rejoin(world, { stop: AbortSignal.abort(new Error("stopped")) }), {
    message: "stopped",
  });
  let attemptCount = 0;
  // The peer serves from the end of the first attempt on.
  const undo = replace(Gateway, "close", () => (attemptCount++, runEtcdOnA(world)));
  assert.deepEqual([await rejoin(world).finally(undo), attemptCount], [JOINED, 2]);
});

onEmptyHosts("a member counts as sound only if it completes a read", async (world) => {
  const { site } = describedIn(world.folder.path);
  runEtcdOnA(world);
  await requireEtcdMember(site, "a");
  await assert.rejects(requireEtcdMember(site, "b"), /b:9879 refuses connections/);
});
