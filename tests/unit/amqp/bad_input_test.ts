// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { AMQP_HEADER, encodeFrame, performatives, SASL_HEADER } from "../../../src/amqp/wire/frames.ts";
import { encodeSource, encodeTarget } from "../../../src/amqp/wire/terminus.ts";
import { Producer } from "../../../src/client/mod.ts";
import { SeededRandom } from "../../harness/seeded_random.ts";
import { until } from "../../harness/until.ts";
import { encoded, WINDOWS } from "./raw_client.ts";
import { amqpTest } from "./world.ts";

const hex = (text: string) => Buffer.from(text.replaceAll(" ", ""), "hex");

function frameOf(body: Buffer): Buffer {
  const head = encodeFrame(0, undefined, body.length);
  return Buffer.concat([head, body]);
}

amqpTest(
  "malformed input gets an error that names the cause",
  ["amqpIdleTimeoutMs=3000"],
  async ({ raw, connect, cluster, defer }) => {
    // Qpid JMS logs in at once, and opens the connection when it is first used.
    const unused = raw();
    unused.socket.write(SASL_HEADER);
    await unused.write("sasl_init", { mechanism: "ANONYMOUS" }).next("sasl_outcome");
    const silent = raw().begin();
    const older = raw();
    older.socket.write("AMQP\0\0\x09\x01");
    await until(() => older.isClosed);
    assert.deepEqual(older.header, AMQP_HEADER);
    const frames: [Buffer, RegExp][] = [
      [hex("7fffffff 02000000"), /framing-error a frame has 2147483647 bytes/],
      [hex("00000008 01000000"), /framing-error .*data offset/],
      [frameOf(hex("0053 7f 45")), /decode-error .*performative is unknown/],
      [frameOf(hex("0053 13 d0 00000004 7fffffff")), /decode-error .*more than 20000 values/],
      [frameOf(hex("0053 13 c0 0b 01 f0 00000005 7fffffff 40")), /decode-error .*more than 20000 values/],
      [frameOf(hex(`0053 13 ${"c0 ff 01 ".repeat(100)} 40`)), /decode-error .*nested/],
      [frameOf(hex("0053 13 c0 03 01 a1 ff")), /decode-error .*cut off/],
      [frameOf(hex("0053 16 45")), /decode-error the field handle/],
      [encodeFrame(0, performatives.detach({ handle: 7 })), /unattached-handle/],
      [encodeFrame(9, performatives.end()), /unexpected end frame on channel 9/],
    ];
    for (const [bytes, expected] of frames) {
      const client = raw().begin();
      client.socket.write(bytes);
      assert.match(await client.closeError(), expected);
    }

    const client = raw().begin();
    await client.producer(0, "q");
    for (
      const payload of [
        hex("ff"),
        hex("0053 77 b1 7fffffff"),
        hex("0053 60 45"),
        hex("0053 75 a0 01 00 0053 70 45 0053 75 a0 00"),
      ]
    ) {
      client.transfer(0, payload);
      assert.match(await client.outcome(), /decode-error the message is malformed/);
    }
    await assert.rejects(
      connect().receive({ address: "q", filter: { other: "x" } }),
      /not-implemented the filter other/,
    );

    const producer = new Producer({ nameServers: cluster.nameServer.address, group: "p", timeoutMs: 60_000 });
    defer(() => producer.stop());
    const properties = {
      jmsAmqp: "////",
      jmsTypes: "n:b",
      n: "1000",
      JMSPriority: "999",
      JMSExpiration: "soon",
    };
    await producer.send({ topic: "q", body: "forged", properties });
    const { bodies, got } = await connect().receive("q");
    assert.deepEqual([await bodies(1), got[0].message.priority, got[0].message.application_properties], [
      ["forged"],
      4,
      { n: "1000" },
    ]);
    assert.match(await silent.closeError(), /no frame within 3000 ms/);
    await assert.rejects(until(() => unused.isClosed, 500));
  },
);

amqpTest(
  "damaged conversations leave the worker running and nothing behind",
  [],
  async ({ raw, connect, metric, metricIs }) => {
    const message = encoded({ to: "fuzz", body: "text", application_properties: { a: 1 }, message_id: "id" });
    const frame = (name: string, fields: object, payload = Buffer.alloc(0) as Buffer) =>
      Buffer.concat([encodeFrame(0, performatives[name](fields), payload.length), payload]);
    const source = encodeSource({ address: "fuzz", isTopic: true, selector: "a = 1" });
    const first = Buffer.concat([
      frame("open", { container_id: "fuzz", idle_time_out: 1000 }),
      frame("begin", WINDOWS),
      frame("attach", { name: "c", handle: 1, role: true, source }),
      frame("attach", {
        name: "p",
        handle: 0,
        role: false,
        target: encodeTarget({ address: undefined, isDynamic: false }),
      }),
    ]);
    const second = Buffer.concat([
      frame("flow", { ...WINDOWS, handle: 1, delivery_count: 0, link_credit: 5, drain: true }),
      frame("transfer", { handle: 0, delivery_id: 0, delivery_tag: Buffer.of(0) }, message),
      frame("disposition", { role: true, first: 0, last: 3, settled: true }),
      frame("detach", { handle: 1, closed: true }),
      frame("end", {}),
    ]);
    const random = new SeededRandom(26);
    const damaged = (bytes: Buffer) => {
      const copy = Buffer.from(bytes);
      copy[random.between(0, copy.length - 1)] = random.between(0, 255);
      return copy;
    };
    await connect().send("fuzz", {});
    await Promise.all(Array.from({ length: 300 }, async (_, round) => {
      const [opening, rest] = round % 2 === 0 ? [damaged(first), second] : [first, damaged(second)];
      const client = raw();
      client.socket.write(Buffer.concat([AMQP_HEADER, opening]));
      if (opening === first) await client.next("flow");
      client.socket.end(rest);
      await until(() => client.isClosed);
    }));
    await metricIs(1, "connections");
    await metricIs(0, "links", { role: "consumer" });
    for (const direction of ["in", "out"]) await metricIs(0, "buffered_bytes", { direction });
    assert.equal(await metric("worker_failures_total"), 0);
    assert.deepEqual(await connect().send("fuzz", {}), ["accepted"]);
  },
);
