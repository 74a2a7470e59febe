// SPDX-License-Identifier: Apache-2.0
/** Stock clients of each protocol far above their user's rates. They slow down or back off, and lose nothing. */
import assert from "node:assert/strict";
import mqtt from "mqtt";
import { adminPeer } from "../../src/requests/ask.ts";
import { changeQuota, quotaUses } from "../../src/admin/quotas.ts";
import { RemotingClient } from "../../src/remoting/client.ts";
import { startTestBroker, type TestBroker } from "../../src/testing/mod.ts";
import { ACCESS_CONTROL, createTopic, ROOT } from "../unit/grpc/world.ts";
import { installOrSkip, notAllInterop, testUnless } from "../harness/skips.ts";
import { until } from "../harness/until.ts";
import { PATIENCE_MS } from "../harness/processes/child.ts";
import { installJava, installNode, type StartDriver } from "./grpc/driver.ts";
import { fetchQpid, startQpid } from "./jms/qpid.ts";

const TOPIC = "limited";
const RATE = 20;
const BODIES = Array.from({ length: 4 * RATE }, (_, at) => String(at));
const OPTIONS = { timeout: 600_000 };

const start: Record<string, StartDriver> = {};
const test = testUnless(
  notAllInterop ?? await installOrSkip("the gRPC clients and Qpid JMS", async () => {
    [start.Java, start.Node] = await Promise.all([installJava(), installNode(), fetchQpid("jakarta")]);
  }),
);

/** Afterwards each message must have been counted once in each direction, and the rates must have had an effect. */
async function withRates(run: (broker: TestBroker) => Promise<void>): Promise<void> {
  const config = { ...ACCESS_CONTROL, mqttPort: 0, amqpPort: 0 };
  await using broker = await startTestBroker({ config });
  const client = new RemotingClient({ credentials: ROOT });
  try {
    const admin = adminPeer(client, broker.brokerAddress, PATIENCE_MS);
    await createTopic(admin, TOPIC);
    const limits = { sendMessages: RATE, consumeMessages: RATE };
    await changeQuota(admin, { type: "User", name: ROOT.accessKey, limits });
    await run(broker);
    const uses = await quotaUses(admin);
    assert.deepEqual(uses.map(({ used }) => used), [BODIES.length, BODIES.length]);
    assert.ok(uses.some(({ delayed }) => delayed > 0));
  } finally {
    client.close();
  }
}

for (const language of ["Java", "Node"]) {
  test(
    `the gRPC client in ${language} backs off, and a rejected message is not stored`,
    OPTIONS,
    () =>
      withRates(async ({ storeDirectory, grpcAddress }) => {
        const driver = start[language](storeDirectory, grpcAddress!, TOPIC);
        // After its last attempt, the client leaves the retry to the application.
        const send = (body: string): Promise<unknown> =>
          driver.send(TOPIC, body).catch((error) => {
            assert.match(error.message, /has reached its quota sendMessages=20/);
            return send(body);
          });
        try {
          await driver.run("push", TOPIC, "group");
          await Promise.all(BODIES.map(send));
          const got = await driver.received("group", ...BODIES);
          assert.deepEqual(got.map(({ body }) => body).sort(), BODIES.toSorted());
        } finally {
          await driver.child.kill();
        }
      }),
  );
}

test(
  "Qpid JMS is slowed, and keeps the order",
  OPTIONS,
  () =>
    withRates(async ({ storeDirectory, amqpAddress }) => {
      const source = new URL("jms/Paced.java", import.meta.url);
      const args = [`amqp://${amqpAddress}`, ROOT.accessKey, ROOT.secretKey, "queue", `${BODIES.length}`];
      const java = await startQpid("jakarta", source, storeDirectory, ...args);
      const got: string[] = [];
      java.onLine((line) => line.startsWith("got ") && got.push(line.slice("got ".length)));
      assert.equal(await java.ended, "exit code 0", java.tail());
      assert.deepEqual(got, BODIES);
    }),
);

test(
  "MQTT.js is slowed at each QoS, and keeps the order",
  OPTIONS,
  () =>
    withRates(async ({ mqttAddress }) => {
      const login = { username: ROOT.accessKey, password: ROOT.secretKey, reconnectPeriod: 0 };
      const connect = () => mqtt.connectAsync(`mqtt://${mqttAddress}`, login);
      const [reader, writer] = [await connect(), await connect()];
      const got: string[] = [];
      reader.on("message", (_, payload) => got.push(String(payload)));
      await reader.subscribeAsync(`${TOPIC}/#`, { qos: 1 });
      await Promise.all(
        BODIES.map((body, at) => writer.publishAsync(`${TOPIC}/a`, body, { qos: at % 3 as 0 | 1 | 2 })),
      );
      await until(() => got.length === BODIES.length);
      assert.deepEqual(got, BODIES);
      await Promise.all([reader.endAsync(), writer.endAsync()]);
    }),
);
