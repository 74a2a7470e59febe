// SPDX-License-Identifier: Apache-2.0
/** In which role a member opens its broker, and when it sends heartbeats. The test plays the controller. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { ControllerLink } from "../../../../../src/broker/replication/controlled/controller_link.ts";
import { EpochFile } from "../../../../../src/broker/replication/controlled/epoch_file.ts";
import { type RoleOpening, SetMember } from "../../../../../src/broker/replication/controlled/member.ts";
import { MemberRole } from "../../../../../src/broker/replication/controlled/member_role.ts";
import { memberMetrics } from "../../../../../src/broker/replication/controlled/metrics.ts";
import { encodeReplicasInfo } from "../../../../../src/protocol/bodies/replicas_info.ts";
import { encodeJson } from "../../../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import type { OutgoingRequest } from "../../../../../src/remoting/command.ts";
import { RemotingIoError } from "../../../../../src/remoting/errors.ts";
import { makeDurableDirectory } from "../../../../../src/store/files/make_directory.ts";
import { logged } from "../../../../harness/logged.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { MemoryConnection } from "../../../../harness/memory_connection.ts";
import { MemoryFiles } from "../../../../harness/memory_files.ts";
import { turns } from "../../../../harness/until.ts";
import { MEMBER_SETTINGS as SETTINGS, newStore } from "./member_parts.ts";

const POLL_MS = SETTINGS.memberPollMs;

/** Member 1 of a set. */
class Rig {
  readonly clock = new ManualClock();
  readonly member: SetMember;
  /** The controller's record. */
  record: { master?: number; epoch: number; inSync: number[] };
  /** In place of the record: a response code, or an error without one. */
  failure: number | Error | undefined;
  mayElect = true;
  canOpen = true;
  readCount = 0;
  role!: MemberRole;
  readonly connections: MemoryConnection[] = [];
  readonly #events: string[] = [];

  constructor(record: Rig["record"], { hasLog = true } = {}) {
    this.record = record;
    const files = new MemoryFiles();
    makeDurableDirectory(files, "/store/rmq");
    files.replace(SETTINGS.identityPath, Buffer.from("C#a#1"));
    if (hasLog) new EpochFile(files, SETTINGS.epochFilePath, newStore()).begin(1, newStore());
    const newClient = () => ({
      request: async (_: string, request: OutgoingRequest) => ({
        code: 0,
        remark: null,
        ...this.#answer(request),
      }),
      connection: async () => this.connections[this.connections.push(new MemoryConnection()) - 1],
      close() {},
    });
    const open = async (opening: RoleOpening) => this.#open(opening);
    this.member = new SetMember(
      { settings: SETTINGS, clock: this.clock, files, bootId: "1", newClient, open } as never,
    );
    this.member.disk.look = async () => {};
  }

  get isBeating(): boolean {
    return this.connections.some(({ closed }) => !closed);
  }

  /** @returns what has happened since the last call */
  async after(ms: number): Promise<string[]> {
    for (; ms > 0; ms -= 250) {
      this.clock.advance(Math.min(ms, 250));
      await turns(1);
    }
    await turns(1);
    return this.#events.splice(0);
  }

  /** Changes the record, and gives the member a hint. */
  learn(record: Rig["record"]): Promise<string[]> {
    this.record = record;
    this.member.wake();
    return this.after(0);
  }

