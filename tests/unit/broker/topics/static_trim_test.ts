// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { Mappings } from "../../../../src/broker/topics/static/mappings.ts";
import {
  StaticTopics,
  type StaticTopicsOptions,
} from "../../../../src/broker/topics/static/static_topics.ts";
import { topicQueueMappingFromJson } from "../../../../src/protocol/bodies/topic_queue_mapping.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";

test("the oldest physical queue is forgotten only when its master says that it has expired", async () => {
  const files = new MemoryFiles();
  const clock = new ManualClock();
  files.makeDirectory("/config");
  const mappings = new Mappings(files, clock, "/config");
  const items = [{ gen: 0, bname: "a", logicOffset: 0 }, { gen: 1, bname: "b", logicOffset: 10_000 }];
  mappings.set("T", topicQueueMappingFromJson({ topic: "T", bname: "b", hostedQueues: { 0: items } }));
  const trim = async (brokerId: number | undefined, minOffset: number) => {
    const brokerAddrs = new Map(brokerId === undefined ? [] : [[brokerId, "127.0.0.1:1"]]);
    const request = (_: string, { code }: { code: number }) =>
      Promise.resolve({
        code: 0,
        fields: { offset: `${code === RequestCode.GET_MIN_OFFSET ? minOffset : 5}` },
      });
    const routes = { read: () => Promise.resolve({ brokerDatas: [{ brokerName: "a", brokerAddrs }] }) };
    const options = { clock, client: { request }, routes, topics: { mappings, touch() {} }, isSlave: false };
    await new StaticTopics(options as unknown as StaticTopicsOptions).trim();
    return new Mappings(files, clock, "/config").get("T")!.hostedQueues.get(0)!.map(({ bname }) => bname);
  };
  assert.deepEqual(await trim(undefined, 5), ["a", "b"]);
  assert.deepEqual(await trim(1, 5), ["a", "b"]);
  assert.deepEqual(await trim(0, 4), ["a", "b"]);
  assert.deepEqual(await trim(0, 5), ["b"]);
  assert.deepEqual(await trim(0, 5), ["b"]);
});
