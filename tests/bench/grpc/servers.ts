// SPDX-License-Identifier: Apache-2.0
/** A broker that serves gRPC: `rmq`, or Apache's proxy in local mode. Each has its own `rmq` name server. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { runtimeInfo } from "../../../src/requests/brokers.ts";
import { adminPeer } from "../../../src/requests/ask.ts";
import { AdminApi } from "../../../src/client/mod.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { eventually } from "../../harness/until.ts";
import { fetchJars, startJava } from "../../harness/processes/apache.ts";
import { type Child, PATIENCE_MS } from "../../harness/processes/child.ts";
import { freePort } from "../../harness/processes/ports.ts";
import { startRmq } from "../../harness/processes/rmq.ts";
import { startNameServer, Workspace } from "../../harness/processes/servers.ts";
import { APACHE_VERSION, writeBrokerFile } from "../peers.ts";
import { Channel } from "./channel.ts";
import { QUEUE_COUNT, type Server, serverAt, type Target } from "./loads.ts";
import { BROKER_NAME, INVISIBLE_SECONDS, OK, routeRequest, statusOf } from "./messages.ts";

export const SHORT_LEASES = { minInvisibleTimeMillsForRecv: `${INVISIBLE_SECONDS * 1000}` };

interface Site {
  readonly directory: string;
  readonly brokerFile: string;
  readonly namesrvAddr: string;
  readonly grpcServerPort: number;
}

/** Starts a server on an empty store, and creates the topics. */
export async function startServer(
  make: "rmq" | "apache",
  directory: string,
  topics: readonly string[],
): Promise<Server & Target & AsyncDisposable & { brokerAddress: string }> {
  const nameServer = await startNameServer("rmq", await Workspace.create());
  const grpcServerPort = await freePort();
  const namesrvAddr = nameServer.address;
  const broker = await writeBrokerFile(directory, BROKER_NAME, "ASYNC_FLUSH", SHORT_LEASES);
  const keys = `namesrvAddr=${namesrvAddr}\ngrpcServerPort=${grpcServerPort}\nhaListenPort=${
    broker.port + 1
  }\n`;
  await writeFile(broker.file, keys, { flag: "a" });
  const child = make === "rmq"
    ? await startRmq(["broker", "-c", broker.file], { name: "rmq", port: grpcServerPort })
    : await startApacheProxy({ directory, brokerFile: broker.file, namesrvAddr, grpcServerPort });
  await createTopics(broker.port, grpcServerPort, topics);
  const target = { port: grpcServerPort, pid: child.pid };
  const remoting = new RemotingClient();
  const admin = adminPeer(remoting, `127.0.0.1:${broker.port}`, PATIENCE_MS);
  return {
    ...target,
    brokerAddress: admin.address,
    ...serverAt(target, admin),
    logBytes: async () => Number((await runtimeInfo(admin)).get("commitLogMaxOffset")),
    async [Symbol.asyncDispose]() {
      await remoting.close();
      // Apache's orderly stop takes half a minute, and the store is not used again.
      await (make === "rmq" ? child.stop() : child.kill());
      await nameServer.child.stop();
    },
  };
}

export function findProxyJars(): Promise<string> {
  const pom = fileURLToPath(new URL("pom.xml", import.meta.url));
  return fetchJars(`proxy-${APACHE_VERSION}`, pom, APACHE_VERSION);
}

async function startApacheProxy({ directory, brokerFile, ...keys }: Site): Promise<Child> {
  const jars = await findProxyJars();
  const file = join(directory, "rmq-proxy.json");
  await writeFile(file, JSON.stringify({ ...keys, ...SHORT_LEASES, remotingListenPort: await freePort() }));
  const args = ["-pm", "local", "-pc", file, "-bc", brokerFile];
  const child = await startJava(APACHE_VERSION, "org.apache.rocketmq.proxy.ProxyStartup", args, {
    name: "apache-proxy",
    home: join(directory, "home"),
    jars: join(jars, "*"),
    jvm: ["-Xms4g", "-Xmx4g"],
  });
  await child.waitForLine(/startup successfully/);
  return child;
}

async function createTopics(brokerPort: number, grpcPort: number, topics: readonly string[]): Promise<void> {
  const admin = new AdminApi(`127.0.0.1:${brokerPort}`);
  for (const topic of topics) await admin.createTopic(topic, QUEUE_COUNT);
  admin.close();
  const channel = new Channel(grpcPort, "bench-admin");
  for (const topic of topics) {
    await eventually(
      async () => statusOf(await channel.ask("QueryRoute", routeRequest(topic, grpcPort))) === OK,
      PATIENCE_MS,
    );
  }
  channel.close();
}