  #open({ isMaster, takeRole }: RoleOpening) {
    this.#events.push(isMaster ? "open as master" : "open as slave");
    if (!this.canOpen) throw new Error("no disk");
    this.role = takeRole(newStore() as never, undefined);
    const { role } = this;
    return {
      address: "member 1",
      stop: async (isRoleChange: boolean) => {
        this.#events.push(isRoleChange ? "close" : "stop");
        role.leave("stopped");
      },
    };
  }

  #answer({ code }: OutgoingRequest) {
    if (code === RequestCode.CONTROLLER_GET_METADATA_INFO) return { fields: { isLeader: "true" } };
    if (this.failure instanceof Error) throw this.failure;
    if (this.failure !== undefined) return { code: this.failure };
    if (code === RequestCode.CONTROLLER_GET_SYNC_STATE_DATA) {
      return {
        body: encodeReplicasInfo(
          new Map([["a", { masterBrokerId: undefined, masterEpoch: 1, syncStateSetEpoch: 1, replicas: [] }]]),
        ),
      };
    }
    if (code === RequestCode.CONTROLLER_GET_REPLICA_INFO) this.readCount++;
    if (code === RequestCode.CONTROLLER_ELECT_MASTER) {
      this.#events.push("stand");
      if (!this.mayElect) return { code: ResponseCode.CONTROLLER_MASTER_NOT_AVAILABLE };
      this.record = { master: 1, epoch: this.record.epoch + 1, inSync: [1] };
    }
    const { master, epoch, inSync } = this.record;
    return {
      fields: {
        masterEpoch: `${epoch}`,
        ...master && { masterBrokerId: `${master}`, masterAddress: `member ${master}` },
      },
      body: encodeJson({ syncStateSet: inSync, syncStateSetEpoch: epoch }),
    };
  }
}

/** @param run gets what has happened since the broker first opened, as a slave */
async function withMember(rig: Rig, run: (rig: Rig, events: string[]) => Promise<void>): Promise<void> {
  try {
    await rig.member.start();
    await rig.member.firstAttempt;
    const [first, ...events] = await rig.after(0);
    assert.equal(first, "open as slave");
    await run(rig, events);
  } finally {
    await rig.member.stop();
  }
  assert.deepEqual([rig.isBeating, rig.clock.timerCount], [false, 0]);
}

const UNDER_OTHER = { master: 2, epoch: 3, inSync: [1, 2] };
const ELECTED = { master: 1, epoch: 4, inSync: [1] };
const TO_MASTER = ["close", "open as master"];

test("a member follows the named master, and opens anew only when its role changes", () =>
  withMember(new Rig(UNDER_OTHER), async (rig, events) => {
    const { member } = rig;
    const facts = () => [
      rig.role.masterEpoch,
      member.otherMasterAddress,
      member.roleChangeCount,
      rig.isBeating,
      member.problem,
    ];
    assert.deepEqual([events, facts(), rig.role.following!.master!.epoch], [[], [
      undefined,
      "member 2",
      0,
      true,
      undefined,
    ], 3]);
    const { epoch, maxOffset, confirmOffset, syncStateSetEpoch } = rig.connections[0].calls[0].request
      .fields!;
    assert.deepEqual([epoch, maxOffset, confirmOffset, syncStateSetEpoch], ["1", "100", "80", "3"]);

    assert.deepEqual([await rig.learn(ELECTED), facts()], [TO_MASTER, [4, undefined, 1, true, undefined]]);
    const { confirmation } = rig.role.inSync!;
    assert.deepEqual([await rig.learn(ELECTED), rig.isBeating], [[], true]);
    assert.deepEqual(await rig.learn({ master: 3, epoch: 5, inSync: [3] }), ["close", "open as slave"]);
    assert.deepEqual([facts(), confirmation.isOver, rig.connections.length], [
      [undefined, "member 3", 2, true, undefined],
      true,
      1,
    ]);
    await member.stop();
    assert.deepEqual(await rig.learn({ ...ELECTED, epoch: 6 }), ["stop"]);
  }));

test("a member that is named in an epoch that it has served, or beside others, asks for a new one", async () => {
  for (const record of [{ master: 1, epoch: 1, inSync: [1] }, { master: 1, epoch: 2, inSync: [1, 2] }]) {
    await withMember(new Rig(record), async (rig, events) => {
      assert.deepEqual([events, rig.role.masterEpoch, rig.isBeating], [
        ["stand", ...TO_MASTER],
        record.epoch + 1,
        true,
      ]);
    });
  }
});

