// SPDX-License-Identifier: Apache-2.0
/** Replays requests recorded against an Apache RocketMQ 5.4.0 broker. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import answers from "../../golden/broker/answers.json" with { type: "json" };
import { CONFIGURATION, shown, steps } from "../../golden/broker/conversation.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { MemoryBroker, memoryBrokerConfig } from "../../harness/memory_broker.ts";
import { bodyBytes } from "../../harness/memory_connection.ts";
import { MemoryFiles } from "../../harness/memory_files.ts";

/** Where rmq departs from Apache on purpose, so that a consumer neither misses messages nor stands still. */
const DEPARTURES = new Map([
  // A new group gets the end of an empty queue.
  ["query offset queueId=1", /^0 offset=0$/],
  // A subscription by tag that is newer than the last heartbeat is served.
  ["pull consumerGroup=s sysFlag=0 subVersion=6", /^0 .* nextBeginOffset=32 .* T\/0@31=m31\*0$/],
  // A member is served with the filter that it has reported last, whatever its clock says.
  ["after an older subscription: pull consumerGroup=s sysFlag=0", /^0 .* T\/0@1=m1\*0 … 13 … /],
]);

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
      const departure = DEPARTURES.get(name);
      if (departure === undefined) assert.equal(shown(answer), recorded.get(name));
      else assert.match(shown(answer), departure);
    });
  }
});
