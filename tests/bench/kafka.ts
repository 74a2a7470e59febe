// SPDX-License-Identifier: Apache-2.0
/** Apache Kafka in KRaft mode, driven by its Java client in a JVM that stays warm (`kafka/Load.java`). */
import { readFileSync, writeFileSync } from "node:fs";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { Authority } from "../harness/certificates.ts";
import { fetchJars } from "../harness/processes/apache.ts";
import { Child, runToEnd } from "../harness/processes/child.ts";
import { freePort } from "../harness/processes/ports.ts";

export const KAFKA_VERSION = "4.4.0";

/** Any 16 bytes in base64. */
const CLUSTER_ID = "cm1xLWJlbmNobWFyay0wMQ";

export interface Kafka extends AsyncDisposable {
  /** The first node. */
  readonly pid: number;
  readonly pids: readonly number[];
  /**
   * Runs until the time or the count is reached. `send` sends batches of 32 × 256 bytes, `single` sends unbatched
   * messages with `acks=all`, and `read` reads from the start.
   */
  run(
    act: "send" | "single" | "read",
    topic: string,
    seconds: number,
    maxCount?: number,
  ): Promise<{ messageCount: number; messagesPerSecond: number; p99Micros?: number }>;
}

/** The class path of Kafka's release jars. @throws if Maven can't fetch them */
export async function findKafka(): Promise<string> {
  const pom = fileURLToPath(new URL("kafka/pom.xml", import.meta.url));
  try {
    return join(await fetchJars(`kafka-${KAFKA_VERSION}`, pom, KAFKA_VERSION), "*");
  } catch (error) {
    const why = (error as Error).message.split("\n").slice(0, 2).join(" ");
    throw new Error(`Kafka is not measured: its jars can't be fetched: ${why}`, { cause: error });
  }
}

/** Starts one node on an empty store. */
export function startKafka(directory: string): Promise<Kafka> {
  return startNodes(directory, 1, false);
}

/** Starts three nodes with TLS. Certificates name the users, and the client's has rights only to topics. */
export function startKafkaCluster(directory: string): Promise<Kafka> {
  const ca = new Authority(directory);
  for (const name of ["server", "client"]) {
    const { certPath, keyPath } = ca.issue(name);
    writeFileSync(join(directory, `${name}.keystore`), `${readFileSync(keyPath)}${readFileSync(certPath)}`);
  }
  return startNodes(directory, 3, true);
}

interface Node {
  readonly address: string;
  readonly controller: string;
}

async function startNodes(directory: string, count: number, isClosed: boolean): Promise<Kafka> {
  await mkdir(directory, { recursive: true });
  const java = ["-XX:-UsePerfData", `-Djava.io.tmpdir=${directory}`, "-cp", await findKafka()];
  const nodes: Node[] = [];
  while (nodes.length < count) {
    nodes.push({ address: `127.0.0.1:${await freePort()}`, controller: `127.0.0.1:${await freePort()}` });
  }
  const brokers = await Promise.all(nodes.map(async (_, id) => {
    const file = join(directory, `${id}.properties`);
    const properties = { ...propertiesOf(directory, nodes, id), ...isClosed && closedProperties(directory) };
    await writeFile(file, Object.entries(properties).map(([key, value]) => `${key}=${value}\n`).join(""));
    const format = ["kafka.tools.StorageTool", "format", "--cluster-id", CLUSTER_ID, "--config", file];
    await runToEnd("java", ["-XX:TieredStopAtLevel=1", ...java, ...format], {
      name: "kafka-storage",
      cwd: directory,
    });
    // The heap that Kafka's start script sets.
    return new Child("java", ["-Xms1g", "-Xmx1g", ...java, "kafka.Kafka", file], {
      name: "kafka",
      cwd: directory,
    });
  }));
  const source = fileURLToPath(new URL("kafka/Load.java", import.meta.url));
  const args = [source, nodes[0].address, `${count}`, ...isClosed ? [directory] : []];
  const client = new Child("java", ["-Xms512m", "-Xmx512m", "-XX:+UseParallelGC", ...java, ...args], {
    name: "kafka-load",
    cwd: directory,
  });
  let runCount = 0;
  return {
    pid: brokers[0].pid,
    pids: brokers.map(({ pid }) => pid),
    async run(act, topic, seconds, maxCount = Number.MAX_SAFE_INTEGER) {
      const id = `run-${++runCount}`;
      client.write(`${id} ${act} ${topic} ${seconds} ${maxCount}\n`);
      const line = await client.waitForLine(new RegExp(`^${id} `));
      const [messageCount, nanos, p99Nanos] = line.split(" ").slice(1).map(Number);
      const messagesPerSecond = messageCount * 1e9 / nanos;
      return { messageCount, messagesPerSecond, ...act === "single" && { p99Micros: p99Nanos / 1000 } };
    },
    async [Symbol.asyncDispose]() {
      await Promise.all([client, ...brokers].map((child) => child.kill()));
    },
  };
}

/** Sets only what nodes on the loopback address need. */
function propertiesOf(directory: string, nodes: readonly Node[], id: number) {
  const { address, controller } = nodes[id];
  return {
    "process.roles": "broker,controller",
    "node.id": id,
    "listeners": `CLIENTS://${address},CONTROLLER://${controller}`,
    "advertised.listeners": `CLIENTS://${address}`,
    "listener.security.protocol.map": "CLIENTS:PLAINTEXT,CONTROLLER:PLAINTEXT",
    "inter.broker.listener.name": "CLIENTS",
    "controller.listener.names": "CONTROLLER",
    "controller.quorum.voters": nodes.map(({ controller }, id) => `${id}@${controller}`).join(),
    "log.dirs": join(directory, `store-${id}`),
    "min.insync.replicas": Math.min(nodes.length, 2),
    "offsets.topic.replication.factor": nodes.length,
    "offsets.topic.num.partitions": 1,
    "group.initial.rebalance.delay.ms": 0,
  };
}

function closedProperties(directory: string) {
  return {
    "listener.security.protocol.map": "CLIENTS:SSL,CONTROLLER:SSL",
    "ssl.keystore.type": "PEM",
    "ssl.keystore.location": join(directory, "server.keystore"),
    "ssl.truststore.type": "PEM",
    "ssl.truststore.location": join(directory, "ca.pem"),
    "ssl.client.auth": "required",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:CN=server",
  };
}
