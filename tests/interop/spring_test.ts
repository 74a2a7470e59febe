// SPDX-License-Identifier: Apache-2.0
/** The Spring Boot examples, compiled and run against a broker. */
import assert from "node:assert/strict";
import { adminPeer } from "../../src/requests/ask.ts";
import { RemotingClient } from "../../src/remoting/client.ts";
import { createTopic } from "../unit/grpc/world.ts";
import { startTestCluster } from "../harness/cluster.ts";
import { installOrSkip, notAllInterop, testUnless } from "../harness/skips.ts";
import { type Child, PATIENCE_MS } from "../harness/processes/child.ts";
import { jarsOf, pathOf, startSpring } from "./spring/spring.ts";

const EXAMPLES = ["spring-jms", "spring-rocketmq"];

const test = testUnless(
  notAllInterop ?? await installOrSkip("Spring", () => Promise.all(EXAMPLES.map(jarsOf))),
);

for (const example of EXAMPLES) {
  test(`the example ${example} bills its orders in order`, { timeout: 600_000 }, async () => {
    const cluster = await startTestCluster("amqpPort=0");
    const remoting = new RemotingClient();
    let java: Child | undefined;
    try {
      await createTopic(
        adminPeer(remoting, cluster.broker.address, PATIENCE_MS),
        "placed-orders",
        "NORMAL",
        4,
      );
      const source = pathOf(example, "src/main/java/example/Shop.java");
      java = await startSpring(
        { example, source, mainClass: "example.Shop", directory: cluster.directory },
        `--amqp.url=amqp://${cluster.broker.protocols.get("amqp")!.address}`,
        `--rocketmq.name-server=${cluster.nameServer.address}`,
      );
      const lines: string[] = [];
      java.onLine((line) => lines.push(line));
      await java.waitForLine(/^billing gets order 5$/);
      assert.equal(await java.ended, "exit code 0", java.tail());
      assert.deepEqual(
        lines.filter((line) => line.startsWith("billing gets")),
        [1, 2, 3, 4, 5].map((number) => `billing gets order ${number}`),
      );
    } finally {
      await java?.kill();
      remoting.close();
      await cluster.stop();
    }
  });
}
