// SPDX-License-Identifier: Apache-2.0
/** Runs rmq, Mosquitto and NATS in turn under the same MQTT load. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { markdownTable } from "markdown-table";
import { until } from "../../harness/until.ts";
import { count } from "../figures.ts";
import { machineFacts, processMemory } from "../machine.ts";
import { rmqPeer } from "../peers.ts";
import { inWorkshop } from "../session.ts";
import {
  connectionBytes,
  deliver,
  inParallel,
  leave,
  open,
  publishPacket,
  type Result,
  type Server,
  store,
} from "./loads.ts";
import { mosquitto, type MqttPeer, nats, rmqServer } from "./servers.ts";

const HELP = `deno task bench mqtt [options]

  --peers NAME,…    rmq, mosquitto, nats, or none (default: all). The last two need \`mosquitto\` and
                    \`nats-server\` on the PATH
  --seconds N       Measured time of each workload (3)
  --connections N   Idle connections on rmq and Mosquitto (10000); must be below 60% of \`ulimit -n\`
  --sessions N      Kept sessions with which rmq starts (100000)
  --executable FILE Measure this rmq instead of building dist/rmq
`;

const ROOT = fileURLToPath(new URL("../../..", import.meta.url));
const START_COUNT = 3;

const WORKLOADS: Record<string, (server: Server, seconds: number) => Promise<Result>> = {
  "store, 8 × 64": (server, seconds) => store(server, { connections: 8, window: 64 }, seconds),
  "store, 200 × 1": (server, seconds) => store(server, { connections: 200, window: 1 }, seconds),
  "deliver to 1": (server, seconds) => deliver(server, 1, seconds),
  "deliver to 100": (server, seconds) => deliver(server, 100, seconds),
};

async function onFresh<T>(
  peer: MqttPeer,
  directory: string,
  use: (server: Server) => Promise<T>,
): Promise<T> {
  const server = await peer.start(directory);
  try {
    return await use(server);
  } finally {
    await server.stop();
    await rm(directory, { recursive: true });
  }
}

/** The medians of several starts: until the broker answers, and until an MQTT client is connected. */
async function startRow(
  rmq: ReturnType<typeof rmqServer>,
  directory: string,
  sessionCount: number,
): Promise<string[]> {
  const filling = await rmq.start(directory);
  await inParallel(sessionCount, async (index) => {
    await leave(
      await open(filling.port, {
        clientId: `device-${index}`,
        isKept: true,
        filter: `cmd/device-${index}/#`,
      }),
    );
  });
  let answerBytes = 0;
  const sender = (await open(filling.port, { clientId: "sender" })).removeAllListeners("data");
  sender.on("data", ({ length }) => answerBytes += length);
  for (let index = 0; index < sessionCount; index++) sender.write(publishPacket(`cmd/device-${index}/led`));
  await until(() => answerBytes === sessionCount * 4);
  await filling.stop();
  const runs: number[][] = [];
  for (let run = 0; run < START_COUNT; run++) {
    const server = await rmq.start(directory);
    const answeredMs = performance.now();
    await leave(await open(server.port, { clientId: "first" }));
    const connectedMs = server.startMs + performance.now() - answeredMs;
    runs.push([server.startMs, connectedMs, processMemory(server.pid).residentBytes / 1e6]);
    await server.stop();
  }
  const medians = runs[0].map((_, at) => runs.map((run) => run[at]).sort((a, b) => a - b)[START_COUNT >> 1]);
  return [count(sessionCount), ...medians.map((value) => value.toFixed(0))];
}

async function main(directory: string): Promise<void> {
  const { values: options } = parseArgs({
    options: {
      peers: { type: "string", default: "rmq,mosquitto,nats" },
      seconds: { type: "string", default: "3" },
      connections: { type: "string", default: "10000" },
      sessions: { type: "string", default: "100000" },
      executable: { type: "string" },
      help: { type: "boolean", short: "h" },
    },
  });
  if (options.help) return console.log(HELP);
  const rmq = rmqServer(await rmqPeer(ROOT, options.executable));
  const known: Record<string, MqttPeer | undefined> = { rmq, mosquitto: mosquitto(), nats: nats() };
  const names = options.peers === "none" ? [] : options.peers.split(",");
  for (const name of names) {
    console.log(known[name]?.version ?? `${name} is not measured: it is not installed`);
  }
  console.log(machineFacts(directory).join("\n"));
  const peers = names.flatMap((name) => known[name] === undefined ? [] : [[name, known[name]] as const]);

  const rows = [["QoS 1, 256 bytes", "server", "messages/s", "server µs each", "rmq ÷ server"]];
  for (const [workload, run] of Number(options.seconds) > 0 ? Object.entries(WORKLOADS) : []) {
    let own: Result | undefined;
    for (const [name, peer] of peers) {
      const result = await onFresh(
        peer,
        join(directory, name),
        (server) => run(server, Number(options.seconds)),
      );
      const ratio = own === undefined ? "" : (own.messagesPerSecond / result.messagesPerSecond).toFixed(2);
      if (peer === rmq) own = result;
      rows.push([workload, name, count(result.messagesPerSecond), result.serverMicros.toFixed(1), ratio]);
    }
  }
  if (rows.length > 1) console.log(markdownTable(rows));

  const connectionCount = Number(options.connections);
  // NATS would create a JetStream consumer on disk for each subscription.
  for (const [name, peer] of connectionCount > 0 ? peers.filter(([name]) => name !== "nats") : []) {
    const bytes = await onFresh(
      peer,
      join(directory, name),
      (server) => connectionBytes(server, connectionCount),
    );
    console.log(
      `${count(connectionCount)} idle connections with a subscription on ${name}: ${
        (bytes / 1000).toFixed(1)
      } KB each`,
    );
  }
  if (Number(options.sessions) === 0) return;
  console.log(markdownTable([
    [
      "kept sessions with a waiting message",
      "ms to the broker's first answer",
      "ms to the first CONNACK",
      "resident MB",
    ],
    await startRow(rmq, join(directory, "empty"), 0),
    await startRow(rmq, join(directory, "full"), Number(options.sessions)),
  ]));
}

await inWorkshop(join(ROOT, "dist"), main);
// Deno may otherwise wait for the pipes of processes that have ended.
process.exit(0);
