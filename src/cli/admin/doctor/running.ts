// SPDX-License-Identifier: Apache-2.0
/** Finds what already runs on this machine, for `rmq doctor`. */
import { lookup } from "node:dns/promises";
import { join, resolve } from "node:path";
import { existsSync, readFileSync } from "node:fs";
import { connect } from "node:net";
import { networkInterfaces } from "node:os";
import { isLoopback } from "../../../base/net/hosts.ts";
import { processOf } from "../../process/running.ts";
import { brokerConfig } from "../../../requests/brokers.ts";
import { Cluster } from "../../../admin/cluster.ts";
import { parseSettings } from "../../../requests/settings_text.ts";

const PORT_TIMEOUT_MS = 1000;
const SOCKET_TABLES = ["/proc/net/tcp", "/proc/net/tcp6"];
/** Captures the port of a socket in the state LISTEN. [Linux proc_net_tcp] */
const LISTENING = /^ *\d+: \w+:(\w{4}) \S+ 0A /gm;
const STORE_KEYS = ["storePathRootDir", "storePathCommitLog", "readOnlyCommitLogStorePaths"];

/** Whether a process listens on a port. The kernel's tables cover every local address. */
export async function isPortInUse(port: number): Promise<boolean> {
  const tables = SOCKET_TABLES.filter((path) => existsSync(path)).map((path) => readFileSync(path, "utf8"));
  if (tables.length === 0) return await accepts(port);
  return [...tables.join("").matchAll(LISTENING)].some(([, hex]) => parseInt(hex, 16) === port);
}

function accepts(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ port, host: "127.0.0.1", timeout: PORT_TIMEOUT_MS });
    const end = (answer: boolean) => {
      socket.destroy();
      resolve(answer);
    };
    socket.once("connect", () => end(true));
    socket.once("error", () => end(false));
    socket.once("timeout", () => end(false));
  });
}

/**
 * The store, port and address of a broker that runs on this machine, as `key=value`; empty if none is found.
 * @param cluster undefined to look only for `rmq standalone` in the current directory
 */
export async function runningBrokerPairs(cluster: Cluster | undefined): Promise<string[]> {
  // The cluster checks report unreachable servers.
  for (const broker of await cluster?.brokers().catch(() => []) ?? []) {
    const [, host, port] = /^\[?(.*?)\]?:(\d+)$/.exec(broker.address) ?? [];
    if (!await isThisMachine(host)) continue;
    const config = parseSettings(await brokerConfig(broker).catch(() => ""));
    // The store of a broker in a container is not visible here.
    if (!await isOpen(config.get("storePathRootDir"))) continue;
    const paths = STORE_KEYS.filter((key) => config.get(key)).map((key) => `${key}=${config.get(key)}`);
    return [...paths, `listenPort=${port}`, `brokerIP1=${host}`];
  }
  return await isOpen("data") ? [`storePathRootDir=${resolve("data")}`] : [];
}

/** @param host a name or an IP address */
async function isThisMachine(host: string): Promise<boolean> {
  const own = Object.values(networkInterfaces()).flatMap((list = []) => list.map(({ address }) => address));
  const found = await lookup(host, { all: true }).catch(() => []);
  return found.some(({ address }) => own.includes(address) || isLoopback(address));
}

async function isOpen(store: string | undefined): Promise<boolean> {
  return store !== undefined && await processOf(join(store, "lock")).catch(() => undefined) !== undefined;
}
