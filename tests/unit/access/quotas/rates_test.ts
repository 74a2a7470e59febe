// SPDX-License-Identifier: Apache-2.0
/** Rates over remoting, on a clock that only the test moves. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { Quotas } from "../../../../src/access/quotas/quotas.ts";
import { encodeBatch } from "../../../../src/protocol/batch_body.ts";
import { type QuotaChange, quotaUsesFromJson } from "../../../../src/protocol/bodies/quotas.ts";
import type { Fields } from "../../../../src/protocol/header.ts";
import { encodeJson, parseJson } from "../../../../src/protocol/java_json.ts";
import { messageCountOf } from "../../../../src/protocol/message/records.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import type { OutgoingRequest } from "../../../../src/remoting/command.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { bodyBytes, MemoryConnection } from "../../../harness/memory_connection.ts";
import { turns, until } from "../../../harness/until.ts";
import {
  allow,
  CLOSED,
  type ClosedBroker,
  pop,
  PROPERTIES,
  pull,
  send,
  signed,
  withBroker,
} from "../closed_broker.ts";

const { SUCCESS, SYSTEM_BUSY, FLOW_CONTROL } = ResponseCode;

function setQuota(broker: ClosedBroker, type: string, name: string, limits: QuotaChange["limits"]) {
  return broker.asRoot(RequestCode.UPDATE_QUOTA, {}, { type, name, limits });
}

async function usesOf(broker: ClosedBroker) {
  return quotaUsesFromJson(
    parseJson(bodyBytes(await broker.ask(signed("root", { code: RequestCode.GET_QUOTAS })))),
  );
}

function withTeams(use: (broker: ClosedBroker) => Promise<void>) {
  return withBroker([...CLOSED, "timerWheelEnable=true"], async (broker) => {
    for (const name of ["alice", "bob"]) await broker.addUser(name, allow("*", "Pub", "Sub"));
    await broker.ask(signed("root", send("t")));
    await use(broker);
  });
}

/** Sends requests without waiting, and collects the codes of the responses. */
class Client {
  readonly connection = new MemoryConnection();
  readonly codes: number[] = [];

  constructor(readonly broker: ClosedBroker, readonly user: string) {}

  tell(request: OutgoingRequest, times = 1): void {
    for (let count = 0; count < times; count++) {
      void this.broker.codeOf(signed(this.user, request), this.connection).then((code) =>
        this.codes.push(code)
      );
    }
  }

  count(code: number): number {
    return this.codes.filter((one) => one === code).length;
  }
}

async function advance({ clock }: ClosedBroker, ms: number): Promise<void> {
  await turns(3);
  clock.advance(ms);
  await turns(3);
}

test("a user at ten times its quota is held to it, while another is served in full and at once", () =>
  withTeams(async (broker) => {
    await setQuota(broker, "User", "alice", { sendMessages: 50 });
    const [alice, bob] = [new Client(broker, "alice"), new Client(broker, "bob")];
    const { timerCount } = broker.clock;
    for (let step = 1; step <= 100; step++) {
      alice.tell(send("t"), 50);
      bob.tell(send("t"), 50);
      await until(() => bob.count(SUCCESS) === step * 50);
      assert.ok(broker.clock.timerCount < timerCount + 75, "rejections share their timers");
      await advance(broker, 100);
    }
    await advance(broker, 1000);
    await until(() => alice.codes.length === 5000);
    // 9.9 s at the rate, a second that was saved up, and a second of delayed sends.
    assert.equal(alice.count(SUCCESS), 596);
    assert.equal(alice.count(SYSTEM_BUSY), 5000 - 596);
    // The ordinary path costs several times as much. It serves the first request of a connection.
    assert.deepEqual([alice.connection.ordinaryCount, bob.connection.ordinaryCount], [1, 1]);
    const [{ used, rejected }] = await usesOf(broker);
    assert.deepEqual([used, rejected], [596, 5000 - 596]);
  }));

test("a sender that waits for its answers is slowed and never rejected", () =>
  withTeams(async (broker) => {
    await setQuota(broker, "User", "*", { sendMessages: 10 });
    const alice = new Client(broker, "alice");
    for (let count = 1; count <= 11; count++) {
      alice.tell(send("t"));
      await until(() => alice.codes.length === count);
    }
    for (let count = 11; count < 30; count++) {
      alice.tell(send("t"));
      await advance(broker, 99);
      assert.equal(alice.codes.length, count);
      await advance(broker, 1);
      await until(() => alice.count(SUCCESS) === count + 1);
    }
    // Each user has the default for itself, and a super user has none.
    assert.equal(await broker.codeOf(signed("bob", send("t"))), SUCCESS);
    for (let count = 0; count < 30; count++) {
      assert.equal(await broker.codeOf(signed("root", send("t"))), SUCCESS);
    }
  }));

