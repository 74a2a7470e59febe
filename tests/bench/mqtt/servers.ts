// SPDX-License-Identifier: Apache-2.0
/** The servers of the MQTT benchmark. Each keeps its data in the directory that it is given. */
import { spawnSync } from "node:child_process";
import { mkdir, writeFile } from "node:fs/promises";
import { userInfo } from "node:os";
import { join } from "node:path";
import { Child } from "../../harness/processes/child.ts";
import { freePort } from "../../harness/processes/ports.ts";
import type { Peer } from "../peers.ts";
import type { Server } from "./loads.ts";

export interface MqttPeer {
  readonly version: string;
  start(directory: string): Promise<Server & { stop(): Promise<unknown> }>;
}

export function rmqServer(peer: Peer) {
  return {
    version: `${peer.version}, ASYNC_FLUSH: written before the PUBACK`,
    async start(directory: string) {
      const port = await freePort();
      return { ...await peer.start(directory, "ASYNC_FLUSH", { mqttPort: `${port}` }), port };
    },
  };
}

/** Undefined if the program is not on the PATH. */
function programPeer(
  program: string,
  { versionOption, note, ready, config }: {
    versionOption: string;
    note: string;
    ready: RegExp;
    config(port: number, directory: string): Promise<string[]>;
  },
): MqttPeer | undefined {
  const { stdout, error } = spawnSync(program, [versionOption], { encoding: "utf8" });
  if (error !== undefined) return undefined;
  return {
    version: `${stdout.split("\n")[0]}, ${note}`,
    async start(directory) {
      const port = await freePort();
      const file = join(directory, "server.conf");
      await mkdir(directory, { recursive: true });
      await writeFile(file, `${(await config(port, directory)).join("\n")}\n`);
      const child = new Child(program, ["-c", file], { name: program });
      await child.waitForLine(ready);
      return { port, pid: child.pid, stop: () => child.kill() };
    },
  };
}

export function mosquitto(): MqttPeer | undefined {
  return programPeer("mosquitto", {
    versionOption: "-h",
    note: "persistence on: in memory at the PUBACK, saved every 30 minutes",
    ready: /running$/,
    config: async (port, directory) => [
      `listener ${port} 127.0.0.1`,
      `user ${userInfo().username}`,
      "allow_anonymous true",
      "connection_messages false",
      "set_tcp_nodelay true",
      "persistence true",
      `persistence_location ${directory}/`,
      "max_queued_messages 0",
      "max_inflight_messages 256",
    ],
  });
}

export function nats(): MqttPeer | undefined {
  return programPeer("nats-server", {
    versionOption: "-v",
    note: "JetStream on files",
    ready: /Server is ready/,
    config: async (port, directory) => [
      "server_name: bench",
      `listen: "127.0.0.1:${await freePort()}"`,
      `jetstream { store_dir: ${JSON.stringify(directory)} }`,
      `mqtt { listen: "127.0.0.1:${port}", max_ack_pending: 256 }`,
    ],
  });
}
