// SPDX-License-Identifier: Apache-2.0
/** Where a request goes while a member changes its role, and how long it waits. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SendRelay } from "../../../../../src/broker/replication/controlled/send_relay.ts";
import { QUOTA_USER_FIELD } from "../../../../../src/protocol/bodies/quotas.ts";
import { FORWARDED_FIELD, HAND_OVER_FIELD } from "../../../../../src/protocol/headers/member.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import type { OutgoingRequest } from "../../../../../src/remoting/command.ts";
import { Dispatch } from "../../../../../src/remoting/dispatch.ts";
import { ConnectError } from "../../../../../src/remoting/errors.ts";
import { type Handler, LATER, type Request } from "../../../../../src/remoting/request.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { MemoryConnection } from "../../../../harness/memory_connection.ts";

const LOG = { minPhysicalOffset: 10, dispatchedOffset: 20 };
const PULL = { code: RequestCode.PULL_MESSAGE };
const forwardedIn = (epoch: number) => ({ fields: { [FORWARDED_FIELD]: `${epoch}` } });

/** A master in epoch 5. */
function newRelay() {
  const clock = new ManualClock();
  const events: string[] = [];
  const state = { hasEnough: true, otherMaster: undefined as string | undefined };
  const relay = new SendRelay({
    clock,
    client: {} as never,
    epoch: () => 5,
    otherMaster: () => state.otherMaster,
    onHint: () => void events.push("hint"),
  });
  const dispatchOf = (verb: string) => ({
    handle: ({ name = "" }) => events.push(`${verb} ${name}`),
    screen: ({ name = "" }) => name !== "stranger",
  });
  const port = { serving: dispatchOf("serve") as object | undefined, forwarding: dispatchOf("forward") };
  const taken = () => events.splice(0).join();
  const send = (name: string, given = {}) => {
    const connection = { close: () => events.push("close") };
    const respond = ({ remark = "" }) =>
      events.push(`${/too many bytes/.test(remark) ? "no room for" : "refuse"} ${name}`);
    relay.handle(
      {
        name,
        code: RequestCode.SEND_MESSAGE_V2,
        connection,
        respond,
        release: () => events.push(`drop ${name}`),
        ...given,
      } as never,
      port as never,
    );
    return taken();
  };
  const stepDown = (otherMaster?: string) => {
    relay.onClosing();
    state.otherMaster = otherMaster;
    relay.onRole(undefined, LOG);
  };
  relay.onRole(state, LOG);
  return { relay, state, port, send, stepDown, taken, after: (ms: number) => (clock.advance(ms), taken()) };
}

test("after a handover, sends wait in their order for two seconds, and other requests don't", () => {
  const { relay, send, after } = newRelay();
  const handOver = {
    code: RequestCode.EXCHANGE_BROKER_HA_INFO,
    fields: { [HAND_OVER_FIELD]: "true" },
    isAdmitted: true,
  };
  for (const other of [{ isAdmitted: false }, { fields: {} }, PULL]) send("other", { ...handOver, ...other });
  assert.deepEqual([send("a"), relay.isIdle, relay.steppedDownAgoMs], ["serve a", true, undefined]);
  after(5);
  send("handover", handOver);
  assert.deepEqual([after(5), send("b"), send("pull", PULL), after(1995), relay.isIdle], [
    "",
    "",
    "serve pull",
    "",
    false,
  ]);
  assert.deepEqual([send("c"), after(5), relay.isIdle], ["", "serve b,serve c", true]);
});

test("a new master holds sends until enough slaves are in sync, but only in its first five seconds", () => {
  const { relay, state, send, after } = newRelay();
  state.hasEnough = false;
  assert.deepEqual([send("a"), after(2490), after(10), after(2499), send("b"), after(10), send("c")], [
    "",
    "",
    "serve a",
    "",
    "",
    "serve b",
    "serve c",
  ]);
  relay.onRole(state, LOG);
  send("d");
  state.hasEnough = true;
  assert.equal(after(10), "serve d");
});

test("between two openings every request waits, and only a producer keeps its connection", () => {
  const { relay, port, send, after, taken } = newRelay();
  relay.onClosing();
  port.serving = undefined;
  const closed = { connection: { closed: true } };
  assert.equal(
    [send("a"), send("pull", PULL), send("gone", closed), send("one-way", { ...closed, isOneway: true })]
      .join(""),
    "",
  );
  assert.deepEqual([after(2500), relay.steppedDownAgoMs], [
    "refuse a,close,refuse pull,drop gone,refuse one-way",
    2500,
  ]);
  const large = { body: { length: (32 << 20) - 2048 - 4 }, fields: { ab: "cd" } };
  for (const end of [() => after(2500), () => (relay.refuseHeld(), taken()), () => after(2500)]) {
    assert.deepEqual([
      send("b", large),
      send("c", { ...large, fields: { ab: "cde" } }),
      send("d", large),
      end(),
    ], ["", "no room for c", "", "refuse b,refuse d"]);
  }
});

