// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { ACCESS_CONTROL, ROOT } from "../../grpc/world.ts";
import { startTestCluster } from "../../../harness/cluster.ts";
import { assertDocumented, Rmq } from "./rmq.ts";

const SLOW = { timeout: 300_000 };
const PORTS = ["grpcServerPort=0", "mqttPort=0", "amqpPort=0"];
const PROTOCOLS = ["remoting", "gRPC", "MQTT", "AMQP"];

interface Check {
  code: string;
  finding: string;
  values: { protocol?: string };
}

async function probe(rmq: Rmq, ...options: string[]): Promise<{ status: number; checks: Check[] }> {
  const { status, out } = await rmq.run(["doctor", "--probe", "--json", ...options]);
  const report = JSON.parse(out);
  await assertDocumented(["doctor"], report);
  return { status, checks: report.checks.filter(({ code }: Check) => code.startsWith("probe")) };
}

function assertAllAre(code: string, checks: Check[]): void {
  const outcomes = checks.map(({ code, values }) => `${values.protocol} ${code}`);
  assert.deepEqual(outcomes, PROTOCOLS.map((name) => `${name} ${code}`), JSON.stringify(checks));
}

test(
  "a probe passes through every protocol under TLS and access control, and leaves no group",
  SLOW,
  async () => {
    const secured = Object.entries(ACCESS_CONTROL).map(([key, value]) => `${key}=${value}`);
    const closed = ["autoCreateTopicEnable=false", "autoCreateSubscriptionGroup=false"];
    const cluster = await startTestCluster(...PORTS, ...secured, ...closed);
    try {
      const rmq = new Rmq(cluster.nameServer.address);
      const secret = join(cluster.directory, "secret");
      writeFileSync(secret, ROOT.secretKey);
      const signed = ["--access-key", ROOT.accessKey, "--secret-key-file", secret, "--timeout", "30s"];
      assertAllAre("probeOk", (await probe(rmq, ...signed, "--tls-verify", "none")).checks);
      assertAllAre("probeOk", (await probe(rmq, ...signed)).checks);
      assert.match(await rmq.ok("message", "tail", "RMQ_PROBE", "--json", ...signed), /^(.+\n){8}$/);
      assert.doesNotMatch(await rmq.ok("group", "list", ...signed), /RMQ_PROBE/);

      const unsigned = await probe(rmq);
      assert.deepEqual([unsigned.status, unsigned.checks.map(({ code }) => code)], [1, ["probeImpossible"]]);
    } finally {
      await cluster.stop();
    }
  },
);

test("a synchronous master without its slave fails every probe", SLOW, async () => {
  const cluster = await startTestCluster(...PORTS, "brokerRole=SYNC_MASTER");
  try {
    const rmq = new Rmq(cluster.nameServer.address);
    await rmq.ok("topic", "create", "RMQ_PROBE", "--queues", "1", "--timeout", "30s");
    const { status, checks } = await probe(rmq, "--timeout", "2s");
    assert.equal(status, 1);
    assertAllAre("probeFailed", checks);
    assert.match(checks[0].finding, /SLAVE_NOT_AVAILABLE/);
  } finally {
    await cluster.stop();
  }
});
