// SPDX-License-Identifier: Apache-2.0
/**
 * Runs Eclipse Paho's interoperability tests, each against a fresh broker, and prints the line at which one fails.
 * Usage: deno run -A tests/interop/mqtt/paho_suite.ts CLONE_OF_paho.mqtt.testing [TEST...]
 */
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { adminPeer } from "../../../src/requests/ask.ts";
import { putTopic } from "../../../src/requests/topics.ts";
import { Perm, topicConfig } from "../../../src/protocol/bodies/topic_config.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { startTestBroker } from "../../../src/testing/mod.ts";
import { Client } from "../../unit/mqtt/client.ts";

/** The tests mostly sleep. */
const AT_ONCE = 6;
const TIMEOUT_MS = 100_000;

/** The suites set these globals only when they run as programs, which can't select one test. */
const RUN_ONE = `
import importlib, os, sys, unittest
suite = importlib.import_module(sys.argv[1])
prefix = suite.topic_prefix = "client_test5/" if sys.argv[1].endswith("5") else ""
suite.host, suite.port = "127.0.0.1", int(sys.argv[3])
suite.topics = [prefix + t for t in ("TopicA", "TopicA/B", "Topic/C", "TopicA/C", "/TopicA")]
suite.wildtopics = [prefix + t for t in ("TopicA/+", "+/C", "#", "/#", "/+", "+/+", "TopicA/#")]
suite.nosubscribe_topics = ("test/nosubscribe",)
suite.setData = lambda: None
result = unittest.main(module=suite, argv=["paho", "Test." + sys.argv[2]], exit=False).result
sys.stderr.flush()
os._exit(0 if result.wasSuccessful() else 1)
`;

const [clone, ...wanted] = process.argv.slice(2);
const cwd = join(clone, "interoperability");
const tests = ["client_test", "client_test5"].flatMap((suite) =>
  [...readFileSync(join(cwd, `${suite}.py`), "utf8").matchAll(/^ +def (test\w+)/gm)].map((
    [, name],
  ) => [suite, name])
).filter(([, name]) => wanted.length === 0 || wanted.includes(name));

async function run(suite: string, name: string): Promise<string> {
  const broker = await startTestBroker({ config: { mqttMaxKeepAliveSeconds: 60 } });
  // The suite needs a filter that is refused.
  const admin = new RemotingClient();
  await putTopic(
    adminPeer(admin, broker.brokerAddress, TIMEOUT_MS),
    topicConfig("test", { perm: Perm.WRITE }),
  )
    .finally(() => admin.close());
  // The suite waits half a second for a CONNACK, and the first one loads the server.
  await (await Client.to(broker.mqttAddress!).connect("first")).disconnect();
  const args = ["-c", RUN_ONE, suite, name, broker.mqttAddress!.split(":")[1]];
  return await new Promise<string>((resolve) => {
    execFile("python3", args, { cwd, timeout: TIMEOUT_MS }, (error, _, stderr) => {
      const where = /line (\d+), in test\w+\n(.*)/.exec(stderr)?.slice(1).map((part) => part.trim()).join(
        ": ",
      );
      const why = /^\w*(Error|Exception).*/m.exec(stderr)?.[0].slice(0, 100);
      resolve(error === null ? "ok" : error.killed ? "TIMEOUT" : `FAILED at line ${where} (${why})`);
    });
  }).finally(broker.stop);
}

await Promise.all(Array.from({ length: AT_ONCE }, async () => {
  for (let test = tests.shift(); test !== undefined; test = tests.shift()) {
    console.log(`${test.join(" ")}: ${await run(test[0], test[1])}`);
  }
}));
