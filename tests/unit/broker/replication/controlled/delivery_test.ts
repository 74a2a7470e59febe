// SPDX-License-Identifier: Apache-2.0
/** Acknowledgements of popped messages in a controlled set. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { consumerHeartbeat } from "../../../../../src/requests/heartbeats.ts";
import { subscriptionOf } from "../../../../../src/requests/subscription.ts";
import { eventually } from "../../../../harness/until.ts";
import { PopRequests } from "../../../../harness/pop_requests.ts";
import { TIMEOUT_MS, withSet } from "./set_steps.ts";

const timeout = TIMEOUT_MS;
const PAIRS = ["controllerHeartBeatTimeoutMills=600000", "haMaxTimeSlaveNotCatchup=600000"];

test(
  "acks and receipts survive a failover, and an ack that no slave has confirmed never succeeds",
  { timeout },
  withSet({ pairs: [...PAIRS, "slaveTimeout=600000", "flushConsumerOffsetInterval=100"] }, async (steps) => {
    const { members: [one, two], settled } = steps;
    await steps.startAll();
    using cleanup = new DisposableStack();
    const [atOne, atTwo] = [one, two].map(({ member }) =>
      cleanup.adopt(new PopRequests(member.address, "broker-a"), (requests) => requests.close())
    );
    await atOne.send("T", ["unconfirmed", "late", "a", "b", "c"]);
    const [unconfirmed, late, ...others] = await atOne.popAll("T", "G", 5, { invisibleTime: "600000" });
    const offsets = join(two.member.store, "config", "consumerOffset.json");
    await eventually(async () =>
      existsSync(offsets) && /T@G.*deliveryMark/s.test(readFileSync(offsets, "utf8"))
    );
    for (const message of others) assert.equal((await atOne.ack(message, "G")).code, ResponseCode.SUCCESS);
    one.cutLog();
    const repeated = Promise.allSettled([atOne.ack(unconfirmed, "G"), atOne.ack(unconfirmed, "G")]);
    // Requests of a connection are served in order.
    await atOne.pop("T", "G");
    await steps.elect(2);
    for (const answer of await repeated) {
      assert.notEqual(answer.status === "fulfilled" && answer.value.code, ResponseCode.SUCCESS);
    }
    await settled(2, [2]);

    assert.deepEqual((await atTwo.pop("T", "G")).messages, []);
    assert.equal((await atTwo.ack(late, "G")).code, ResponseCode.SUCCESS);
    for (const message of [late, ...others]) {
      assert.equal((await atTwo.changeInvisibleTime(message, "G", 0)).code, ResponseCode.NO_MESSAGE);
    }
    assert.equal((await atTwo.changeInvisibleTime(unconfirmed, "G", 0)).code, ResponseCode.SUCCESS);
    assert.deepEqual((await atTwo.popAll("T", "G", 1)).map(({ body }) => body), ["unconfirmed"]);
  }),
);

test(
  "a new master keeps the messages of a member that has not reconnected yet",
  { timeout },
  withSet({ pairs: PAIRS }, async (steps) => {
    const { members: [one, two], settled } = steps;
    await steps.startAll();
    using cleanup = new DisposableStack();
    const [narrow, wide, atTwo] = [one, one, two].map(({ member }) =>
      cleanup.adopt(new PopRequests(member.address, "broker-a"), (requests) => requests.close())
    );
    for (const [requests, tags] of [[narrow, "paid"], [wide, "*"]] as const) {
      const { code, body } = consumerHeartbeat(tags, "CONSUME_POP", { group: "G", from: "first" }, [
        subscriptionOf("T", tags, 1),
      ]);
      await requests.ask(code, {}, body);
    }
    await wide.send("T", ["untagged"]);
    const modes = join(two.member.store, "config", "messageRequestMode.json");
    await eventually(async () => existsSync(modes) && readFileSync(modes, "utf8").includes("paid"));
    await steps.elect(2);
    await settled(2, [1, 2]);

    assert.deepEqual((await atTwo.pop("T", "G", { exp: "paid", expType: "TAG" })).messages, []);
    assert.deepEqual((await atTwo.popAll("T", "G", 1)).map(({ body }) => body), ["untagged"]);
  }),
);

test(
  "a pop that no slave has confirmed fails, and costs its messages no attempt",
  { timeout },
  withSet({ pairs: [...PAIRS, "slaveTimeout=5000"] }, async (steps) => {
    const { members: [one] } = steps;
    await steps.startAll();
    using cleanup = new DisposableStack();
    const requests = cleanup.adopt(
      new PopRequests(one.member.address, "broker-a"),
      (opened) => opened.close(),
    );
    await requests.send("T", ["unseen"]);
    one.cutLog();
    // Without the controller, the silent slave stays in the in-sync set.
    one.cutController();
    const failed = await requests.pop("T", "G");
    assert.equal(failed.code, ResponseCode.SERVICE_NOT_AVAILABLE);
    const { body } = await requests.ask(RequestCode.LIST_PENDING_MESSAGES, {
      consumerGroup: "G",
      maxCount: "9",
    });
    assert.deepEqual(JSON.parse(String(Buffer.from(body))).messages.map(({ attempts }) => attempts), [0]);
  }),
);

test(
  "a group whose first pop was just before a failover gets all that was sent after it",
  { timeout },
  withSet({ pairs: [...PAIRS, "initPopOffsetByCheckMsgInMem=false"] }, async (steps) => {
    const { members: [one, two], settled } = steps;
    await steps.startAll();
    using cleanup = new DisposableStack();
    const [atOne, atTwo] = [one, two].map(({ member }) =>
      cleanup.adopt(new PopRequests(member.address, "broker-a"), (requests) => requests.close())
    );
    const newest = { initMode: "1", invisibleTime: "600000" };
    const sent = Array.from({ length: 10 }, (_, index) => String(index));
    await atOne.send("T", ["older", "newest"]);
    assert.deepEqual((await atOne.popAll("T", "G", 1, newest)).map(({ body }) => body), ["newest"]);
    await atOne.send("T", sent);
    await steps.elect(2);
    await settled(2, [2]);
    assert.deepEqual((await atTwo.popAll("T", "G", sent.length, newest)).map(({ body }) => body), sent);
  }),
);
