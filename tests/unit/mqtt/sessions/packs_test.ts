// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { PackWriter, unpack } from "../../../../src/mqtt/sessions/packs.ts";

const ROW = { clientId: "device", expirySeconds: 60, keepAliveSeconds: 30, subscriptions: [] };

test("a pack keeps when a session connected, and whether it may have an older one", () => {
  for (const given of [{}, { connectedMs: 5 }, { connectedMs: 5, mayHaveOlder: true }]) {
    const writer = new PackWriter();
    writer.add({ ...ROW, ...given });
    const { connectedMs, mayHaveOlder } = unpack("device", writer.text.split("\n")[1]);
    assert.deepEqual([connectedMs, mayHaveOlder], [given.connectedMs, given.mayHaveOlder]);
  }
});
