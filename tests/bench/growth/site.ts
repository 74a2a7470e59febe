// SPDX-License-Identifier: Apache-2.0
/** A broker in this process, on a clock that stands still, whose disk writes and responses are counted. */
import { Buffer } from "node:buffer";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { startBroker } from "../../../src/broker/broker.ts";
import type { AdminPeer } from "../../../src/requests/ask.ts";
import { encodeJson } from "../../../src/protocol/java_json.ts";
import type { Dispatch } from "../../../src/remoting/dispatch.ts";
import type { Files, StoreFile } from "../../../src/store/files/files.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { type MemoryBrokerConfig, memoryBrokerConfig, NO_SLAVES } from "../../harness/memory_broker.ts";
import { bodyBytes, MemoryConnection } from "../../harness/memory_connection.ts";

/** Work that does not depend on the machine. */
export interface Counts {
  writtenBytes: number;
  readBytes: number;
  /** Bodies of responses; one that is sent to many clients counts once. */
  encodedBytes: number;
}

/** Rows of the tables that a broker finds at its start. */
export interface Tables {
  readonly topics: number;
  readonly groups: number;
  /** Each group has offsets in all queues of this many topics. */
  readonly topicsPerGroup: number;
}

export const QUEUES = 4;

/** Names have one length, so that counts of bytes depend only on counts of rows. */
export const topicAt = (index: number) => `topic-${String(index).padStart(7, "0")}`;
export const groupAt = (index: number) => `group-${String(index).padStart(7, "0")}`;

export class Site {
  readonly clock = new ManualClock();
  readonly counts: Counts = { writtenBytes: 0, readBytes: 0, encodedBytes: 0 };
  readonly files: Files;
  readonly #encoded = new WeakSet<object>();
  readonly #stops: (() => unknown)[] = [];
  #broker: { config: MemoryBrokerConfig; stop: () => unknown } | undefined;

  /** @param directory empty, or missing */
  constructor(files: Files, readonly directory: string) {
    this.files = counting(files, this.counts);
  }

  /** Starts a broker. @param pairs further keys @returns a function that connects a client to it */
  startBroker(tables: Tables, pairs: readonly string[] = []): Promise<() => AdminPeer> {
    const store = join(this.directory, "store");
    this.#writeTables(join(store, "config"), tables);
    return this.#start(memoryBrokerConfig([`storePathRootDir=${store}`, ...pairs]));
  }

  /** Stops the broker cleanly, and starts it again. */
  async restartBroker(): Promise<() => AdminPeer> {
    const { config, stop } = this.#broker!;
    await this.#finish(stop);
    return await this.#start(config);
  }

  async #start(config: MemoryBrokerConfig): Promise<() => AdminPeer> {
    let dispatch: Dispatch | undefined;
    const broker = await startBroker({
      settings: () => config.settings,
      config: config.live,
      configBlackList: config.blackList,
      files: this.files,
      clock: this.clock,
      listen: (options) => {
        dispatch ??= options.dispatch;
        return Promise.resolve({ port: options.port, close: () => Promise.resolve() });
      },
      replicationNetwork: NO_SLAVES,
    });
    this.#broker = { config, stop: () => broker.stop() };
    this.onClose(this.#broker.stop);
    return () => this.#connect(dispatch!, broker.address);
  }

  onClose(stop: () => unknown): void {
    this.#stops.push(stop);
  }

  async close(): Promise<void> {
    for (const stop of this.#stops.reverse()) await this.#finish(stop);
  }

  async #finish(stop: () => unknown): Promise<void> {
    let isDone = false;
    const stopping = Promise.resolve(stop()).finally(() => isDone = true);
    for (; !isDone; await setImmediate()) this.clock.advance(1);
    await stopping;
  }

  #connect(dispatch: Dispatch, address: string): AdminPeer {
    const connection = new MemoryConnection();
    return {
      address,
      timeoutMs: Infinity,
      peer: {
        request: async ({ code, fields = null, body = null }) => {
          const response = await connection.ask(dispatch, { code, fields, body });
          connection.responses.length = 0;
          const bytes = response.body instanceof Uint8Array ? response.body : bodyBytes(response);
          if (!this.#encoded.has(bytes)) this.counts.encodedBytes += bytes.length;
          this.#encoded.add(bytes);
          return {
            ...connection.incoming({ code: response.code }).command,
            remark: response.remark ?? null,
            fields: response.fields ?? null,
            body: bytes.length > 0 ? bytes : null,
          };
        },
      },
    };
  }

  #writeTables(config: string, { topics, groups, topicsPerGroup }: Tables): void {
    const table = (count: number, row: (index: number) => [string, unknown]) =>
      new Map(Array.from({ length: count }, (_, index) => row(index)));
    const write = (name: string, content: object) => {
      const dataVersion = { counter: 1_000_000, timestamp: this.clock.nowMs() };
      this.files.replace(join(config, name), Buffer.from(encodeJson({ dataVersion, ...content })));
    };
    const queues = { readQueueNums: QUEUES, writeQueueNums: QUEUES, perm: 6 };
    const offsets = table(QUEUES, (queueId) => [`${queueId}`, 0]);
    this.files.makeDirectory(config);
    write("topics.json", {
      topicConfigTable: table(topics, (index) => [topicAt(index), { topicName: topicAt(index), ...queues }]),
    });
    write("subscriptionGroup.json", {
      subscriptionGroupTable: table(groups, (index) => [groupAt(index), {}]),
    });
    write("consumerOffset.json", {
      offsetTable: table(groups * topicsPerGroup, (row) => [
        `${topicAt(row % topics)}@${groupAt(Math.floor(row / topicsPerGroup))}`,
        offsets,
      ]),
    });
  }
}

/** `target` with some methods replaced. */
function overridden<T extends object>(target: T, methods: Partial<T>): T {
  return new Proxy(target, {
    get(_, name) {
      const value = Reflect.get(name in methods ? methods : target, name);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
}

function counting(files: Files, counts: Counts): Files {
  const counted = (file: StoreFile) =>
    overridden(file, {
      writeAt(source, position) {
        counts.writtenBytes += source.length;
        file.writeAt(source, position);
      },
      readAt(target, position) {
        counts.readBytes += target.length;
        return file.readAt(target, position);
      },
      readAtAsync(target, position) {
        counts.readBytes += target.length;
        return file.readAtAsync(target, position);
      },
    });
  return overridden(files, {
    open: (path) => counted(files.open(path)),
    create: (path, sizeBytes) => counted(files.create(path, sizeBytes)),
    replace(path, content, backup) {
      counts.writtenBytes += content.length;
      files.replace(path, content, backup);
    },
  });
}