test("a batch counts with all its messages, on both paths", () =>
  withTeams(async (broker) => {
    await setQuota(broker, "Topic", "t", { sendMessages: 1000, sendBytes: 1e6 });
    const body = encodeBatch(Array(7).fill({ flag: 0, body: Buffer.from("hello"), properties: PROPERTIES }));
    const alice = new Client(broker, "alice");
    alice.tell({ ...send("t", {}, body), code: RequestCode.SEND_BATCH_MESSAGE }, 2);
    await until(() => alice.count(SUCCESS) === 2);
    assert.equal(alice.connection.shortCount, 1);
    assert.deepEqual((await usesOf(broker)).map(({ used }) => used), [14, 2 * body.length]);
  }));

test("both paths delay and reject alike, single messages and batches", () =>
  withTeams(async (broker) => {
    const batch = encodeBatch([{ flag: 0, body: Buffer.from("hello"), properties: PROPERTIES }]);
    const requests = [send("t"), { ...send("t", {}, batch), code: RequestCode.SEND_BATCH_MESSAGE }];
    for (const request of requests) {
      const seen = [];
      // An unknown field rules out the fast path.
      for (const more of [{}, { unknown: "x" }] as Fields[]) {
        const alice = new Client(broker, "alice");
        await setQuota(broker, "User", "alice", { sendMessages: 1000 });
        await broker.ask(signed("alice", request), alice.connection);
        await setQuota(broker, "User", "alice", { sendMessages: 1 });
        alice.tell({ ...request, fields: { ...request.fields, ...more } }, 4);
        const codes = [];
        for (const ms of [249, 1, 749, 1]) {
          await advance(broker, ms);
          codes.push(`${alice.codes}`);
        }
        assert.deepEqual(codes, ["0,0", "0,0,2", "0,0,2", "0,0,2,0"]);
        assert.equal(alice.connection.ordinaryCount, "unknown" in more ? 5 : 1);
        const [rejected, late] = alice.connection.responses.slice(-2).map(({ response }) => response);
        seen.push([rejected, Object.keys(late.fields!).sort()]);
      }
      assert.deepEqual(seen[0], seen[1]);
    }
  }));

test("only a super user can send on behalf of another user, or of none", () =>
  withTeams(async (broker) => {
    await setQuota(broker, "User", "alice", { sendMessages: 1000 });
    for (
      const [signer, quotaUser] of [["root", "alice"], ["bob", "alice"], ["alice", ""], ["alice", "bob"]]
    ) {
      assert.equal(await broker.codeOf(signed(signer, send("t", { quotaUser }))), SUCCESS);
    }
    assert.equal((await usesOf(broker))[0].used, 3);
  }));

test("a topic's quota holds on an open broker, and a one-way sender is paused instead of rejected", () =>
  withBroker([], async (broker) => {
    await broker.ask(send("t"));
    const body = encodeJson({ type: "Topic", name: "t", limits: { sendBytes: 5 } });
    assert.equal(await broker.codeOf({ code: RequestCode.UPDATE_QUOTA, body }), SUCCESS);
    let pauseCount = 0;
    const connection = Object.assign(new MemoryConnection(), {
      pause() {
        pauseCount++;
        return () => void pauseCount--;
      },
    });
    for (let count = 0; count < 5; count++) connection.tell(broker.ports[0], send("t"));
    assert.equal(pauseCount, 4);
    const rejected = broker.ask(send("t"));
    await advance(broker, 4000);
    assert.match((await rejected).remark!, /the topic t has reached its quota sendBytes=5 a second/);
    assert.equal(pauseCount, 0);
    assert.equal(messageCountOf([bodyBytes(await broker.ask(pull("g", "t")))]), 6);
  }));

