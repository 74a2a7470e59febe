// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { create, fromBinary } from "@bufbuild/protobuf";
import { Language, SettingsSchema } from "../../../src/grpc/generated/definition_pb.ts";
import { writeServerSettings } from "../../../src/grpc/messaging/client_settings.ts";
import { PREFIX_BYTES, Writer } from "../../../src/grpc/wire/writer.ts";
import { groupConfig } from "../../../src/protocol/bodies/subscription_group.ts";

function settingsFor(language: Language, version: string, group = groupConfig("g")): unknown {
  const asked = create(SettingsSchema, {
    userAgent: { language, version },
    pubSub: { case: "subscription", value: {} },
  });
  const settings = { grpcMaxPollingMs: 1000, grpcReceiveBatchSize: 32 };
  const writer = writeServerSettings(new Writer(), asked, settings as never, group);
  return fromBinary(SettingsSchema, writer.finish().subarray(PREFIX_BYTES));
}

const strategyFor = (language: Language, version: string) =>
  settingsFor(language, version).backoffPolicy.strategy;

test("the Node.js client gets the default retry delays in a form that it follows", () => {
  assert.equal(strategyFor(Language.JAVA, "1.0.8").case, "customizedBackoff");
  for (const [version, expected] of Object.entries({ "1.0.8": [1000n, 793_250n], "2.0.0": [1n, 793n] })) {
    const { initial, max } = strategyFor(Language.NODE_JS, version).value;
    assert.deepEqual([initial?.seconds, max?.seconds], expected);
  }
});

test("only the Go client receives the messages of an orderly group one at a time", () => {
  const batchSize = (language: Language, consumeMessageOrderly: boolean) =>
    settingsFor(language, "5.1.4", { ...groupConfig("g"), consumeMessageOrderly }).pubSub.value
      .receiveBatchSize;
  assert.equal(batchSize(Language.GOLANG, true), 1);
  assert.equal(batchSize(Language.GOLANG, false), 32);
  assert.equal(batchSize(Language.JAVA, true), 32);
});
