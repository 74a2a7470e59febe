// SPDX-License-Identifier: Apache-2.0
/**
 * The whole broker, as `startBroker` assembles it, with an in-memory disk and a manual clock. There are no
 * sockets: requests go straight to the broker's dispatch function.
 */
import { setImmediate } from "node:timers";
import { type BrokerOptions, type RunningBroker, startBroker } from "../../src/broker/broker.ts";
import { type LiveConfig } from "../../src/broker/admin/admin_config.ts";
import { liveConfig } from "../../src/cli/server/live_config.ts";
import { loadBrokerConfiguration } from "../../src/config/broker_config.ts";
import type { BrokerSettings } from "../../src/config/broker_settings.ts";
import { sourceOfPairs } from "../../src/config/sources.ts";
import type { Network } from "../../src/broker/replication/log_shipping/mod.ts";
import type { Response } from "../../src/remoting/command.ts";
import type { Dispatch } from "../../src/remoting/dispatch.ts";
import type { StoreReader } from "../../src/store/inspect/reader.ts";
import type { ManualClock } from "./manual_clock.ts";
import { type IncomingRequest, MemoryConnection } from "./memory_connection.ts";
import type { MemoryFiles } from "./memory_files.ts";

export const STORE = "/store";

/** A network without other hosts. */
export const NO_SLAVES: Network = {
  connect: () => Promise.reject(new Error("connection refused")),
  listen: (_host, port) => Promise.resolve({ port, close: () => Promise.resolve() }),
};

/** A configuration, read once for all starts. */
export interface MemoryBrokerConfig {
  settings: BrokerSettings;
  live: LiveConfig;
  blackList: readonly string[];
}

/** @param pairs the broker's configuration, `key=value` in Apache's names */
export function memoryBrokerConfig(pairs: readonly string[] = []): MemoryBrokerConfig {
  const { configuration } = loadBrokerConfiguration({
    overriding: [sourceOfPairs("test", [
      "bindAddress=127.0.0.1",
      "brokerIP1=127.0.0.1",
      "brokerName=broker-a",
      `storePathRootDir=${STORE}`,
      "mappedFileSizeCommitLog=1048576",
      "mappedFileSizeConsumeQueue=2000",
      "maxHashSlotNum=100",
      "maxIndexNum=400",
      ...pairs,
    ])],
  });
  const { settings, blackList } = configuration;
  return { settings, blackList, live: liveConfig(configuration, () => Date.now()) };
}

export class MemoryBroker {
  #running: RunningBroker;
  #dispatch: Dispatch;
  #files: MemoryFiles;
  #clock: ManualClock;
  #connection = new MemoryConnection();

  /** @returns undefined if the process dies during startup @throws earlier errors of `startBroker` */
  static async start(
    config: MemoryBrokerConfig,
    files: MemoryFiles,
    clock: ManualClock,
    options: Partial<BrokerOptions> = {},
  ): Promise<MemoryBroker | undefined> {
    let dispatch: Dispatch | undefined;
    const starting = startBroker({
      settings: () => config.settings,
      config: config.live,
      configBlackList: config.blackList,
      files,
      clock,
      listen: (options) => {
        // only the first port serves all request codes
        dispatch ??= options.dispatch;
        return Promise.resolve({ port: options.port, close: () => Promise.resolve() });
      },
      replicationNetwork: NO_SLAVES,
      ...options,
    });
    const outcome = await endOf(starting, files);
    if (files.isDead) return undefined;
    if (outcome instanceof Error) throw outcome;
    return new MemoryBroker(outcome!, dispatch!, files, clock);
  }

  private constructor(running: RunningBroker, dispatch: Dispatch, files: MemoryFiles, clock: ManualClock) {
    this.#running = running;
    this.#dispatch = dispatch;
    this.#files = files;
    this.#clock = clock;
  }

  get running(): RunningBroker {
    return this.#running;
  }

  /** The response, unless the process dies first. @param connection to act as a separate client */
  async ask(request: IncomingRequest, connection = this.#connection): Promise<Response | undefined> {
    const response = await connection.ask(this.#dispatch, request);
    return this.#files.isDead ? undefined : response;
  }

  /** For requests that are answered within a few event loop turns, unless the process is dead. */
  async askSoon(request: IncomingRequest): Promise<Response | undefined> {
    let response: Response | undefined;
    void this.ask(request).then((given) => response = given);
    for (let count = 0; count < 50 && response === undefined && !this.#files.isDead; count++) {
      await turnEnds();
    }
    return response;
  }

  /** Stops cleanly, unless the process dies first. @throws earlier errors of `stop` */
  async stop(): Promise<void> {
    const outcome = await endOf(this.#running.stop(), this.#files, () => this.#clock.advance(10));
    if (outcome instanceof Error && !this.#files.isDead) throw outcome;
  }
}

/** Settles like the promise, or resolves to undefined if the process dies first. */
async function endOf<T>(
  work: Promise<T>,
  files: MemoryFiles,
  onTurn = () => {},
): Promise<T | Error | undefined> {
  let ended: { value: T | Error } | undefined;
  work.then((value) => ended = { value }, (error) => ended = { value: error });
  while (ended === undefined && !files.isDead) {
    onTurn();
    await turnEnds();
  }
  return (ended as { value: T | Error } | undefined)?.value;
}

export function turnEnds(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

/** Opens the store on this disk for inspection. */
export function memoryReader(files: MemoryFiles): StoreReader {
  return {
    list: (directory: string) => files.list(directory),
    stat: (path: string) => files.stat(path),
    read: (path: string) => files.read(path),
    readAt(path: string, target: Uint8Array, position: number) {
      const file = files.open(path);
      try {
        return file.readAt(target, position);
      } finally {
        file.close();
      }
    },
    close() {},
  };
}
