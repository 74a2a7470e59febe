// SPDX-License-Identifier: Apache-2.0
/**
 * Apache Kafka as one KRaft node, driven by its own performance tools. Those take much of the machine, so only
 * the broker's CPU time is comparable.
 */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { fetchJars } from "../interop/apache.ts";
import { Child } from "../interop/child.ts";
import { freePort } from "../interop/ports.ts";
import type { Figures } from "./figures.ts";
import { processCpuSeconds, processMemory } from "./machine.ts";
import { KAFKA_WORKLOADS, type Workload } from "./workloads.ts";

export const KAFKA_VERSION = "4.4.0";

const PARTITIONS = 8;
/** Kafka's format adds about this much to each record of a batch, and to the batch. */
const RECORD_OVERHEAD_BYTES = 9;
const BATCH_OVERHEAD_BYTES = 100;
const BATCH_MESSAGES = 32;
/** Messages per measured second. Runs are by count, so that the CPU time covers a known number. */
const BATCHED_PER_SECOND = 500_000;
const SINGLE_PER_SECOND = 30_000;
/** Any 16 bytes in base64. */
const CLUSTER_ID = "cm1xLWJlbmNobWFyay0wMQ";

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

export function suitsKafka(workload: Workload): boolean {
  return KAFKA_WORKLOADS.includes(workload.name);
}

/** Starts a broker on an empty store, and measures `workloads` on it. Each runs once before, as a warm-up. */
export async function measureKafka(
  classPath: string,
  workloads: readonly Workload[],
  directory: string,
  seconds: number,
  take: (workload: Workload, figures: Figures) => void,
): Promise<void> {
  const java = ["-XX:-UsePerfData", `-Djava.io.tmpdir=${directory}`, "-cp", classPath];
  /** @returns the tool's output */
  const tool = async (name: string, args: readonly string[]) => {
    const child = new Child("java", ["-Xmx512m", ...java, name, ...args], { name, cwd: directory });
    let output = "";
    child.onLine((line) => output += `${line}\n`);
    const end = await child.ended;
    if (end !== "exit code 0") throw new Error(`${name}: ${end}\n${child.tail()}`);
    return output;
  };
  const { file, address } = await writeProperties(directory);
  await tool("kafka.tools.StorageTool", ["format", "--cluster-id", CLUSTER_ID, "--config", file]);
  // The heap that Kafka's start script sets.
  const broker = new Child("java", ["-Xms1g", "-Xmx1g", ...java, "kafka.Kafka", file], {
    name: "kafka",
    cwd: directory,
  });
  const client = (name: string, topic: string, ...args: string[]) =>
    tool(`org.apache.kafka.tools.${name}`, ["--bootstrap-server", address, "--topic", topic, ...args]);
  try {
    for (const workload of workloads.filter(suitsKafka)) {
      const topic = `bench-${workload.name}`;
      const isSingle = workload.kind === "send" && workload.batch === 1;
      const count = Math.round(seconds * (isSingle ? SINGLE_PER_SECOND : BATCHED_PER_SECOND));
      const records = ["--num-records", `${count}`];
      const produce = async () =>
        producerRate(
          await client("ProducerPerformance", topic, ...records, ...sendArgs(workload, isSingle)),
          count,
        );
      const consume = async () =>
        consumerRate(await client("ConsumerPerformance", topic, ...records, "--timeout", "60000"), count);
      // The tool waits until the broker is up.
      const creation = client("TopicCommand", topic, "--create", "--partitions", `${PARTITIONS}`);
      const end = await Promise.race([creation.then(() => undefined), broker.ended]);
      if (end !== undefined) throw new Error(`kafka ended (${end})\n${broker.tail()}`);
      await produce();
      if (workload.kind === "consume") await consume();
      const before = processCpuSeconds(broker.pid);
      const messagesPerSecond = await (workload.kind === "consume" ? consume() : produce());
      const cpuMicrosPerMessage = (processCpuSeconds(broker.pid) - before) * 1e6 / count;
      const { residentBytes, anonymousBytes } = processMemory(broker.pid);
      take(workload, { messagesPerSecond, cpuMicrosPerMessage, residentBytes, anonymousBytes });
    }
  } finally {
    await broker.kill();
  }
}

/** Sets only what one node on the loopback address needs. */
async function writeProperties(directory: string): Promise<{ file: string; address: string }> {
  const [address, controller] = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`];
  const properties = {
    "process.roles": "broker,controller",
    "node.id": 1,
    "listeners": `PLAINTEXT://${address},CONTROLLER://${controller}`,
    "advertised.listeners": `PLAINTEXT://${address}`,
    "controller.listener.names": "CONTROLLER",
    "controller.quorum.voters": `1@${controller}`,
    "log.dirs": join(directory, "store"),
    "offsets.topic.replication.factor": 1,
    "offsets.topic.num.partitions": 1,
    "group.initial.rebalance.delay.ms": 0,
  };
  const file = join(directory, "server.properties");
  await writeFile(file, Object.entries(properties).map(([key, value]) => `${key}=${value}\n`).join(""));
  return { file, address };
}

function sendArgs({ bodyBytes }: Workload, isSingle: boolean): string[] {
  const batchBytes = isSingle
    ? 0
    : BATCH_OVERHEAD_BYTES + BATCH_MESSAGES * (bodyBytes + RECORD_OVERHEAD_BYTES);
  return [
    ...["--record-size", `${bodyBytes}`, "--throughput", "-1"],
    ...["--command-property", "acks=1", `batch.size=${batchBytes}`, `linger.ms=${isSingle ? 0 : 5}`],
  ];
}

/** Reads `N records sent, R records/sec (…), … 99.9th.` @throws unless all `count` were sent */
function producerRate(output: string, count: number): number {
  const [, sent, rate] = /^(\d+) records sent, ([\d.]+) records\/sec.*99\.9th/m.exec(output) ?? [];
  if (Number(sent) !== count) throw new Error(`Kafka's producer did not send ${count} records\n${output}`);
  return Number(rate);
}

/** Reads the table of comma-separated columns. @throws unless at least `count` were read */
function consumerRate(output: string, count: number): number {
  const lines = output.split("\n");
  const head = lines.findIndex((line) => line.startsWith("start.time"));
  const values = lines.slice(head + 1).find((line) => /^\d{4}-/.test(line))?.split(", ") ?? [];
  const column = (name: string) => Number(values[lines[head]?.split(", ").indexOf(name)]);
  if (!(column("data.consumed.in.nMsg") >= count)) {
    throw new Error(`Kafka's consumer did not read ${count} records\n${output}`);
  }
  return column("fetch.nMsg.sec");
}