for (const [name, read] of [["pull", pull], ["pop", pop]] as const) {
  test(`a ${name} above a rate waits, and gets FLOW_CONTROL if that takes too long`, () =>
    withTeams(async (broker) => {
      for (let count = 0; count < 99; count++) await broker.ask(signed("root", send("t")));
      await setQuota(broker, "User", "alice", { consumeMessages: 10 });
      const countOf = async (user: string) =>
        messageCountOf([bodyBytes(await broker.ask(signed(user, read(user, "t"))))]);
      assert.deepEqual([await countOf("alice"), await countOf("alice"), await countOf("bob")], [10, 10, 32]);
      const alice = new Client(broker, "alice");
      alice.tell(read("alice", "t"), 2);
      await advance(broker, 999);
      assert.deepEqual(alice.codes, []);
      await advance(broker, 1);
      await until(() => alice.codes.length === 2);
      assert.deepEqual([alice.count(SUCCESS), alice.count(FLOW_CONTROL)], [1, 1]);
    }));
}

test("only a super user changes quotas, and an invalid change has no effect", () =>
  withTeams(async (broker) => {
    const change = (user: string, json: object) =>
      broker.ask(signed(user, { code: RequestCode.UPDATE_QUOTA, body: encodeJson(json) }));
    const valid = { type: "User", name: "alice", limits: { connections: 1 } };
    assert.equal((await change("alice", valid)).code, ResponseCode.NO_PERMISSION);
    const invalid: [object, RegExp][] = [
      [{ type: "Group" }, /must be User or Topic/],
      [{ name: " " }, /1 to 256 characters/],
      [{ name: "team*" }, /no prefixes/],
      [{ type: "Topic" }, /a topic has no limit "connections"/],
      [{ limits: { sendBytes: 0 } }, /at least 1/],
      [{ limits: { sessions: 1.5 } }, /whole number/],
      [{ limits: { sessions: "1" } }, /whole number/],
    ];
    for (const [more, remark] of invalid) {
      assert.match((await change("root", { ...valid, ...more })).remark!, remark);
    }
    assert.deepEqual(await usesOf(broker), []);
  }));

test("the waits of closed connections do not pile up during a long debt", () => {
  const clock = new ManualClock();
  const quotas = new Quotas(clock);
  quotas.use({ quotas: [{ type: "User", name: "*", limits: { sendBytes: 1 } }], isEdited: true });
  const meter = quotas.meter("send", "alice", "t")!;
  meter.add(1, 1e6);
  quotas.delay(meter, meter.waitMs, () => assert.fail("an open connection was resumed"), { closed: false });
  for (let count = 0; count < 10_000; count++) quotas.delay(meter, meter.waitMs, () => {}, { closed: true });
  assert.ok(meter.tightest.waitingCount <= 1024, `${meter.tightest.waitingCount} waits`);
});

const LONG_POLLS: Record<string, (offset: number) => OutgoingRequest> = {
  pops: () => pop("g", "t", { pollTime: "20000" }),
  pulls: (offset) =>
    pull("g", "t", { sysFlag: "6", suspendTimeoutMillis: "20000", queueOffset: `${offset}` }),
};

for (const [name, requestAt] of Object.entries(LONG_POLLS)) {
  test(`32 waiting ${name} get their rate evenly, and none is rejected`, () =>
    withTeams(async (broker) => {
      await broker.ask(signed("root", pop("g", "t")));
      await setQuota(broker, "User", "alice", { consumeMessages: 20 });
      const bySecond = Array<number>(15).fill(0);
      const codes = new Set<number>();
      let second = 0;
      const consume = async (offset: number) => {
        for (const connection = new MemoryConnection(); second < bySecond.length;) {
          const response = await broker.ask(signed("alice", requestAt(offset)), connection);
          if (second === bySecond.length) return;
          const count = response.body ? messageCountOf([bodyBytes(response)]) : 0;
          codes.add(response.code);
          bySecond[second] += count;
          offset += count;
        }
      };
      for (let count = 0; count < 32; count++) void consume(1);
      await turns(5);
      await Promise.all(Array.from({ length: 600 }, () => broker.ask(signed("root", send("t")))));
      for (; second < bySecond.length; second++) {
        for (let step = 0; step < 10; step++) await advance(broker, 100);
      }
      assert.deepEqual([...codes], [SUCCESS]);
      for (let from = 0; from + 5 <= bySecond.length; from++) {
        const count = bySecond.slice(from, from + 5).reduce((sum, one) => sum + one);
        assert.ok(count >= 75 && count <= 150, `${bySecond}`);
      }
    }));
}
