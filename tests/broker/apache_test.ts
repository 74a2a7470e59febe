// SPDX-License-Identifier: Apache-2.0
/** Replays requests recorded against an Apache RocketMQ 5.4.0 broker. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import answers from "../golden/broker/answers.json" with { type: "json" };
import { CONFIGURATION, shown, steps } from "../golden/broker/conversation.ts";
import { ManualClock } from "../harness/manual_clock.ts";
import { MemoryBroker, memoryBrokerConfig } from "../harness/memory_broker.ts";
import { bodyBytes } from "../harness/memory_connection.ts";
import { MemoryFiles } from "../harness/memory_files.ts";

describe("responses match Apache's", () => {
  const recorded = new Map(Object.entries(answers));
  const former = new Map<string, Record<string, string>>();
  let broker: MemoryBroker;

  before(async () => {
    const config = memoryBrokerConfig(Object.entries(CONFIGURATION).map((pair) => pair.join("=")));
    broker = (await MemoryBroker.start(config, new MemoryFiles(), new ManualClock()))!;
  });
  after(() => broker.stop());

  for (const { name, code, fields, body } of steps) {
    test(name, async () => {
      const request = {
        code,
        fields: fields(former),
        body: body === undefined ? null : new TextEncoder().encode(body),
      };
      const response = (await broker.ask(request))!;
      const answer = { code: response.code, fields: response.fields ?? {}, body: bodyBytes(response) };
      former.set(name, answer.fields);
      assert.equal(shown(answer), recorded.get(name));
    });
  }
});
