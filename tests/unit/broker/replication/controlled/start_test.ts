// SPDX-License-Identifier: Apache-2.0
/** How a member opens, reopens and stops its broker. The test plays the broker and the controller. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { ControllerLink } from "../../../../../src/broker/replication/controlled/controller_link.ts";
import { EpochFile } from "../../../../../src/broker/replication/controlled/epoch_file.ts";
import { Heartbeats } from "../../../../../src/broker/replication/controlled/heartbeats.ts";
import { SetMember } from "../../../../../src/broker/replication/controlled/member.ts";
import { SetRole } from "../../../../../src/broker/replication/controlled/set_role.ts";
import {
  type MemberBrokerOptions,
  startMember,
} from "../../../../../src/broker/replication/controlled/start.ts";
import { Dispatch } from "../../../../../src/remoting/dispatch.ts";
import { MemberPositionWriter } from "../../../../../src/store/backup/standing.ts";
import { makeDurableDirectory } from "../../../../../src/store/files/make_directory.ts";
import { logged } from "../../../../harness/logged.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../../harness/memory_files.ts";
import { turns } from "../../../../harness/until.ts";
import { MEMBER_SETTINGS, newStore } from "./member_parts.ts";

const UNDER_OTHER = {
  master: { id: 2, address: "member 2" },
  masterEpoch: 3,
  syncStateSet: [1, 2],
  syncStateSetEpoch: 3,
};
const ELECTED = {
  master: { id: 1, address: "member 1" },
  masterEpoch: 4,
  syncStateSet: [1],
  syncStateSetEpoch: 4,
};
const DEPOSED = { ...UNDER_OTHER, masterEpoch: 5 };
/** No directory can be here, so the writes of the standing for backups fail. */
const STORE = "/dev/null/store";

type Opening = MemberBrokerOptions & { membership: ReturnType<NonNullable<MemberBrokerOptions["join"]>> };

/** Member 1. Each opening listens on one remoting port, and opens a server that can pause and one that lingers. */
async function started(t: TestContext, given = {}) {
  const clock = new ManualClock();
  const files = new MemoryFiles();
  makeDurableDirectory(files, `${STORE}/rmq`);
  files.replace(MEMBER_SETTINGS.identityPath, Buffer.from("C#a#1"));
  new EpochFile(files, MEMBER_SETTINGS.epochFilePath, newStore()).begin(1, newStore());
  const events: string[] = [];
  const note = (event: string) => async () => void events.push(event);
  const settings = {
    ...MEMBER_SETTINGS,
    storeDirectory: STORE,
    memberPollMs: 250,
    tls: {},
    listenPort: 0,
    shutdownForwardMs: 0,
    slaveActingMaster: true,
    syncFromLastFile: true,
    nameServerAddresses: ["names:1"],
    ...given,
  };
  const world = { state: UNDER_OTHER, settings };
  t.mock.method(ControllerLink.prototype, "state", async () => world.state);
  t.mock.method(Heartbeats.prototype, "start", () => {});
  t.mock.method(MemberPositionWriter.prototype, "stop", async () => {});
  t.mock.method(SetRole.prototype, "handOver", note("hand over"));
  const openings: Opening[] = [];
  const pausing = { port: 2, close: note("close the pausing server"), pause: note("pause") };
  const lingering = {
    port: 3,
    close: () =>
      openings.at(-1)!.keptUsers!.reopens ? new Promise(() => {}) : note("close the lingering server")(),
  };

  async function startBroker(options: MemberBrokerOptions) {
    const stops: (() => unknown)[] = [];
    const context = {
      files,
      settings: options.settings,
      lending: {},
      onStop: (stop: () => unknown) => stops.unshift(stop),
    };
    const store = {
      ...newStore(),
      copyIntoReserveWhile() {},
      holders: { add() {} },
      topics: () => [],
      onQueueRestart() {},
      dispatchUnconfirmed: note("close the role"),
      diskHealth: () => ({ lacksUntilMs: 0 }),
    };
    const membership = options.join!(context as never, store as never, undefined);
    const registration = { leave: note("leave the name servers") };
    membership.openRole(
      {
        ...context,
        clock,
        registration,
        topics: { onChange() {} },
        deletedTopics: { onNoted() {} },
        locks: {},
      } as never,
    );
    const remoting = await options.listen!({
      host: "127.0.0.1",
      port: options.settings().listenPort,
      dispatch: new Dispatch(),
    });
    const servers = await Promise.all(
      options.servers!.map((open) => (open as () => ReturnType<typeof open>)()),
    );
    openings.push({ ...options, membership });
    const stop = async () => {
      for (const server of [remoting, ...servers]) await server?.close();
      for (const one of stops) await one();
    };
    return { address: "member 1", port: remoting.port, number: openings.length, stop };
  }

  const config = {
    version: 7,
    values: () => new Map([["brokerId", "9"], ["hours", "72"]]),
    parse: (text: string) => `parsed ${text}`,
    isSetWide: (key: string) => key === "hours",
    isOverridden: (key: string) => key === "pinned",
    update() {},
  };
  const broker = await startMember({
    files,
    clock,
    config,
    settings: () => world.settings,
    listen: async () => (events.push("listen"), { port: 4711, close: note("close the port") }),
    servers: [async () => pausing, async () => lingering, async () => undefined],
  } as never, startBroker);

  /** Lets time pass until `condition` holds. @returns how much */
  async function msUntil(condition: () => boolean): Promise<number> {
    const startMs = clock.monotonicMs();
    for (await turns(3); !condition(); await turns(3)) {
      assert.ok(clock.monotonicMs() - startMs < 30_000, "it never happens");
      clock.advance(50);
    }
    return clock.monotonicMs() - startMs;
  }
  const learn = (state: typeof UNDER_OTHER) => {
    const count = openings.length;
    world.state = state;
    return msUntil(() => openings.length > count);
  };
  const msToStop = () => {
    let isStopped = false;
    void broker.stop().then(() => isStopped = true);
    return msUntil(() => isStopped);
  };
  return { broker, world, openings, clock, learn, msToStop, taken: () => events.splice(0) };
}

