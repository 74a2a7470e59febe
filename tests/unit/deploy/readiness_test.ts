// SPDX-License-Identifier: Apache-2.0
/** What a deployment takes for a cluster that does not serve yet, and whom it elects. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { asAdministrator } from "../../../src/deploy/administrator.ts";
import { type Scope, WHOLE_CLUSTER } from "../../../src/deploy/server_problems.ts";
import { describedIn } from "../../../src/deploy/deployment.ts";
import { RunningCluster } from "../../../src/deploy/readiness.ts";
import { titleOf } from "../../../src/deploy/servers.ts";
import { encodeReplicasInfo, type Replica } from "../../../src/protocol/bodies/replicas_info.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { json } from "./model_servers.ts";
import { scriptedCluster } from "./scripted_cluster.ts";
import { HOSTS, SET, siteWith } from "./sites.ts";
import { onDeployed, type World } from "./world.ts";

function withRunning<T>(
  world: World,
  use: (running: RunningCluster) => Promise<T>,
  scope: Partial<Scope> = {},
) {
  const { site } = describedIn(world.folder.path);
  return asAdministrator(
    site,
    (cluster) =>
      use(
        new RunningCluster(site, cluster, -1, new AbortController().signal, { ...WHOLE_CLUSTER, ...scope }),
      ),
  );
}

async function problems(world: World, scope?: Partial<Scope>): Promise<string[]> {
  return (await withRunning(world, (running) => running.problems(), scope))
    .map(({ server, reason, isSilent }) => `${titleOf(server)}: ${isSilent ? "silent" : reason}`);
}

const obstruct = ({ servers }: World, address: string, cause: string) =>
  servers.override(address, RequestCode.GET_BROKER_HEALTH, { body: { obstacle: { cause, text: cause } } });

onDeployed("causes come before effects, and a host that is left out does not count", async (world) => {
  assert.deepEqual(await problems(world), []);
  world.machine("c").isUp = false;
  assert.deepEqual(await problems(world), [
    "etcd on c: silent",
    "namesrv on c: silent",
    "broker-a on c: silent",
  ]);
  assert.deepEqual(await problems(world, { absent: ["c"] }), []);
  assert.deepEqual(await problems(world, { absent: HOSTS }), []);
  world.servers.override("b:9878", RequestCode.CONTROLLER_GET_METADATA_INFO, {
    fields: { isLeader: "false", problem: "no etcd" },
  });
  assert.deepEqual(await problems(world, { absent: ["c"] }), [
    "namesrv on b: its controller is not ready: no etcd",
  ]);
  for (const host of HOSTS) world.machine(host).running.delete("namesrv");
  assert.deepEqual((await problems(world)).slice(4), [
    "broker-a on c: silent",
    "broker-a on a: silent",
    "broker-a on b: silent",
  ]);
});

onDeployed("a member serves only if the controllers and its master have it in sync", async (world) => {
  const { servers } = world;
  servers.replicaChanges.set("b", { alive: false }).set("c", { brokerAddress: "c:10921" });
  assert.deepEqual(
    await problems(world),
    ["b", "c"].map((host) => `broker-a on ${host}: it sends no heartbeats`),
  );
  servers.replicaChanges.clear();
  servers.replicaChanges.set("a", { brokerAddress: "gone:10911" });
  assert.equal((await problems(world))[1], "broker-a on b: the set has no master on its hosts");
  await assert.rejects(
    withRunning(world, (running) => running.untilMaster(SET)),
    /broker-a has no master on its hosts/,
  );
  servers.replicaChanges.clear();
  for (
    const body of [{ master: true, haConnectionInfo: [{ inSync: true }, { inSync: false }] }, {
      master: false,
    }]
  ) {
    servers.override("a:10911", RequestCode.GET_BROKER_HA_STATUS, { body });
    assert.deepEqual(
      await problems(world),
      ["b", "c"].map((host) => `broker-a on ${host}: a slave of the set is not in sync`),
    );
  }
  assert.deepEqual(await problems(world, { absent: ["b", "c"] }), []);
  servers.sets.clear();
  assert.equal((await problems(world))[0], "broker-a on a: the controllers don't list it");
  await assert.rejects(
    withRunning(world, (running) => running.masterOf(SET)),
    /has not registered with the controllers/,
  );
});

onDeployed("a broker must be registered in its role with each name server that it knows", async (world) => {
  const register = (host: string, brokerAddrs: Record<number, string>) =>
    world.servers.override(`${host}:9876`, RequestCode.GET_BROKER_CLUSTER_INFO, {
      body: { brokerAddrTable: { "broker-a": { brokerName: "broker-a", brokerAddrs } } },
    });
  register("b", { 1: "a:10911", 2: "b:10911", 3: "c:10911" });
  assert.deepEqual(await problems(world), ["namesrv on b: broker-a on a has not registered"]);
  assert.deepEqual(await problems(world, { knows: (_, host) => host !== "b" }), []);
  for (const host of HOSTS) register(host, { 0: "a:10911", 2: "b:10911" });
  assert.deepEqual(await problems(world), [
    ...HOSTS.map((host) => `namesrv on ${host}: broker-a on c has not registered`),
    "broker-a on c: it has not registered",
  ]);
});

onDeployed("too few slaves and a lost lease hold up a change, and a full disk does not", async (world) => {
  const found = [];
  for (const cause of ["tooFewSlaves", "accessLease", "diskFull"]) {
    obstruct(world, "a:10911", cause);
    found.push(await problems(world, { absent: ["c"] }));
  }
  assert.deepEqual(found, [["broker-a on a: tooFewSlaves"], ["broker-a on a: accessLease"], []]);
});

onDeployed("a classic master may lack a slave whose host is down", async (world) => {
  obstruct(world, "a:10911", "tooFewSlaves");
  assert.deepEqual([await problems(world), await problems(world, { absent: ["b"] })], [[
    "broker-a on a: tooFewSlaves",
  ], []]);
  assert.deepEqual(await problems(world, { absent: ["a"] }), []);
  world.machine("b").running.delete("broker-a");
  await withRunning(world, async (running) => {
    await running.untilSlave(SET, ["a"]);
    await assert.rejects(running.untilSlave(SET, ["a", "b"]), /broker-a on b has not registered/);
  });
}, "--hosts a,b --layout 2m-2s-sync");

onDeployed(
  "a survivor is elected only if all with a log are heard, by epoch and then by length",
  async (world) => {
    const { servers } = world;
    const elect = (hosts: string[], ...logs: ([epoch: number, maxOffset: number] | undefined)[]) => {
      servers.sets.get("broker-a")!.master = undefined;
      for (const [at, log] of logs.entries()) {
        servers.replicaChanges.set(HOSTS[at], {
          inSync: false,
          log: log && { epoch: log[0], maxOffset: log[1] },
        });
      }
      return withRunning(world, (running) => running.electSurvivor(SET, hosts));
    };
    assert.equal(await elect(HOSTS, [1, 900], [2, 10], [2, 20]), "c");
    assert.equal(await elect(HOSTS, [2, 30], [2, 10], [1, 900]), "a");
    assert.equal(await elect(["a", "b"], [1, 5], undefined, [1, 9]), undefined);
    assert.equal(await elect([], [1, 5], [1, 5], [1, 5]), undefined);
    servers.replicaChanges.clear();
    assert.equal(await elect(["a", "b"], [1, 5], [1, 5]), undefined, "c is in sync");
  },
);

onDeployed(
  "a server that lacks the catalog holds up a change, unless it can't find the home yet",
  async (world) => {
    world.folder.edit("catalogSet", "broker-a");
    const state = (address: string, body: object) =>
      world.servers.override(address, RequestCode.GET_CATALOG_STATUS, {
        body: { home: "broker-a", ...body },
      });
    state("b:9876", { state: "waiting" });
    state("b:10911", { state: "current", problem: "no answer" });
    const ofBroker = "broker-a on b: it lacks the catalog: no answer";
    assert.deepEqual(await problems(world), ["namesrv on b: it lacks the catalog: copying", ofBroker]);
    assert.deepEqual(
      await problems(world, { knows: (member, host) => member.host !== "c" || host !== "b" }),
      [ofBroker],
    );
    world.machine("c").running.delete("etcd");
    assert.deepEqual(await problems(world), ["etcd on c: silent"]);
  },
);

onDeployed("a wait ends with the reason for which the command was stopped", async (world) => {
  const { site } = describedIn(world.folder.path);
  const running = new RunningCluster(
    site,
    undefined as never,
    60_000,
    AbortSignal.abort(new Error("stopped")),
  );
  await assert.rejects(running.untilWhole(), /stopped/);
  world.machine("c").running.delete("namesrv");
  world.failsToStart = () => true;
  const { err } = await world.run("deploy", ["--yes"], { stopRequested: Promise.resolve() });
  assert.match(err, /interrupted\. Repeat the command to go on\.\n$/);
});

/** @param members with the ids 1, 2 and so on, of which 1 is master */
function controlled(members: [host: string, Partial<Replica>][], changes = {}) {
  const requests: string[] = [];
  const replicas = members.map(([host, state], at) => (
    { brokerId: at + 1, brokerAddress: `${host}:10911`, alive: true, inSync: true, ...state }
  ));
  const info = { masterBrokerId: 1, masterEpoch: 1, syncStateSetEpoch: 1, replicas };
  const cluster = scriptedCluster({}, (address, { code, fields = {} }) => {
    switch (code) {
      case RequestCode.CONTROLLER_GET_METADATA_INFO:
        return { fields: { isLeader: "true", controllerLeaderAddress: address } };
      case RequestCode.CONTROLLER_GET_SYNC_STATE_DATA:
        return { body: encodeReplicasInfo(new Map(replicas.length > 0 ? [[SET.name, info]] : [])) };
      case RequestCode.CONTROLLER_ELECT_MASTER:
        requests.push(`elect ${fields.brokerId}${fields.unclean === "true" ? ", unclean" : ""}`);
        return { ...json({ syncStateSet: [], syncStateSetEpoch: 1 }), fields: { masterEpoch: "2" } };
      case RequestCode.CLEAN_BROKER_DATA:
        requests.push(`clean ${fields.brokerControllerIdsToClean}, living: ${fields.isCleanLivingBroker}`);
        return {};
      case RequestCode.FORGET_BROKER:
        requests.push(`forget ${fields.brokerAddr}`);
        return {};
      case RequestCode.GET_BROKER_EPOCH_CACHE:
        return json({ steppedDownAgoMs: 7 });
    }
    return undefined;
  });
  const running = new RunningCluster(siteWith(changes), cluster, -1000, new AbortController().signal);
  running.untilWhole = async () => void requests.push("wait");
  return { running, requests };
}

