// SPDX-License-Identifier: Apache-2.0
/** Sends a real message through every master and each of its open protocols, and receives it. */
import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { inParallel } from "../../../base/loop/in_parallel.ts";
import { isLoopback } from "../../../base/net/hosts.ts";
import { printable } from "../../../base/text/printable.ts";
import { runtimeInfo } from "../../../requests/brokers.ts";
import type { Broker, Cluster } from "../../../admin/cluster.ts";
import { describeError } from "../../../admin/checks/sentences.ts";
import { putTopic, topicConfigOf } from "../../../requests/topics.ts";
import { NameServerApi } from "../../../requests/name_server_api.ts";
import { topicConfig } from "../../../protocol/bodies/topic_config.ts";
import { MASTER_ID } from "../../../protocol/bodies/topic_route.ts";
import { parseAddress } from "../../../remoting/host_address.ts";
import { type ProbeFinding, probeFinding } from "./findings.ts";
import { PROBE_TOPIC } from "../../../protocol/topic_name.ts";
import type { Probe } from "./target.ts";

const ROUTE_POLL_MS = 100;
/** A probe makes several requests, and a send may wait one timeout for a slave before it names the cause. */
const TIMEOUTS_PER_PROBE = 3;

interface Protocol {
  readonly name: string;
  /** Names its address in the broker's runtime table; absent for the main port. */
  readonly addressKey?: string;
  readonly sendsPassword?: true;
  load(): Promise<{ probe: Probe }>;
}

const PROTOCOLS: readonly Protocol[] = [
  { name: "remoting", load: () => import("./remoting.ts") },
  { name: "gRPC", addressKey: "grpcAddress", load: () => import("./grpc.ts") },
  { name: "MQTT", addressKey: "mqttAddress", sendsPassword: true, load: () => import("./mqtt.ts") },
  { name: "AMQP", addressKey: "amqpAddress", sendsPassword: true, load: () => import("./amqp.ts") },
];

export async function probeFindings(cluster: Cluster): Promise<ProbeFinding[]> {
  let brokers: Broker[];
  try {
    brokers = await cluster.readers();
  } catch (error) {
    return [probeFinding("probeImpossible", { broker: "-", error: printable(describeError(error)) })];
  }
  return (await inParallel(brokers, (broker) => probeMaster(cluster, broker))).flat();
}

async function probeMaster(cluster: Cluster, broker: Broker): Promise<ProbeFinding[]> {
  const findings: ProbeFinding[] = [];
  try {
    if (broker.id !== MASTER_ID) throw new Error("no master is registered");
    const info = await runtimeInfo(broker);
    await provideTopic(cluster, broker);
    for (const protocol of PROTOCOLS) {
      const address = protocol.addressKey === undefined ? broker.address : info.get(protocol.addressKey);
      if (address !== undefined) findings.push(await probeOnce(cluster, broker, protocol, address));
    }
  } catch (error) {
    const values = { broker: printable(broker.name), error: printable(describeError(error)) };
    findings.push(probeFinding("probeImpossible", values));
  }
  return findings;
}

async function provideTopic(cluster: Cluster, broker: Broker): Promise<void> {
  if (await topicConfigOf(broker, PROBE_TOPIC) === undefined) {
    await putTopic(broker, topicConfig(PROBE_TOPIC, { readQueueNums: 1, writeQueueNums: 1 }));
  }
  const endMs = performance.now() + broker.timeoutMs;
  for (const address of cluster.nameServers) {
    // The other checks report a name server that does not answer.
    const lacksRoute = () =>
      new NameServerApi(cluster.at(address).peer, broker.timeoutMs).topicRoute(PROBE_TOPIC).then(
        (route) => !route?.queueDatas.some(({ brokerName }) => brokerName === broker.name),
        () => false,
      );
    while (await lacksRoute()) {
      if (performance.now() > endMs) throw new Error(`name server ${address} does not learn of new topics`);
      await sleep(ROUTE_POLL_MS);
    }
  }
}

async function probeOnce(cluster: Cluster, broker: Broker, protocol: Protocol, address: string) {
  const { host, port } = parseAddress(address);
  const values = { broker: printable(broker.name), protocol: protocol.name, address: printable(address) };
  const isExposed = cluster.producerOptions.credentials && !cluster.tls && !isLoopback(host);
  if (protocol.sendsPassword && isExposed) return probeFinding("probeSkipped", values);

  const { probe } = await protocol.load();
  const end = new AbortController();
  const limitMs = TIMEOUTS_PER_PROBE * broker.timeoutMs;
  const late = new Error(`the message did not return within ${limitMs} ms`);
  const timer = setTimeout(() => end.abort(late), limitMs);
  try {
    const token = randomBytes(8).toString("hex");
    const elapsedMs = await probe({ cluster, broker, host, port, token, ended: end.signal });
    return probeFinding("probeOk", { ...values, elapsedMs: Math.round(elapsedMs) });
  } catch (error) {
    const cause = end.signal.aborted ? late : error;
    return probeFinding("probeFailed", { ...values, error: printable(describeError(cause)) });
  } finally {
    clearTimeout(timer);
    end.abort();
  }
}
