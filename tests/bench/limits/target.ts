// SPDX-License-Identifier: Apache-2.0
/** A broker process on loopback with all its ports, and the connections that loads have opened to it. */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { FLAG_RESPONSE } from "../../../src/remoting/command.ts";
import { encoded, RawClient } from "../../unit/amqp/raw_client.ts";
import { TestClient } from "../../unit/grpc/client.ts";
import { pullCommand, sendRequest } from "../../harness/requests.ts";
import { until } from "../../harness/until.ts";
import { Child } from "../../harness/processes/child.ts";
import { freeBrokerPort, freePort } from "../../harness/processes/ports.ts";
import { Client } from "../../unit/mqtt/client.ts";
import { RawPeer, type RawRequest } from "../../unit/remoting/raw_peer.ts";

export const MIB = 1 << 20;
const MAIN = fileURLToPath(new URL("recorded_main.ts", import.meta.url));

export interface Load {
  readonly name: string;
  readonly what: string;
  /** Leaves its connections open. The broker may refuse anything. @returns what has become of it */
  run(target: Target): Promise<string | void>;
}

type Ports = Record<"remoting" | "grpc" | "mqtt" | "amqp", number>;

export class Target {
  /** The most processor time between two timers, since `resetTurns`. */
  readonly longestTurnMs = { broker: 0, worker: 0 };
  readonly #cleanUps: (() => unknown)[] = [];

  private constructor(readonly child: Child, readonly ports: Ports, readonly directory: string) {
    child.onLine((line) => {
      const [word, thread, ms] = line.split(" ") as [string, "broker" | "worker", string];
      if (word === "turn") this.longestTurnMs[thread] = Math.max(this.longestTurnMs[thread], Number(ms));
    });
  }

  /** @param runtime the command that runs a TypeScript file */
  static async start([command, ...args]: readonly string[], memoryBytes: number): Promise<Target> {
    const directory = mkdtempSync(join(tmpdir(), "rmq-limits-"));
    const [remoting, grpc, mqtt, amqp] = [
      await freeBrokerPort(),
      await freePort(),
      await freePort(),
      await freePort(),
    ];
    const pairs = [
      "bindAddress=127.0.0.1",
      "brokerIP1=127.0.0.1",
      "brokerIP2=127.0.0.1",
      "namesrvAddr=",
      `listenPort=${remoting}`,
      `grpcServerPort=${grpc}`,
      `mqttPort=${mqtt}`,
      `amqpPort=${amqp}`,
      `storePathRootDir=${directory}`,
      "mappedFileSizeCommitLog=134217728",
      "diskSpaceWarningLevelRatio=99",
      `maxMemoryBytes=${memoryBytes}`,
    ];
    const child = new Child(command, [...args, MAIN, "broker", ...pairs.flatMap((pair) => ["--set", pair])], {
      name: "broker",
    });
    const target = new Target(child, { remoting, grpc, mqtt, amqp }, directory);
    try {
      await child.waitForLine(/boot success/);
    } catch (error) {
      await target.stop();
      throw error;
    }
    return target;
  }

  get peakBytes(): number {
    return Number(/^VmHWM:\s+(\d+)/m.exec(readFileSync(`/proc/${this.child.pid}/status`, "utf8"))![1]) * 1024;
  }

  resetTurns(): void {
    Object.assign(this.longestTurnMs, { broker: 0, worker: 0 });
  }

  /** A connection that reads nothing. */
  socket(port: keyof Ports): Socket {
    return this.#owned(connect({ host: "127.0.0.1", port: this.ports[port] }).on("error", () => {}).pause());
  }

  async remoting(): Promise<RawPeer> {
    const peer = await RawPeer.connect(this.ports.remoting);
    this.#owned(peer.socket);
    return peer;
  }

  /** On a connection of its own. @returns the response codes, fewer if the broker has closed it */
  async ask(...requests: RawRequest[]): Promise<number[]> {
    const peer = await this.remoting();
    for (const request of requests) peer.send(request);
    const responses = () => peer.received.filter(({ flag }) => flag & FLAG_RESPONSE);
    await until(() => peer.closed || responses().length === requests.length);
    peer.socket.destroy();
    return responses().map(({ code }) => code);
  }

  grpc(): TestClient {
    const client = new TestClient(`http://127.0.0.1:${this.ports.grpc}`);
    this.#cleanUps.push(() => client.close());
    return client;
  }

  mqtt(): Client {
    const client = Client.to(`127.0.0.1:${this.ports.mqtt}`);
    this.#owned(client.socket);
    return client;
  }

  amqp(): RawClient {
    const client = new RawClient(`127.0.0.1:${this.ports.amqp}`);
    this.#owned(client.socket);
    return client;
  }

  /** Sends a message through each port, which also loads the code of each. */
  async requireService(): Promise<void> {
    assert.deepEqual(await this.ask(sendRequest({ topic: "service" })), [0]);
    assert.deepEqual(await this.ask(pullCommand({ topic: "service", group: "service" })), [0]);
    await this.grpc().send("service", "hello");
    assert.equal(await (await this.mqtt().connect("service")).publish("service", "hello") & 0x80, 0);
    const jms = this.amqp().begin();
    await jms.producer(0, "service");
    jms.transfer(0, encoded({ body: "hello" }));
    assert.equal(await jms.outcome(), "accepted");
  }

  async stop(): Promise<void> {
    for (const cleanUp of this.#cleanUps) cleanUp();
    await this.child.kill();
    rmSync(this.directory, { recursive: true, force: true });
  }

  #owned<T extends { destroy(): unknown }>(socket: T): T {
    this.#cleanUps.push(() => socket.destroy());
    return socket;
  }
}

/** Resolves when the kernel has taken the bytes, or the connection has ended. */
export function written(socket: Pick<Socket, "write">, bytes: Uint8Array): Promise<void> {
  return new Promise((resolve) => socket.write(bytes, () => resolve()));
}

export function times<T>(count: number, make: (index: number) => T): T[] {
  return Array.from({ length: count }, (_, index) => make(index));
}
