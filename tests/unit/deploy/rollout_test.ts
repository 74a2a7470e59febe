// SPDX-License-Identifier: Apache-2.0
/** Rolling restarts and repairs, on a model of a cluster whose servers take a while to serve again. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ServerProblem } from "../../../src/deploy/server_problems.ts";
import { RunningCluster } from "../../../src/deploy/readiness.ts";
import { Repairs } from "../../../src/deploy/repairs.ts";
import { Rollout } from "../../../src/deploy/rollout.ts";
import { type Server, serversOf, titleOf } from "../../../src/deploy/servers.ts";
import { HOSTS, SECOND_SET, SET, siteWith } from "./sites.ts";

const site = siteWith();
const servers = serversOf(site);
const brokers = servers.filter(({ kind }) => kind === "broker");

/** A restarted server ails at the first look, and serves at the second. */
class Model extends RunningCluster {
  readonly events: string[] = [];
  readonly rollout: Rollout;
  /** The server that does not start with its new files. */
  failing: Server | undefined;
  #master = "a";
  #unhealthy: Server[] = [];
  #hasLooked = false;

  /** By host: the successive answers to how long ago it stopped being master. */
  readonly steppedDown = new Map<string, number[]>();

  constructor(pauseMs = 0) {
    super(site, undefined as never, 60_000, new AbortController().signal);
    const host = {
      restart: async (server: Server) => this.#restart(server),
      start: async (some: Server[]) => void this.events.push(...some.map((one) => `start ${titleOf(one)}`)),
    };
    const line = async (text: string) => void (text.startsWith("Waiting") && this.events.push(text));
    const fleet = { host: () => host, operator: { line }, pauseMs };
    this.rollout = new Rollout(this, fleet as never);
  }

  override async problems(): Promise<ServerProblem[]> {
    if (this.#hasLooked) this.#unhealthy = [];
    this.#hasLooked = true;
    return this.#unhealthy.map((server) => ({ server, reason: "it is catching up", isSilent: false }));
  }

  override async masterOf(): Promise<string> {
    return this.#master;
  }

  override async steppedDownAgoMs(_: unknown, host: string): Promise<number | undefined> {
    return this.steppedDown.get(host)?.shift();
  }

  override async moveMaster(_: unknown, host: string): Promise<void> {
    this.events.push(`elect ${host}${this.#meanwhile()}`);
    this.#master = host;
  }

  #restart(server: Server): void {
    this.events.push(`restart ${titleOf(server)}${this.#meanwhile()}`);
    if (server === this.failing) throw new Error("it does not start");
    this.#unhealthy.push(server);
    this.#hasLooked = false;
  }

  #meanwhile(): string {
    return this.#unhealthy.map((server) => ` while ${titleOf(server)} does not serve`).join("");
  }
}

test("a rolling restart waits for each restarted server, and takes the master last", async () => {
  const { rollout, events } = new Model();
  await rollout.restart(servers);
  await rollout.returnMasters();
  assert.deepEqual(events, [
    ...["etcd", "namesrv"].flatMap((name) => HOSTS.map((host) => `restart ${name} on ${host}`)),
    "restart broker-a on b",
    "restart broker-a on c",
    "elect b",
    "restart broker-a on a",
    "elect a",
  ]);
});

test("a former master stops only once clients have had the time to poll their routes", async () => {
  const { rollout, events, steppedDown } = new Model(35_000);
  steppedDown.set("b", [34_999, 35_000]).set("a", [34_998, 34_999]);
  await rollout.restart([brokers[1]]);
  await rollout.vacate("a");
  const wait = "Waiting 1 s for clients to poll their routes";
  assert.deepEqual(events, [wait, "restart broker-a on b", "elect b", wait, wait]);
});

test("a server that fails with a change goes back, and no other one gets the change", async () => {
  const model = new Model();
  model.failing = brokers[1];
  const note = (verb: string, server: Server) => void model.events.push(`${verb} ${server.host}`);
  const restarting = model.rollout.restart(brokers, {
    apply: async (server) => note("apply on", server),
    async undo(server) {
      note("undo on", server);
      return [server];
    },
  });
  await assert.rejects(restarting, /it does not start\nb has gone back/);
  assert.deepEqual(model.events, ["apply on b", "restart broker-a on b", "undo on b", "start broker-a on b"]);
});

test("a server is repaired at once only if it certainly does not serve, and has had its time", () => {
  const lasting = (unhealthy: Server[], isSilent: boolean, unproven: Server[] = []) => {
    const repairs = new Repairs(servers, unproven, 10);
    const problems = unhealthy.map((server) => ({ server, reason: "", isSilent }));
    assert.deepEqual(repairs.lasting(problems, 0), []);
    return repairs.lasting(problems, 10);
  };
  assert.deepEqual(lasting(brokers, false), brokers);
  assert.deepEqual(lasting([brokers[1]], true), [brokers[1]]);
  // A wrong password or a firewall on the operator's side looks like this.
  assert.deepEqual(lasting(brokers, true), []);
  assert.deepEqual(lasting(brokers, true, brokers), brokers);
});