const GONE = { alive: false, inSync: false };
const CLASSIC = { layout: "2m-2s-sync" };

test("a master moves to the living id of a host, cleanly, and the move waits for the others", async () => {
  const { running, requests } = controlled([["a", {}], ["b", GONE], ["c", {}], ["b", {}]]);
  await running.moveMaster(SET, "b");
  assert.deepEqual(requests, ["elect 4", "wait"]);
  running.withRetries = (step) => step();
  await assert.rejects(running.moveMaster(SET, "d"), /broker-a on d sends no heartbeats/);
});

test("a failed step is repeated once the cluster is whole again", async () => {
  const { running, requests } = controlled([]);
  const result = await running.withRetries(async () => {
    if (requests.push("step") === 1) throw new Error("refused");
    return "done";
  });
  assert.deepEqual([result, requests], ["done", ["step", "wait", "step"]]);
});

test("no survivor is elected beside a living master or a living member in sync", async () => {
  const behind = { inSync: false, log: { epoch: 1, maxOffset: 5 } };
  const elections = async (first: Partial<Replica>, third: Partial<Replica>) => {
    const { running, requests } = controlled([["a", first], ["b", behind], ["c", third]]);
    await running.electSurvivor(SET, ["b"]);
    return requests;
  };
  assert.deepEqual([await elections(behind, GONE), await elections(GONE, {})], [[], []]);
  assert.deepEqual(await elections({ alive: false }, behind), ["elect 2, unclean"]);
});

