// SPDX-License-Identifier: Apache-2.0
/** What a member asks of its controller and of the other members. The test plays them all. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { ControllerLink } from "../../../../../src/broker/replication/controlled/controller_link.ts";
import { encodeReplicasInfo } from "../../../../../src/protocol/bodies/replicas_info.ts";
import type { SetState } from "../../../../../src/protocol/bodies/sync_state.ts";
import type { Fields } from "../../../../../src/protocol/header.ts";
import { Fitness } from "../../../../../src/protocol/headers/controller.ts";
import { encodeJson } from "../../../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import type { OutgoingRequest } from "../../../../../src/remoting/command.ts";
import { RemotingIoError } from "../../../../../src/remoting/errors.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../../harness/memory_files.ts";

const SETTINGS = {
  clusterName: "C",
  brokerName: "a",
  controllerAddresses: ["controller"],
  identityPath: "/identity",
  memberTimeoutMs: 3000,
  diskCleanForciblyPercent: 75,
};
const WITHOUT_MASTER: SetState = { masterEpoch: 4, syncStateSet: [1], syncStateSetEpoch: 1 };
const AS_MASTER: SetState = { ...WITHOUT_MASTER, master: { id: 1, address: "member 1" } };

/** A member that says nothing of its log does not answer. */
interface OtherMember {
  readonly inSync?: boolean;
  readonly alive?: boolean;
  readonly epochCache?: object;
  readonly diskRatio?: number;
}

/** Member 1 of the set. */
class Member {
  readonly clock = new ManualClock();
  readonly link: ControllerLink;
  readonly elections: Fields[] = [];
  registrationCount = 0;
  vanishCount = 0;
  /** The controller's answer: a response code, or an error without one. */
  outcome: number | Error = ResponseCode.SUCCESS;
  masterEpoch = 5;
  /** From id 2 on; undefined if the controller lacks the set. */
  others: OtherMember[] | undefined = [];

  constructor(settings = {}) {
    const files = new MemoryFiles();
    files.replace(SETTINGS.identityPath, Buffer.from("C#a#1"));
    const request = async (address: string, request: OutgoingRequest) => ({
      code: ResponseCode.SUCCESS,
      remark: null,
      fields: {},
      ...address === "controller" ? this.#controllerAnswer(request) : this.#memberAnswer(address, request),
    });
    const options = {
      settings: { ...SETTINGS, ...settings },
      files,
      clock: this.clock,
      newClient: () => ({ request }),
    };
    this.link = new ControllerLink(options as never, () => assert.fail("no heartbeat is sent"));
    this.link.heartbeats.vanish = () => void this.vanishCount++;
  }

  #controllerAnswer({ code, fields }: OutgoingRequest) {
    if (code === RequestCode.CONTROLLER_GET_METADATA_INFO) return { fields: { isLeader: "true" } };
    if (code === RequestCode.CONTROLLER_ELECT_MASTER) this.elections.push(fields!);
    if (code === RequestCode.CONTROLLER_REGISTER_BROKER) this.registrationCount++;
    if (this.outcome instanceof Error) throw this.outcome;
    if (code !== RequestCode.CONTROLLER_GET_SYNC_STATE_DATA) {
      return {
        code: this.outcome,
        fields: { masterEpoch: `${this.masterEpoch}` },
        body: encodeJson({ syncStateSet: [1] }),
      };
    }
    const replicas = [{}, ...this.others ?? []].map(({ inSync = true, alive = true }: OtherMember, at) => (
      { brokerId: at + 1, brokerAddress: `member ${at + 1}`, inSync, alive }
    ));
    const set = { masterBrokerId: 1, masterEpoch: 1, syncStateSetEpoch: 1, replicas };
    return { body: encodeReplicasInfo(new Map(this.others ? [["a", set]] : [])) };
  }

  #memberAnswer(address: string, { code }: OutgoingRequest) {
    const { epochCache, diskRatio } = this.others![Number(address.split(" ")[1]) - 2];
    if (epochCache === undefined) throw new RemotingIoError("no answer");
    const isEpochCache = code === RequestCode.GET_BROKER_EPOCH_CACHE;
    return {
      body: encodeJson(isEpochCache ? epochCache : { table: { commitLogDiskRatio: `${diskRatio}` } }),
    };
  }
}

