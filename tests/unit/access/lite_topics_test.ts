// SPDX-License-Identifier: Apache-2.0
/** The rights to a parent topic decide on its lite topics, under whichever name a request reaches them. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { liteQueueOf } from "../../../src/protocol/lite.ts";
import { encodeProperties } from "../../../src/protocol/message/properties.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { bodyBytes } from "../../harness/memory_connection.ts";
import { pullCommand } from "../../harness/requests.ts";
import { allow, CLOSED, type ClosedBroker, send, signed, withBroker } from "./closed_broker.ts";

const LITE = [...CLOSED, "enableLmq=true", "enableMultiDispatch=true"];
const CHILD = liteQueueOf("chats", "alice");

const withProperties = (properties: Record<string, string>) => ({
  i: encodeProperties(new Map(Object.entries(properties))),
});

function createParent(broker: ClosedBroker): Promise<void> {
  return broker.asRoot(RequestCode.UPDATE_AND_CREATE_TOPIC, {
    topic: "chats",
    defaultTopic: "TBW102",
    readQueueNums: "1",
    writeQueueNums: "1",
    perm: "6",
    topicFilterType: "SINGLE_TAG",
    order: "false",
    attributes: "+message.type=LITE",
  });
}

test("the light queue of a lite topic needs exactly the right to read its parent", () =>
  withBroker(LITE, async (broker) => {
    await createParent(broker);
    assert.equal(
      await broker.codeOf(signed("root", send("chats", withProperties({ __LITE_TOPIC: "alice" })))),
      0,
    );
    const group = allow("Group:g", "Sub");
    await broker.addUser("denied", group, allow("Topic:*", "Sub"), {
      ...allow("Topic:chats", "Sub"),
      decision: "Deny",
    });
    await broker.addUser("allowed", group, allow("Topic:chats", "Sub"));
    const { code, fields } = pullCommand({ group: "g", topic: CHILD });
    assert.equal(await broker.codeOf(signed("denied", { code, fields })), ResponseCode.NO_PERMISSION);
    assert.equal(await broker.codeOf(signed("allowed", { code, fields })), ResponseCode.SUCCESS);
  }));

test("a resend to a lite topic needs the right to send to its parent", () =>
  withBroker(LITE, async (broker) => {
    await createParent(broker);
    const group = { groupName: "g", attributes: { "+lite.bind.topic": "chats" } };
    const body = Buffer.from(JSON.stringify(group));
    const create = { code: RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, fields: {}, body };
    const child = { __LITE_TOPIC: "alice" };
    const letter = send("%DLQ%g", withProperties({ ...child, RETRY_TOPIC: "chats" }));
    for (const command of [create, send("chats", withProperties(child)), letter]) {
      assert.equal(await broker.codeOf(signed("root", command)), 0);
    }
    const reading = [allow("Group:g", "Sub"), allow("Topic:%DLQ%g", "Sub")];
    await broker.addUser("consumer", ...reading, allow("Topic:chats", "Sub"));
    await broker.addUser("owner", ...reading, allow("Topic:chats", "Sub", "Pub"));
    const resend = async (user: string) => {
      const fields = { consumerGroup: "g", queueId: "0", action: "resend", topic: "chats", offsets: "0" };
      const answer = await broker.ask(signed(user, { code: RequestCode.SETTLE_DEAD_LETTERS, fields }));
      return JSON.parse(String(Buffer.from(bodyBytes(answer)))).letters[0].error ?? "done";
    };
    assert.equal(await resend("consumer"), "a resend to a lite topic needs the right Pub on chats");
    assert.equal(await resend("owner"), "done");
  }));

test("a message of another topic can't enter a lite topic by posing as a retry", () =>
  withBroker(LITE, async (broker) => {
    await createParent(broker);
    const properties = withProperties({ __LITE_TOPIC: "alice", INNER_MULTI_DISPATCH: `${CHILD},%LMQ%x` });
    const request = send("other", { ...properties, j: "1" });
    assert.equal(await broker.codeOf(signed("root", request)), ResponseCode.MESSAGE_ILLEGAL);
  }));