test("controllers forget departed hosts, and a former id only if it is dead, out of sync and replaced", async () => {
  const forgotten = async (members: Parameters<typeof controlled>[0], hosts: string[], changes = {}) => {
    const { running, requests } = controlled(members, changes);
    await running.forgetMembers(SET, hosts);
    return requests.filter((request) => request.startsWith("clean"));
  };
  assert.deepEqual(await forgotten([["a", {}], ["b", GONE], ["c", GONE], ["c", GONE]], []), []);
  assert.deepEqual(await forgotten([["a", { alive: false }], ["a", { inSync: false }]], []), []);
  assert.deepEqual(await forgotten([["a", {}], ["b", GONE], ["b", {}], ["d", GONE]], ["e", "d"]), [
    "clean 2;4, living: false",
  ]);
  assert.deepEqual([await forgotten([], ["d"]), await forgotten([["d", GONE]], ["d"], CLASSIC)], [[], []]);
});

test("a classic set asks nobody for its master, and has no member that has stepped down", async () => {
  const { running } = controlled([], CLASSIC);
  assert.deepEqual([await running.masterOf(SET), await running.steppedDownAgoMs(SET, "b")], ["a", undefined]);
  assert.equal(await controlled([]).running.steppedDownAgoMs(SET, "b"), 7);
});

test("a wait gets its whole time again after a repair, and only then", async (t) => {
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  const running = new RunningCluster(siteWith(), undefined as never, 10_000, new AbortController().signal);
  const looksMs = [15_000, 25_000, 25_001];
  const waiting = running.until(async () => {
    nowMs = looksMs.shift() ?? assert.fail("the time is over");
    throw new Error("it is catching up");
  }, async () => nowMs === 15_000);
  await assert.rejects(waiting, { message: "the cluster is not whole after 10 s: it is catching up" });
  assert.deepEqual(looksMs, []);
});