test("each opening has the id and the role that the controller gives, and keeps the port of the first", async (t) => {
  const { broker, world, openings, learn, msToStop } = await started(t);
  await learn(ELECTED);
  const factsOf = ({ settings, config, membership }: Opening) => {
    const {
      brokerId,
      brokerRole,
      listenPort,
      haHeartbeatIntervalMs,
      slaveActingMaster,
      syncFromLastFile,
      nameServerAddresses,
    } = settings();
    assert.deepEqual([haHeartbeatIntervalMs, slaveActingMaster, syncFromLastFile, nameServerAddresses], [
      500,
      false,
      false,
      ["names:1"],
    ]);
    assert.deepEqual(Object.fromEntries(config.values()), {
      brokerId: `${brokerId}`,
      brokerRole,
      hours: "72",
    });
    return [
      brokerId,
      brokerRole,
      listenPort,
      membership.replication !== undefined,
      membership.serviceStore.flushedOffset,
    ];
  };
  assert.deepEqual(openings.map(factsOf), [[1, "SLAVE", 0, false, 100], [0, "SYNC_MASTER", 4711, true, 100]]);
  assert.deepEqual([broker.number, openings[1].recentMessages === openings[0].recentMessages], [2, true]);

  const { settings } = openings[1];
  assert.equal(settings(), settings());
  world.settings = { ...world.settings, slaveTimeoutMs: 1 };
  assert.equal(settings().slaveTimeoutMs, 1);
  await msToStop();
});

test("the configuration of an opening is the broker's, and only a master shares a change with its set", async (t) => {
  const { openings, learn, msToStop } = await started(t);
  const { config } = openings[0];
  assert.deepEqual([
    config.version,
    config.parse("x"),
    config.isSetWide("hours"),
    config.isOverridden("pinned"),
  ], [7, "parsed x", true, true]);
  assert.match(config.update(new Map([["hours", "72"]]))!, /Change hours on the master/);
  await learn(ELECTED);
  assert.equal(openings[1].config.update(new Map([["hours", "72"]])), undefined);
  await msToStop();
});

test("a role change keeps the port and waits for no peer, and a stop closes everything once", async (t) => {
  const { openings, learn, msToStop, taken } = await started(t);
  const never = new Promise(() => {});
  assert.deepEqual([taken(), openings[0].membership.unlessRoleChanges(never) === never], [["listen"], true]);
  await learn(ELECTED);
  assert.deepEqual(taken(), ["leave the name servers", "pause", "close the role"]);
  assert.notEqual(openings[0].membership.unlessRoleChanges(never), never);
  assert.deepEqual([await msToStop(), await msToStop()], [0, 0]);
  assert.deepEqual(taken(), [
    "hand over",
    "close the port",
    "close the pausing server",
    "close the lingering server",
    "close the role",
  ]);
});

test("a stopping master resigns, and stays to forward sends until clients have polled their routes", async (t) => {
  const { world, openings, learn, msToStop, taken } = await started(t, { shutdownForwardMs: 1000 });
  await learn(ELECTED);
  taken();
  t.mock.method(SetMember.prototype, "resign", async (beforeElection: () => Promise<unknown>) => {
    await beforeElection();
    world.state = DEPOSED;
    while (openings.length < 3) await turns(1);
  });
  const stopMs = await msToStop();
  assert.ok(stopMs >= 1000 && stopMs < 1500, `${stopMs} ms`);
  assert.deepEqual([taken()[0], openings[0].stopping, openings[2].stopping!.aborted], [
    "hand over",
    undefined,
    true,
  ]);
});

test("a former master without a successor stops after five seconds", async (t) => {
  const { learn, msToStop } = await started(t, { shutdownForwardMs: 20_000 });
  await learn(ELECTED);
  await learn(DEPOSED);
  assert.equal(await msToStop(), 5100);
});

test("a handover that fails is tried twice a second for ten seconds at most, and not at all without forwarding", async (t) => {
  const resign = t.mock.method(
    SetMember.prototype,
    "resign",
    () => Promise.reject(new Error("no controller")),
  );
  for (const [shutdownForwardMs, attemptCount] of [[0, 0], [2000, 4], [60_000, 20]]) {
    const { msToStop } = await started(t, { shutdownForwardMs });
    resign.mock.resetCalls();
    const warnings = (await logged(msToStop)).filter((line) => line.includes("without a handover"));
    assert.deepEqual([resign.mock.callCount(), warnings.length], [attemptCount, Math.min(1, attemptCount)]);
  }
});
