// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { startTestBroker } from "../../../src/testing/mod.ts";
import { runTypeScript } from "./example.ts";

test("the MQTT example passes a message in each direction", { timeout: 240_000 }, async () => {
  await using broker = await startTestBroker();
  assert.deepEqual(await runTypeScript("mqtt", broker.nameServers, broker.mqttAddress!), [
    "service got 17.5 C from kitchen",
    "device got MqttCommands/kitchen/heating: on",
  ]);
});
