// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { encodeSource } from "../../../src/amqp/wire/terminus.ts";
import { WINDOWS } from "./raw_client.ts";
import { amqpTest } from "./world.ts";

amqpTest(
  "a settled message that waits for the session window counts as buffered",
  [],
  async ({ raw, connect, metric, metricIs }) => {
    await connect().send("q", { body: "x".repeat(200_000) });
    const narrow = { ...WINDOWS, incoming_window: 1 };
    const client = raw().begin({}, narrow);
    const source = encodeSource({ address: "q" });
    client.write("attach", { name: "c", handle: 0, role: true, snd_settle_mode: 1, source });
    await client.write("flow", { ...narrow, handle: 0, delivery_count: 0, link_credit: 1 }).next("transfer");
    await metricIs(1, "messages_out_total", { event: "acknowledged" });
    assert.ok(await metric("buffered_bytes", { direction: "out" }) >= 200_000);
    client.socket.destroy();
    await metricIs(0, "buffered_bytes", { direction: "out" });
  },
);

amqpTest("the selectors of all consumers have a limit together", [], async ({ raw, connect, metricIs }) => {
  const selector = `a = '${"x".repeat(16_378)}'`;
  const client = raw().begin();
  const source = encodeSource({ address: "q", selector });
  await connect().send("q", {});
  for (let handle = 0; handle <= 256; handle++) {
    client.write("attach", { name: "c", handle, role: true, source });
  }
  const { handle, error } = (await client.next("detach")).fields;
  assert.equal(handle, 256);
  assert.match(error.description, /selectors of all consumers/);
  await metricIs(257, "links", { role: "consumer" });
  client.socket.destroy();
  await metricIs(0, "links", { role: "consumer" });
  const other = raw().begin().write("attach", { name: "c", handle: 0, role: true, source });
  assert.ok((await other.next("attach")).fields.source);
});

amqpTest(
  "a handle is not used again while its detach waits for the window",
  [],
  async ({ raw, connect, metricIs }) => {
    await connect().send("q", { body: "x".repeat(200_000) });
    const narrow = { ...WINDOWS, incoming_window: 1 };
    const client = raw().begin({}, narrow).consumer(0, "q", 1, narrow);
    const first = await client.next("attach");
    await client.next("transfer");
    client.write("detach", { handle: 0, closed: true });
    await metricIs(0, "links", { role: "consumer" });
    await client.producer(1, "q");
    assert.notEqual((await client.next("attach")).fields.handle, first.fields.handle);
  },
);