test("a former master forwards sends for two minutes, once it knows its successor", () => {
  const { state, send, stepDown, after } = newRelay();
  stepDown();
  assert.deepEqual([send("a"), after(1000)], ["", ""]);
  state.otherMaster = "b:1";
  assert.deepEqual([after(10), send("pull", PULL), send("b", forwardedIn(4))], [
    "forward a",
    "serve pull",
    "forward b",
  ]);
  const end = (offset: number) => ({
    code: RequestCode.END_TRANSACTION,
    fields: { commitLogOffset: `${offset}` },
  });
  assert.deepEqual([send("c", end(10)), send("d", end(20)), after(2500), send("e", end(9)), after(2500)], [
    "forward c",
    "",
    "serve d",
    "",
    "serve e",
  ]);
  assert.deepEqual([after(113_989), send("f"), after(1), send("g")], ["", "forward f", "", "serve g"]);
});

test("a send that another member has forwarded waits for news, and never goes back", () => {
  const { relay, state, send, stepDown, after } = newRelay();
  stepDown("b:1");
  assert.deepEqual([send("stranger", forwardedIn(5)), send("a", forwardedIn(5)), send("b", forwardedIn(0))], [
    "",
    "hint",
    "",
  ]);
  assert.deepEqual([after(10), after(2500), after(120_000), send("c", forwardedIn(0))], [
    "forward b",
    "serve a",
    "",
    "hint",
  ]);
  relay.onRole(state, LOG);
  assert.deepEqual([after(10), send("d", forwardedIn(5))], ["serve c", "serve d"]);
});

/** Forwards a send in epoch 5. @param answer that of the master */
function forwarded(otherMaster: string | undefined, answer: (request: OutgoingRequest) => object) {
  const client = { request: async (_: string, request: OutgoingRequest) => answer(request) };
  const relay = new SendRelay(
    { clock: new ManualClock(), client, epoch: () => 5, otherMaster: () => otherMaster } as never,
  );
  const fields = { topic: "T", AccessKey: "team", Signature: "x", [QUOTA_USER_FIELD]: "another" };
  const forwarding = relay.forwardingCopyOf(new Dispatch());
  const admit = (request: Request) => {
    request.signer = { user: "team" };
    forwarding.handle(request);
    return LATER;
  };
  return new MemoryConnection().ask(admit as Handler, {
    code: RequestCode.SEND_MESSAGE,
    fields,
    body: Uint8Array.of(7),
  });
}

test("a forwarded send has the epoch and the user who signed it, but neither the signature nor a user that it names", async () => {
  const answer = await forwarded("b:1", ({ fields, body }) => {
    assert.deepEqual([fields, [...body as Uint8Array]], [{
      topic: "T",
      [FORWARDED_FIELD]: "5",
      [QUOTA_USER_FIELD]: "team",
    }, [7]]);
    return { code: 0, remark: null, fields: { queueOffset: "3" } };
  });
  assert.deepEqual(answer, { code: 0, fields: { queueOffset: "3" } });
  assert.deepEqual(await forwarded("b:1", () => ({ code: 1, remark: "no", fields: null })), {
    code: 1,
    remark: "no",
  });
});

test("a send that can't be forwarded counts as not stored only if it has not left", async () => {
  const answers = [
    await forwarded(undefined, () => ({ code: 0 })),
    await forwarded("b:1", () => Promise.reject(new ConnectError("refused"))),
    await forwarded("b:1", () => assert.fail("no answer")),
  ];
  const { SERVICE_NOT_AVAILABLE, SYSTEM_ERROR } = ResponseCode;
  assert.deepEqual(answers.map(({ code }) => code), [
    SERVICE_NOT_AVAILABLE,
    SERVICE_NOT_AVAILABLE,
    SYSTEM_ERROR,
  ]);
  assert.match(answers[2].remark!, /may or may not be stored.*no answer/);
});

test("a slave that was never master holds no send of a client, and is idle without a timer", () => {
  const clock = new ManualClock();
  const relay = new SendRelay({ clock, epoch: () => 5, otherMaster: () => undefined } as never);
  assert.equal(relay.isIdle, false);
  relay.onClosing();
  relay.onRole(undefined, LOG);
  assert.deepEqual([relay.isIdle, relay.steppedDownAgoMs], [true, undefined]);
  const request = { code: RequestCode.SEND_MESSAGE, respond() {}, connection: {} };
  for (const end of [() => clock.advance(2500), () => relay.refuseHeld()]) {
    relay.handle(request as never, { serving: undefined, forwarding: undefined });
    assert.equal(relay.isIdle, false);
    end();
    assert.deepEqual([relay.isIdle, clock.timerCount], [true, 0]);
  }
});

test("a slave takes no handover, and a send that waits is not overtaken once the role has settled", () => {
  const { relay, state, send, stepDown, after } = newRelay();
  state.hasEnough = false;
  send("a");
  state.hasEnough = true;
  assert.deepEqual([send("b"), after(10)], ["", "serve a,serve b"]);
  stepDown("b:1");
  send("handover", {
    code: RequestCode.EXCHANGE_BROKER_HA_INFO,
    fields: { [HAND_OVER_FIELD]: "true" },
    isAdmitted: true,
  });
  assert.ok(relay.isIdle);
});
