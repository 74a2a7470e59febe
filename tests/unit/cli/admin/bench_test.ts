// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { startTestCluster } from "../../../harness/cluster.ts";
import { Rmq } from "./rmq.ts";

const PATIENT = ["--timeout", "60s"];

function benchTest(name: string, pairs: string[], run: (rmq: Rmq) => Promise<void>): void {
  test(name, { timeout: 120_000 }, async () => {
    const cluster = await startTestCluster(...pairs);
    await run(new Rmq(cluster.nameServer.address)).finally(() => cluster.stop());
  });
}

benchTest("bench stores and reads exactly what it reports, and leaves no group behind", [], async (rmq) => {
  assert.match(await rmq.fails("bench", "consume"), /rmq-bench does not exist; run `rmq bench send` first/);
  const { send, consume, brokers: [broker] } = await rmq.json(
    "bench",
    "send",
    "--count",
    "500",
    "--size",
    "1000",
    ...PATIENT,
  );
  assert.deepEqual([send.messages, send.errors, consume], [500, [], null]);
  assert.ok(Math.abs(send.bytesPerSecond / send.messagesPerSecond - 1000) < 0.01);
  assert.ok(
    send.latencyMs.p50 > 0 && send.latencyMs.p50 <= send.latencyMs.p99 &&
      send.latencyMs.p99 <= send.latencyMs.max,
  );
  assert.ok(broker.logBytesPerMessage > 1000 && broker.logBytesPerMessage < 1300, JSON.stringify(broker));
  assert.ok(broker.cpuUsPerMessage > 0 && broker.cores > 0 && broker.memoryBytes > 0);

  for (const how of [["--batch", "32"], ["--pop", "2"]]) {
    const both = await rmq.json("bench", "both", "--count", "100", ...how, ...PATIENT);
    assert.deepEqual([both.send.messages, both.consume.messages, both.consume.missing], [100, 100, 0]);
    assert.ok(both.consume.latencyMs.p50 > 0);
  }
  const backlog = await rmq.json("bench", "consume", "--duration", "1h", ...PATIENT);
  assert.deepEqual([backlog.send, backlog.consume.messages, backlog.consume.latencyMs], [null, 700, null]);
  assert.match(
    await rmq.ok("bench", "consume", "--count", "70", ...PATIENT),
    /^consume +70 .*\n\nBROKER.*\nbroker-a +0 /m,
  );
  for (const kind of ["group", "topic"]) {
    assert.doesNotMatch(await rmq.ok(kind, "list", "--all"), /rmq-bench-/);
  }
});

benchTest(
  "bench asks before it sends to another topic, and ends with a result when it is stopped",
  [],
  async (rmq) => {
    await rmq.ok("topic", "create", "orders");
    assert.match(
      await rmq.fails("bench", "send", "orders"),
      /existing topic orders\? No terminal to confirm on/,
    );
    assert.match(await rmq.fails("bench", "consume", "orders"), /orders has no messages/);
    const { promise: stopRequested, resolve } = Promise.withResolvers<void>();
    const showProgress = (text: string) => void (/^[1-9]/.test(text) && resolve());
    const args = [
      "bench",
      "send",
      "orders",
      "--yes",
      "--rate",
      "1",
      "--duration",
      "1h",
      "--warm-up",
      "0s",
      "--json",
      ...PATIENT,
    ];
    const { status, out } = await rmq.run(args, { stopRequested, showProgress });
    assert.equal(status, 0);
    const { send, measuredMs } = JSON.parse(out);
    assert.ok(send.messages >= 1 && send.messages <= 1 + measuredMs / 1000, out);
    for (
      const wrong of [["--size", "3"], ["--rate", "0"], ["--duration", "10"], [
        "--size",
        "9000000",
        "--batch",
        "2",
      ]]
    ) {
      assert.match(await rmq.fails("bench", "send", ...wrong), new RegExp(wrong[0]));
    }
  },
);

benchTest("bench does not count a send that no slave confirms", ["brokerRole=SYNC_MASTER"], async (rmq) => {
  const { status, out, err } = await rmq.run(["bench", "send", "--count", "10", "--json", ...PATIENT]);
  assert.deepEqual([status, JSON.parse(out).send.messages], [1, 0]);
  assert.match(err, /10 not confirmed: SLAVE_NOT_AVAILABLE/);
});

benchTest("bench reports a rate that it did not reach", [], async (rmq) => {
  const { out } = await rmq.run(["bench", "send", "--rate", "1000000000", "--count", "10", ...PATIENT]);
  assert.match(out, /--rate 1000000000 was not reached/);
});
