// SPDX-License-Identifier: Apache-2.0
/** Runs the senders and consumers of remoting, gRPC and JMS in one JVM. */
import { readdirSync } from "node:fs";
import { delimiter, join } from "node:path";
import { fileURLToPath } from "node:url";
import {
  apacheMissing,
  compileJava,
  fetchJars,
  QUICK,
  startJava,
} from "../../../harness/processes/apache.ts";
import type { Child } from "../../../harness/processes/child.ts";
import { fetchQpid } from "../../../interop/jms/qpid.ts";
import { APPLICATION, type Stage } from "./stage.ts";
import { STREAMS } from "./streams.ts";

const REMOTING_VERSION = "5.5.0";
const GRPC_VERSION = "5.2.2";
const SOURCES = fileURLToPath(new URL("java", import.meta.url));
const GRPC_POM = fileURLToPath(new URL("../../../interop/grpc/pom.xml", import.meta.url));

export interface Pace {
  /** Between two messages of a stream. */
  readonly paceMs: number;
  /** The delay of every tenth timed message. */
  readonly longTimerMs: number;
}

/** Fetches and compiles what is missing. */
export async function installJavaClients(): Promise<{ jars: string; classes: string }> {
  const missing = await apacheMissing(REMOTING_VERSION);
  if (missing !== undefined) throw new Error(missing);
  const grpc = await fetchJars(`client-java-${GRPC_VERSION}`, GRPC_POM, GRPC_VERSION);
  const jars = [grpc, await fetchQpid("jakarta")].map((directory) => join(directory, "*")).join(delimiter);
  const files = readdirSync(SOURCES).map((name) => join(SOURCES, name));
  return { jars, classes: await compileJava(REMOTING_VERSION, files, jars) };
}

/** The process prints `ready`, and `stopped` once a line of input has ended its senders. */
export async function startJavaClients(stage: Stage, { paceMs, longTimerMs }: Pace): Promise<Child> {
  const roles = STREAMS.flatMap(({ topic, client, groups }) => [
    ...groups.map((group) => `consume ${group.client} ${group.topic ?? topic} ${group.name}`),
    ...client === undefined ? [] : [`send ${client} ${topic}`],
  ]).filter((role) => !role.includes(" mqtt "));
  const addresses = (port: "grpc" | "amqp") => stage.members.map(({ ip, ports }) => `${ip}:${ports[port]}`);
  const child = await startJava(REMOTING_VERSION, "Clients", roles, {
    name: "clients",
    home: join(stage.directory, "clients"),
    ...await installJavaClients(),
    jvm: [...QUICK, "-Xmx512m"],
    systemProperties: {
      user: APPLICATION.accessKey,
      password: APPLICATION.secretKey,
      paceMs: String(paceMs),
      longTimerMs: String(longTimerMs),
      nameServers: stage.site.namesrvAddr,
      grpcEndpoints: addresses("grpc").join(";"),
      amqpUrls: addresses("amqp").map((address) => `amqps://${address}`).join(","),
      "tls.enable": "true",
      "tls.test.mode.enable": "false",
      "tls.client.authServer": "true",
      "tls.client.trustCertPath": stage.authorityPath,
      "rocketmq.log.level": "WARN",
      // On a busy machine, each late answer would end the connection that all clients share.
      "com.rocketmq.remoting.client.closeSocketIfTimeout": "false",
      "rocketmq.client.rebalance.waitInterval": "3000",
      "rocketmq.client.rebalance.lockInterval": "3000",
    },
  });
  child.onLine((line) => line.startsWith("{") && stage.history.add(JSON.parse(line)));
  return child;
}