test("a named member that gets no new epoch falls silent, and an unnamed one goes on beating", () =>
  withMember(new Rig(UNDER_OTHER), async (rig) => {
    rig.mayElect = false;
    assert.deepEqual([await rig.learn({ epoch: 3, inSync: [] }), rig.isBeating], [["stand"], true]);
    assert.deepEqual([rig.member.problem, rig.role.following!.master], [
      "there is no master; the in-sync members are none",
      undefined,
    ]);
    await rig.learn({ master: 1, epoch: 3, inSync: [1, 2] });
    await rig.after(250);
    assert.deepEqual([rig.isBeating, rig.member.problem], [
      false,
      "there is no master; the in-sync members are 1, 2",
    ]);
  }));

test("a member that has lost its log neither stands nor beats while another one may have it", () =>
  withMember(new Rig({ epoch: 3, inSync: [1, 2] }, { hasLog: false }), async (rig, events) => {
    assert.deepEqual([events, rig.isBeating, rig.member.currentAsOfMs], [[], false, -Infinity]);
    assert.match(rig.member.problem!, /members are 1, 2; this broker has lost its log/);
    rig.failure = ResponseCode.CONTROLLER_BROKER_METADATA_NOT_EXIST;
    assert.deepEqual([await rig.after(250), rig.isBeating], [[], false]);
  }));

test("a controller at an older epoch changes no role", () =>
  withMember(new Rig(ELECTED), async (rig) => {
    assert.deepEqual([await rig.learn(UNDER_OTHER), rig.role.masterEpoch, rig.member.state!.masterEpoch], [
      [],
      4,
      4,
    ]);
    assert.match(rig.member.problem!, /^the controller is at epoch 3, but this broker has seen epoch 4/);
  }));

test("a starting member beats for a controller that has lost its record or has an old one, but not for a silent one", async () => {
  const cases = [[ResponseCode.CONTROLLER_BROKER_METADATA_NOT_EXIST, true], [undefined, true], [
    new RemotingIoError("no answer"),
    false,
  ]] as const;
  for (const [failure, isBeating] of cases) {
    await withMember(Object.assign(new Rig({ epoch: 0, inSync: [] }), { failure }), async (rig, events) => {
      assert.deepEqual([events, rig.isBeating, rig.member.reachesController], [
        [],
        isBeating,
        failure === undefined,
      ]);
    });
  }
});

test("a settled master asks once in each period, and any other member four times a second", () =>
  withMember(new Rig(ELECTED), async (rig) => {
    const readsIn = async (ms: number) => {
      rig.readCount = 0;
      await rig.after(ms);
      return rig.readCount;
    };
    assert.deepEqual([await readsIn(POLL_MS - 250), await readsIn(250)], [0, 1]);
    await rig.learn(UNDER_OTHER);
    assert.equal(await readsIn(1000), 4, "it has a problem");
    await rig.learn({ ...UNDER_OTHER, epoch: 5 });
    assert.equal(await readsIn(1000), 4, "it does not hear its master");
  }));

test("a slave without a connection is current as of the last time at which the controller listed it", () =>
  withMember(new Rig(UNDER_OTHER), async (rig) => {
    await rig.after(500);
    const listedMs = rig.clock.monotonicMs();
    rig.record = { ...UNDER_OTHER, inSync: [2] };
    await rig.after(500);
    assert.equal(rig.member.currentAsOfMs, listedMs);
  }));

test("a member that can't open its broker falls silent, and tries again as a slave after two seconds", () =>
  withMember(new Rig(UNDER_OTHER), async (rig) => {
    rig.canOpen = false;
    assert.deepEqual([await rig.learn(ELECTED), rig.isBeating], [TO_MASTER, false]);
    rig.canOpen = true;
    assert.deepEqual([await rig.after(1750), rig.member.problem], [
      [],
      "the broker can't be opened again: no disk",
    ]);
    assert.deepEqual([await rig.after(250), rig.isBeating, rig.member.problem], [
      ["open as slave", ...TO_MASTER],
      true,
      undefined,
    ]);
  }));

