// SPDX-License-Identifier: Apache-2.0
/** Real MQTT clients publish to `up/NAME/temp`; a RocketMQ consumer and producer answer on `down/NAME/led`. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import mqtt from "mqtt";
import { Consumer, Producer } from "../../src/client/mod.ts";
import { startTestBroker } from "../../src/testing/mod.ts";
import { opensslTest, withAuthority } from "../harness/certificates.ts";
import { testUnless } from "../harness/skips.ts";
import { fetchJars, startJava } from "../harness/processes/apache.ts";
import { Child, PATIENCE_MS, runToEnd } from "../harness/processes/child.ts";
import { PYTHON_ENV, whyNoPython } from "./python_packages.ts";
import { interopTest } from "./suite.ts";

const SOURCES = fileURLToPath(new URL("mqtt", import.meta.url));
const PATIENT = { timeout: 2 * PATIENCE_MS };
const TOPICS = ["up", "down"];

async function withService(
  config: Record<string, string>,
  run: (port: string) => Promise<void>,
): Promise<void> {
  await using broker = await startTestBroker({ topics: TOPICS, config });
  const { nameServers } = broker;
  const producer = new Producer({ nameServers, group: "service" });
  const consumer = new Consumer({
    nameServers,
    group: "service",
    subscriptions: { up: "*" },
    from: "first",
    async onMessages(messages) {
      for (const { body, properties } of messages) {
        await producer.send({ topic: "down", tags: properties.get("TAGS")!.replace("temp", "led"), body });
      }
    },
  });
  await consumer.start();
  try {
    await run(broker.mqttAddress!.split(":")[1]);
  } finally {
    await consumer.stop();
    producer.stop();
  }
}

async function outputOf(child: Child): Promise<string[]> {
  const lines: string[] = [];
  child.onLine((line) => lines.push(line));
  assert.equal(await child.ended, "exit code 0", child.tail());
  return lines;
}

const noMosquitto = spawnSync("mosquitto_pub", ["--help"]).error && "mosquitto_pub is not on the PATH";

testUnless(noMosquitto)(
  "mosquitto_pub and mosquitto_sub, with each protocol version",
  PATIENT,
  () =>
    withService({}, async (port) => {
      for (const [qos, version] of ["31", "311", "5"].entries()) {
        const server = ["-h", "127.0.0.1", "-p", port, "-V", version];
        const session = [...server, "-i", version, "-c", "-q", "1", "-t", `down/${version}/#`];
        await runToEnd("mosquitto_sub", [...session, "-E"], { name: "mosquitto_sub" });
        await runToEnd("mosquitto_pub", [...server, "-q", `${qos}`, "-t", `up/${version}/temp`, "-m", "21"], {
          name: "mosquitto_pub",
        });
        const subscriber = new Child("mosquitto_sub", [...session, "-v", "-C", "1"], {
          name: "mosquitto_sub",
        });
        assert.deepEqual(await outputOf(subscriber), [`down/${version}/led 21`]);
      }
    }),
);

opensslTest(
  "mqtt.js over TCP, TLS, WebSocket and secure WebSocket",
  PATIENT,
  () =>
    withAuthority((authority) => {
      const { certPath, keyPath } = authority.issue("server");
      const ca = readFileSync(authority.certPath);
      return withService({ "tls.server.certPath": certPath, "tls.server.keyPath": keyPath }, async (port) => {
        for (const scheme of ["mqtt", "mqtts", "ws", "wss"]) {
          for (const protocolVersion of [4, 5] as const) {
            const name = scheme + protocolVersion;
            // Bun's own `ws` takes the authority under `tls`.
            const options = { protocolVersion, reconnectPeriod: 0, ca, wsOptions: { ca, tls: { ca } } };
            const client = await mqtt.connectAsync(`${scheme}://127.0.0.1:${port}`, options);
            await client.subscribeAsync(`down/${name}/#`, { qos: 1 });
            const answer = new Promise((resolve) =>
              client.once("message", (topic, body) => resolve(`${topic} ${body}`))
            );
            await client.publishAsync(`up/${name}/temp`, "21", { qos: 2 });
            assert.equal(await answer, `down/${name}/led 21`);
            await client.endAsync();
          }
        }
      });
    }),
);

testUnless(whyNoPython())("Paho Python", PATIENT, () =>
  withService({}, async (port) => {
    const child = new Child("python3", [join(SOURCES, "paho_client.py"), port], {
      name: "python",
      env: PYTHON_ENV,
    });
    assert.deepEqual(await outputOf(child), ["down/python3/led 21", "down/python5/led 21"]);
  }));

interopTest(
  "Paho Java, with Apache's consumer and producer",
  { needs: ["5.5.0"], isLong: true },
  async () => {
    const classes = join(await fetchJars("paho-1.2.5", join(SOURCES, "pom.xml"), ""), "*");
    await using broker = await startTestBroker({ topics: TOPICS });
    const options = { name: "java", home: join(broker.storeDirectory, "java"), classes };
    const child = await startJava("5.5.0", join(SOURCES, "PahoBridge.java"), [
      broker.nameServers,
      broker.mqttAddress!,
    ], options);
    const lines = (await outputOf(child)).filter((line) => line.startsWith("got "));
    assert.deepEqual(lines, ["got down/java3/led 21", "got down/java5/led 22 echo=°C"]);
  },
);