test("a server's time begins anew when it has served in between, and after a repair", () => {
  const repairs = new Repairs(servers, [], 10);
  const problems = [{ server: brokers[0], reason: "", isSilent: false }];
  repairs.lasting(problems, 0);
  repairs.lasting([], 5);
  assert.deepEqual([10, 19, 20].map((nowMs) => repairs.lasting(problems, nowMs).length), [0, 0, 1]);
  repairs.beginAnew();
  assert.deepEqual([21, 31].map((nowMs) => repairs.lasting(problems, nowMs).length), [0, 1]);
});

/** A cluster that is always whole. Each set begins with its master on its first host. */
function wholeCluster({ changes = {}, absent = [] as string[], pauseMs = 0, failure = "" } = {}) {
  const site = siteWith({ sets: [SET, SECOND_SET], ...changes });
  const events: string[] = [];
  const progress: string[] = [];
  const stop = new AbortController();
  const masters = new Map(site.description.sets.map(({ name, hosts }) => [name, hosts[0]]));
  const running = new RunningCluster(site, undefined as never, 0, stop.signal, { absent, knows: () => true });
  running.problems = async () => [];
  running.masterOf = async ({ name }) => masters.get(name);
  running.steppedDownAgoMs = async () => undefined;
  running.moveMaster = async ({ name }, host) =>
    void (masters.set(name, host), events.push(`elect ${name} on ${host}`));
  const restart = async (server: Server) => {
    events.push(`restart ${titleOf(server)}`);
    if (failure === "interrupted") stop.abort(new Error(failure));
    if (failure) throw new Error(failure);
  };
  const line = async (text: string) => void (text.startsWith("Waiting") && stop.abort(new Error("it waits")));
  const showProgress = (text: string) => progress.push(text);
  const rollout = new Rollout(
    running,
    { host: () => ({ restart }), operator: { line, showProgress }, pauseMs } as never,
  );
  const on = (host: string) => serversOf(site).filter((server) => server.set && server.host === host);
  return { rollout, events, progress, masters, on };
}

const CLASSIC = { layout: "2m-2s-sync" };

test("a host is vacated of its own masters only, and they go to a host that is up", async () => {
  const { rollout, events } = wholeCluster({ absent: ["b"] });
  await rollout.vacate("c");
  await rollout.vacate("a");
  assert.deepEqual(events, ["elect broker-a on c"]);
});

test("masters return to the first host that is up, and classic ones never move", async () => {
  const { rollout, events } = wholeCluster({ absent: ["b"] });
  await rollout.returnMasters();
  assert.deepEqual(events, ["elect broker-b on c"]);
  const classic = wholeCluster({ absent: ["b"], changes: CLASSIC });
  await classic.rollout.vacate("a");
  await classic.rollout.returnMasters();
  assert.deepEqual(classic.events, []);
});

test("after one master has moved or restarted, the next one waits for the clients' routes", async () => {
  const expected: [object, string[]][] = [
    [{}, ["elect broker-a on b", "restart broker-a on a"]],
    [CLASSIC, ["restart broker-a on a"]],
  ];
  for (const [changes, ofFirstSet] of expected) {
    const { rollout, events, on } = wholeCluster({ changes, pauseMs: 3_600_000 });
    await assert.rejects(rollout.restart([on("a")[0], on("b")[1]]), /it waits/);
    assert.deepEqual(events, ofFirstSet);
  }
});

test("the restart of a slave makes no master wait", async () => {
  const { rollout, events, on } = wholeCluster({ changes: CLASSIC, pauseMs: 3_600_000 });
  await rollout.restart(on("b"));
  assert.deepEqual(events, ["restart broker-a on b", "restart broker-b on b"]);
});

test("nothing is taken back after a plain restart, or after Ctrl-C", async () => {
  const change = { apply: async () => {}, undo: () => assert.fail("taken back") };
  for (const [failure, given] of [["it does not start", undefined], ["interrupted", change]] as const) {
    const { rollout, on } = wholeCluster({ failure });
    await assert.rejects(rollout.restart(on("c"), given), { message: failure });
  }
});

test("a wait shows its reason on one line, which it clears at its end", async () => {
  const { rollout, progress } = wholeCluster();
  const waiting = rollout.wait(async (onWait) => {
    assert.equal(await onWait("x".repeat(200)), true);
    throw new Error("not whole");
  }, async () => true);
  await assert.rejects(waiting, /not whole\nSee `journalctl -u 'rmq-prod\.\*'`/);
  assert.deepEqual(progress, [`Waiting: ${"x".repeat(69)}`, ""]);
});