test("a lasting problem is logged once a minute, whatever its details, and so is its end", () =>
  withMember(new Rig(UNDER_OTHER), async (rig) => {
    const lines = await logged(async () => {
      rig.failure = new RemotingIoError("first");
      await rig.after(250);
      rig.failure = new RemotingIoError("second");
      await rig.after(59_750);
      rig.failure = new RemotingIoError("third");
      await rig.after(500);
      rig.failure = undefined;
      await rig.after(500);
    }, "info");
    assert.deepEqual(lines.map((line) => line.replace(/can't ask.*: /, "")), [
      "first",
      "third",
      "resolved: third",
    ]);
  }));

test("only a master with a slave in sync resigns", () =>
  withMember(new Rig(UNDER_OTHER), async (rig) => {
    const resign = () => rig.member.resign(() => assert.fail("there is no successor"));
    await resign();
    await rig.learn(ELECTED);
    await resign();
    rig.role.inSync!.learn({ syncStateSet: [1, 2], syncStateSetEpoch: 9 });
    await resign();
    assert.deepEqual(await rig.after(0), []);
  }));

test("the metrics tell a slave from a master, and count the bytes that were cut", () =>
  withMember(new Rig({ ...UNDER_OTHER, inSync: [2, 3] }), async (rig) => {
    const files = {
      list: () => ["a", "b", "deleted"],
      stat: (path: string) => path.endsWith("deleted") ? undefined : { sizeBytes: 4 },
    };
    const values = () =>
      memberMetrics(rig.member, rig.role, files as never, 2).flatMap((family) =>
        Array.from(
          family.samples({} as never),
          ({ value }) => `${family.name.slice("rmq_member_".length)}=${value}`,
        )
      ).join(" ");
    const common = "unconfirmed_bytes=20 controller_reachable=1 cut_bytes=8";
    assert.equal(
      values(),
      `is_master=0 epoch=3 has_master=0 in_sync=0 in_sync_count=2 ${common} role_changes_total=0`,
    );
    await rig.learn(ELECTED);
    assert.equal(
      values(),
      `is_master=1 epoch=4 has_master=1 in_sync=1 in_sync_count=1 spare_count=-1 ${common} role_changes_total=1`,
    );
  }));

test("a member that has lost its log is new once the set no longer lists it, and beats from then on", () =>
  withMember(new Rig(UNDER_OTHER, { hasLog: false }), async (rig) => {
    assert.deepEqual([rig.isBeating, rig.role.note.mayLackEnd], [false, true]);
    await rig.learn({ ...UNDER_OTHER, inSync: [2] });
    assert.deepEqual([rig.isBeating, rig.role.note.mayLackEnd], [true, false]);
  }));

test("a slave that hears its master asks rarely, unless it waits to be listed", () =>
  withMember(new Rig(UNDER_OTHER), async (rig) => {
    const readsWith = async (hasCaughtUp: boolean, inSync: number[]) => {
      for (const [name, value] of Object.entries({ hasCaughtUp, hearsMaster: true, isFollowing: true })) {
        Object.defineProperty(rig.role.following!, name, { value, configurable: true });
      }
      await rig.learn({ ...UNDER_OTHER, inSync });
      rig.readCount = 0;
      await rig.after(1000);
      return rig.readCount;
    };
    const listedMs = rig.member.currentAsOfMs;
    assert.deepEqual([
      await readsWith(true, [1, 2]),
      await readsWith(false, [2]),
      await readsWith(true, [2]),
      await readsWith(true, [1, 2]),
    ], [0, 0, 4, 0]);
    assert.equal(rig.member.currentAsOfMs, listedMs, "a slave that follows relies on its copies");
  }));

test("a master learns its set from the controller, and asks for a new epoch if only that settles a request", () =>
  withMember(new Rig(ELECTED), async (rig) => {
    const learned: unknown[] = [];
    const inSync = rig.role.inSync!;
    inSync.learn = ({ syncStateSet }) => void learned.push(syncStateSet);
    inSync.needsNewEpoch = true;
    assert.deepEqual([await rig.learn(ELECTED), learned, rig.role.masterEpoch], [["stand", ...TO_MASTER], [[
      1,
    ]], 5]);
    await rig.after(1000);
    assert.equal(rig.member.currentAsOfMs, rig.clock.monotonicMs());
  }));

test("a master whose sync has failed falls silent if the set has another member", () =>
  withMember(new Rig(ELECTED), async (rig) => {
    Object.assign(rig.role.store, { refusal: { reason: "SYNC_FAILED", message: "EIO" } });
    assert.deepEqual([await rig.learn(ELECTED), rig.isBeating], [[], true]);
    assert.deepEqual([await rig.learn({ ...ELECTED, inSync: [1, 2] }), rig.isBeating], [[], false]);
  }));

test("a master resigns to the slave with the best disk, after its sends have ended", (t) =>
  withMember(new Rig(ELECTED), async (rig) => {
    const events: string[] = [];
    const answering = [{ id: 2, fitness: 1 }, { id: 3, fitness: 0 }, { id: 4, fitness: 2 }];
    t.mock.method(ControllerLink.prototype, "inSyncPeers", async () => ({ answering }));
    t.mock.method(ControllerLink.prototype, "resignTo", async (id: number, epoch: number) => {
      events.push(`elect ${id} after ${epoch}`);
      rig.record = { master: id, epoch: epoch + 1, inSync: [id] };
    });
    await rig.member.resign(() => assert.fail("it is alone"));
    rig.role.inSync!.learn({ syncStateSet: [1, 2, 3, 4], syncStateSetEpoch: 9 });
    await rig.member.resign(() => turns(1).then(() => events.push("sends have ended")));
    assert.deepEqual([events, rig.role.following?.master?.id], [["sends have ended", "elect 3 after 4"], 3]);
  }));

test("the disk is watched while the broker is open, and its problem is the member's", () =>
  withMember(new Rig(ELECTED), async (rig) => {
    const { disk } = rig.member;
    disk.look = async () => void (disk.problem = "the disk is full");
    await rig.after(1000);
    assert.equal(rig.member.problem, "the disk is full");
  }));

test("a master that stops asks for no change of its set, so that its slaves stay electable", () =>
  withMember(new Rig(ELECTED), async (rig) => {
    const events: string[] = [];
    rig.role.inSync!.freeze = () => void events.push("freeze");
    const stopping = rig.member.stop();
    assert.deepEqual(events, ["freeze"]);
    await stopping;
  }));

test("a slave shows its consumers nothing while its queues are ahead of what is confirmed", () =>
  withMember(new Rig(UNDER_OTHER), async ({ role }) => {
    const showsWith = (
      dispatchedOffset: number,
      minPhysicalOffset: number,
    ) => (Object.assign(role.store, { dispatchedOffset, minPhysicalOffset }), role.showsUnconfirmed);
    assert.deepEqual([showsWith(80, 0), showsWith(81, 0), showsWith(90, 90)], [false, true, false]);
    let isDispatched = false;
    role.store.dispatchUnconfirmed = () => void (isDispatched = true);
    role.close();
    assert.deepEqual([isDispatched, role.following!.master], [true, undefined]);
  }));

test("a member doubts its log only after a crash with asynchronous flushes, and follows nobody without an id", () => {
  const doubts = (flushMode: string, wasLeftCleanly: boolean) => {
    const files = new MemoryFiles();
    makeDurableDirectory(files, "/store/rmq");
    const store = { ...newStore(), directory: { wasLeftCleanly } };
    const role = new MemberRole(
      { settings: { ...SETTINGS, flushMode }, files, clock: new ManualClock() } as never,
      store as never,
      undefined,
    );
    assert.deepEqual([role.following, role.stream.accept({} as never, {} as never)], [undefined, undefined]);
    return role.note.mayLackEnd;
  };
  assert.deepEqual([doubts("ASYNC", false), doubts("ASYNC", true), doubts("SYNC", false)], [
    true,
    false,
    false,
  ]);
});

test("a master saves its epoch before it serves", () =>
  withMember(new Rig(ELECTED), async ({ role }) => {
    assert.deepEqual([role.note.masterEpoch, role.epochs.entries.at(-1), role.stream], [4, {
      epoch: 4,
      startOffset: 100,
    }, role.inSync!.stream]);
  }));
