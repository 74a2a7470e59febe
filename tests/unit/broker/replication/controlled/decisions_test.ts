// SPDX-License-Identifier: Apache-2.0
/** An operator's decisions about single messages in a controlled set. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { adminPeer } from "../../../../../src/requests/ask.ts";
import { liteQueueOf } from "../../../../../src/protocol/lite.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../../../src/remoting/client.ts";
import { createGroup, createLiteGroup, createTopic, LITE_TOPICS } from "../../../grpc/world.ts";
import { PopRequests } from "../../../../harness/pop_requests.ts";
import { TIMEOUT_MS, withSet } from "./set_steps.ts";

const PAIRS = [
  "controllerHeartBeatTimeoutMills=600000",
  "haMaxTimeSlaveNotCatchup=600000",
  "slaveTimeout=600000",
];

test(
  "skipped messages, and resent and dropped dead letters, stay so after a failover",
  { timeout: TIMEOUT_MS },
  withSet({ pairs: PAIRS }, async (steps) => {
    await steps.startAll();
    using cleanup = new DisposableStack();
    const [atOne, atTwo] = steps.members.map(({ member }) =>
      cleanup.adopt(new PopRequests(member.address, "broker-a"), (requests) => requests.close())
    );
    const ask = async (at: PopRequests, code: number, fields = {}) => {
      const answer = await at.ask(code, { consumerGroup: "G", topic: "T", queueId: "0", ...fields });
      assert.equal(answer.code, 0, answer.remark);
      return JSON.parse(String(Buffer.from(answer.body)));
    };
    await atOne.send("T", ["resent", "dropped", "dead", "skipped", "held"]);
    await atOne.popAll("T", "G", 5, { invisibleTime: "600000" });
    for (const offset of [0, 1, 2, 3]) {
      await ask(atOne, RequestCode.SKIP_MESSAGE, { offset: String(offset), deadLetter: String(offset < 3) });
    }
    await ask(atOne, RequestCode.SETTLE_DEAD_LETTERS, { action: "resend", offsets: "0" });
    await ask(atOne, RequestCode.SETTLE_DEAD_LETTERS, { action: "drop", offsets: "1" });
    await steps.elect(2);
    await steps.settled(2, [1, 2]);

    const { groups: [{ ready, unacknowledged, retrying, dead }] } = await ask(
      atTwo,
      RequestCode.GET_GROUP_STATUS,
    );
    assert.deepEqual([ready, unacknowledged, retrying, dead], [0, 1, 1, 1]);
    const { letters } = await ask(atTwo, RequestCode.SETTLE_DEAD_LETTERS, {
      action: "resend",
      offsets: "0,1",
    });
    assert.deepEqual(letters.map(({ error }) => error), [
      "it was resent meanwhile",
      "it was dropped meanwhile",
    ]);
    assert.deepEqual((await atTwo.popAll("T", "G", 1)).map(({ body }) => body), ["resent"]);
  }),
);

test(
  "letters resent to a broadcasting group and to a lite topic reach them after a failover",
  { timeout: TIMEOUT_MS },
  withSet({ pairs: [...PAIRS, ...LITE_TOPICS] }, async (steps) => {
    await steps.startAll();
    using cleanup = new DisposableStack();
    const [atOne, atTwo] = steps.members.map(({ member }) =>
      cleanup.adopt(new PopRequests(member.address, "broker-a"), (requests) => requests.close())
    );
    const client = cleanup.adopt(new RemotingClient(), (client) => client.close());
    const [one, two] = steps.members;
    const admin = adminPeer(client, one.member.address, TIMEOUT_MS);
    await createTopic(admin, "L", "LITE", 1);
    await createLiteGroup(admin, "lite", "L");
    await createGroup(admin, "G", { attributes: new Map([["+delivery", "broadcast"]]) });
    const decide = async (code: number, consumerGroup: string, topic: string, fields: object) => {
      const answer = await atOne.ask(code, { consumerGroup, topic, queueId: "0", ...fields });
      assert.equal(answer.code, 0, answer.remark);
    };
    const skip = { offset: "0", deadLetter: "true" };
    const resend = { action: "resend", offsets: "0" };
    const pop = async (at: PopRequests, topic: string, group: string, count: number, receiver = "a") =>
      (await at.popAll(topic, group, count, { receiver, invisibleTime: "600000" })).map(({ body }) => body);

    await atOne.send("T", ["to all"]);
    for (const member of ["a", "b"]) await pop(atOne, "T", "G", 1, member);
    await decide(RequestCode.SKIP_MESSAGE, "G", "T", skip);
    await decide(RequestCode.SETTLE_DEAD_LETTERS, "G", "T", resend);
    assert.deepEqual(await pop(atOne, "T", "G", 1), ["to all"]);
    const child = liteQueueOf("L", "a");
    await steps.send(one, "to one", { topic: "L", properties: { __LITE_TOPIC: "a" } });
    await pop(atOne, child, "lite", 1);
    await decide(RequestCode.SKIP_MESSAGE, "lite", child, skip);
    await decide(RequestCode.SETTLE_DEAD_LETTERS, "lite", "L", resend);
    await steps.elect(2);
    await steps.settled(2, [1, 2]);

    assert.deepEqual(await pop(atTwo, "T", "G", 1, "b"), ["to all"]);
    assert.equal(await two.member.api.maxOffset(child, 0), 2);
    assert.deepEqual(await pop(atTwo, child, "lite", 1), ["to one"]);
  }),
);
