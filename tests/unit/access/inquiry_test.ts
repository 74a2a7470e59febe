// SPDX-License-Identifier: Apache-2.0
/** The rights to ask where a message is, and to decide about one. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import type { Fields } from "../../../src/protocol/header.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { bodyBytes } from "../../harness/memory_connection.ts";
import { allow, CLOSED, type ClosedBroker, pop, send, signed, withBroker } from "./closed_broker.ts";

const PAIRS = [...CLOSED, "timerWheelEnable=true"];

async function furnish(broker: ClosedBroker): Promise<void> {
  for (const topic of ["a", "b"]) {
    assert.equal(
      await broker.codeOf(signed("root", send(topic, { i: `KEYS\x01k\x02UNIQ_KEY\x01${topic}\x02` }))),
      0,
    );
    for (const group of ["G", "H"]) {
      assert.equal(await broker.codeOf(signed("root", pop(group, topic, { initMode: "0" }))), 0);
    }
  }
}

test("a search in all topics shows only the messages and groups that its user may see", () =>
  withBroker(PAIRS, async (broker) => {
    await furnish(broker);
    await broker.addUser("team", allow("Topic:a", "Sub"), allow("Group:G", "Sub"));
    await broker.addUser("nobody", allow("Topic:c", "Sub"));
    const locate = (fields: Fields) => ({
      code: RequestCode.LOCATE_MESSAGES,
      fields: { maxCount: "9", ...fields },
    });
    const found = async (user: string, fields: Fields) =>
      JSON.parse(String(Buffer.from(bodyBytes(await broker.ask(signed(user, locate(fields))))))).messages;
    const seen = async (user: string, fields: Fields) =>
      (await found(user, fields)).map(({ topic, groups }) => `${topic} ${groups.map(({ group }) => group)}`);
    assert.deepEqual(await seen("root", { key: "k" }), ["a G,H", "b G,H"]);
    assert.deepEqual(await seen("team", { key: "k" }), ["a G"]);
    assert.deepEqual(await seen("nobody", { key: "k" }), []);
    const [{ place }] = await found("root", { key: "b" });
    assert.deepEqual(await seen("team", { physicalOffset: String(place.physicalOffset) }), []);
    assert.equal(
      await broker.codeOf(signed("team", locate({ key: "k", topic: "b" }))),
      ResponseCode.NO_PERMISSION,
    );
    assert.notEqual(await broker.codeOf(locate({ key: "k" })), ResponseCode.SUCCESS);
  }));

test("skipping and dropping need Update, and a resend the right on the letter's own topic", () =>
  withBroker(PAIRS, async (broker) => {
    await furnish(broker);
    await broker.addUser(
      "consumer",
      allow("Topic:a", "Sub"),
      allow("Topic:%DLQ%G", "Sub"),
      allow("Group:G", "Sub"),
    );
    await broker.addUser("operator", allow("Topic:*", "Update"), allow("Group:G", "Update"));
    const ask = (user: string, code: number, fields: Fields) =>
      broker.ask(signed(user, { code, fields: { consumerGroup: "G", queueId: "0", ...fields } }));
    const skip = async (user: string, topic: string) =>
      (await ask(user, RequestCode.SKIP_MESSAGE, { topic, offset: "0", deadLetter: "true" })).code;
    assert.deepEqual(
      [await skip("consumer", "a"), await skip("operator", "a"), await skip("operator", "b")],
      [16, 0, 0],
    );
    const settle = async (user: string, action: string, topic: string, offsets: string) => {
      const answer = await ask(user, RequestCode.SETTLE_DEAD_LETTERS, { action, topic, offsets });
      if (answer.code !== 0) return answer.code;
      return JSON.parse(String(Buffer.from(bodyBytes(answer)))).letters[0].error ?? "done";
    };
    assert.equal(await settle("consumer", "drop", "", "0"), ResponseCode.NO_PERMISSION);
    assert.equal(await settle("consumer", "resend", "b", "1"), ResponseCode.NO_PERMISSION);
    assert.equal(await settle("consumer", "resend", "a", "1"), "it does not come from a");
    assert.equal(await settle("consumer", "resend", "a", "0"), "done");
    assert.equal(await settle("operator", "drop", "", "1"), "done");
    assert.equal(await settle("operator", "drop", "", "1,x"), ResponseCode.SYSTEM_ERROR);
  }));

test("the effect of a reset needs Get on its group and its topic", () =>
  withBroker(PAIRS, async (broker) => {
    await furnish(broker);
    await broker.addUser("team", allow("Topic:a", "Get"), allow("Group:G", "Get"));
    const ask = (consumerGroup: string, topic: string) =>
      broker.codeOf(signed("team", {
        code: RequestCode.GET_RESET_EFFECT,
        fields: { consumerGroup, topic, keepsPending: "false", passesRetries: "true" },
        body: Buffer.from(`{"targets":[[0,1]]}`),
      }));
    assert.deepEqual([await ask("G", "a"), await ask("G", "b"), await ask("H", "a")], [0, 16, 16]);
  }));