test("a member registers once, and again only after the controller has forgotten its set", async () => {
  const member = new Member();
  const after = async (outcome: Member["outcome"]) => {
    member.outcome = outcome;
    const state = await member.link.state().then(
      ({ masterEpoch }) => masterEpoch,
      ({ message }) => message.split(":")[0],
    );
    return [state, member.link.isReachable, member.registrationCount];
  };
  const failure = "can't ask the controller (controllerAddr) who is master";
  assert.equal(member.link.isReachable, false);
  assert.deepEqual(await after(ResponseCode.SUCCESS), [5, true, 1]);
  assert.deepEqual(await after(ResponseCode.SYSTEM_ERROR), [failure, false, 1]);
  assert.deepEqual(await after(new RemotingIoError("no answer")), [failure, false, 1]);
  assert.deepEqual(await after(ResponseCode.CONTROLLER_BROKER_METADATA_NOT_EXIST), [failure, false, 1]);
  assert.deepEqual(await after(ResponseCode.SUCCESS), [5, true, 2]);
});

test("a member stands without designating itself, and resigns the epoch in which it is still named", async () => {
  const member = new Member();
  for (const state of [WITHOUT_MASTER, AS_MASTER]) {
    assert.equal((await member.link.stand(state))?.masterEpoch, 5);
  }
  await member.link.handOver(2, 6);
  await member.link.resignTo(3, 7);
  assert.deepEqual(
    member.elections.map((one) => [one.brokerId, one.designateElect, one.resignedEpoch, one.unclean]),
    [
      ["1", "false", undefined, undefined],
      ["1", "false", "4", undefined],
      ["2", "true", "6", "true"],
      ["3", "true", "7", "false"],
    ],
  );
  assert.equal(member.vanishCount, 0);
  const learner = new Member({ isLearner: true });
  assert.deepEqual([await learner.link.stand(WITHOUT_MASTER), learner.elections], [undefined, []]);
});

test("a master whose resignation is ignored vanishes, and leaves the controller the time to notice", async () => {
  const member = new Member();
  const { link, clock } = member;
  member.outcome = new RemotingIoError("no answer");
  await assert.rejects(link.stand(AS_MASTER), /no answer/);
  member.outcome = ResponseCode.CONTROLLER_MASTER_NOT_AVAILABLE;
  assert.deepEqual([await link.stand(WITHOUT_MASTER), member.vanishCount], [undefined, 0]);
  assert.deepEqual([await link.stand(AS_MASTER), member.vanishCount], [undefined, 1]);
  member.outcome = ResponseCode.CONTROLLER_MASTER_STILL_EXIST;
  member.masterEpoch = AS_MASTER.masterEpoch;
  for (const [ms, count] of [[12_999, 1], [1, 2]]) {
    clock.advance(ms);
    await link.stand(AS_MASTER);
    assert.equal(member.vanishCount, count);
  }
});

test("each other member states the end of its log, and a silent one stays in the list", async () => {
  const member = new Member();
  const epochList = [{ epoch: 2, startOffset: 0 }, { epoch: 3, startOffset: 50 }];
  member.others = [{ epochCache: { epochList, maxOffset: 70 }, inSync: false }, {}, { epochCache: {} }];
  assert.deepEqual([...await member.link.logEnds()].sort(), [
    [2, { epoch: 3, maxOffset: 70 }],
    [3, undefined],
    [4, { epoch: -1, maxOffset: 0 }],
  ]);
  member.others = undefined;
  await assert.rejects(member.link.logEnds(), /the controller knows no members of a/);
});

test("only living members in sync are successors, and those that state no fitness are judged by their disk", async () => {
  const member = new Member();
  const fit = { fitness: Fitness.FIT, hasRoom: true };
  member.others = [
    { epochCache: { fitness: Fitness.SHORT_OF_SPACE, hasRoom: true } },
    { epochCache: { fitness: Fitness.FIT } },
    { epochCache: {}, diskRatio: 0.75 },
    { epochCache: {}, diskRatio: 0.76 },
    {},
    { epochCache: fit, alive: false },
    { epochCache: fit, inSync: false },
  ];
  assert.deepEqual(await member.link.inSyncPeers(), {
    answering: [
      { id: 2, fitness: Fitness.SHORT_OF_SPACE, hasRoom: true },
      { id: 3, fitness: Fitness.FIT, hasRoom: false },
      { id: 4, ...fit },
      { id: 5, fitness: Fitness.CANNOT_WRITE, hasRoom: false },
    ],
    silentIds: [6],
  });
});
