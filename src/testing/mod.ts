// SPDX-License-Identifier: Apache-2.0
/** A real name server and broker inside a test process. The npm package exports it as `rmq/testing`. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { extname, join } from "node:path";
import process from "node:process";
import { setTimeout } from "node:timers/promises";
import { startStandalone } from "../cli/server/standalone.ts";
import { AdminApi, NameServerApi } from "../client/mod.ts";
import { brokerKeys } from "../config/broker_config.ts";
import { nameServerRoleKeys } from "../config/name_server_config.ts";
import { RemotingClient } from "../remoting/client.ts";
import type { Credentials } from "../remoting/signature.ts";

export interface TestBrokerOptions {
  /** Topics to create, with four queues each. Others are created by their first message. */
  topics?: readonly string[];
  /** Broker and name server keys, as in a configuration file: `{ enablePropertyFilter: true }`. */
  config?: Readonly<Record<string, string | number | boolean>>;
}

export interface TestBroker extends AsyncDisposable {
  /** The `host:port` to give to producers and consumers. */
  readonly nameServers: string;
  readonly brokerAddress: string;
  /** The endpoint for 5.x gRPC clients. Undefined with `grpcServerPort: -1`. */
  readonly grpcAddress: string | undefined;
  /** The `host:port` for MQTT clients. Undefined with `mqttPort: -1`. */
  readonly mqttAddress: string | undefined;
  /** The `host:port` for JMS and other AMQP 1.0 clients. Undefined with `amqpPort: -1`. */
  readonly amqpAddress: string | undefined;
  /** A temporary directory. */
  readonly storeDirectory: string;
  /** Stops both servers and deletes the store. May be called more than once. */
  stop(): Promise<void>;
}

/** Free ports on the loopback interface, and small files. */
const PRESETS = {
  brokerName: "broker-a",
  bindAddress: "127.0.0.1",
  listenPort: 0,
  grpcServerPort: 0,
  // `topics` take messages of every type.
  enableTopicMessageTypeCheck: false,
  mappedFileSizeCommitLog: 64 << 20,
  maxHashSlotNum: 50_000,
  maxIndexNum: 200_000,
  cleanFileForciblyEnable: false,
};
/** This path holds in the sources and in the npm package. */
const PROGRAM = new URL(`../main${extname(import.meta.url)}`, import.meta.url).href;
const QUEUE_COUNT = 4;
const ROUTE_POLL_MS = 5;
const ROUTE_POLL_COUNT = 2000;

/** Resolves once clients can send. @throws Error for an unknown key or an invalid value */
export async function startTestBroker(
  { config = {}, topics = [] }: TestBrokerOptions = {},
): Promise<TestBroker> {
  Object.keys(config).forEach(requireSettable);
  const set = Object.entries({ ...PRESETS, ...config }).map(([key, value]) => `${key}=${value}`);
  const store = temporaryStore();
  const silent = { print() {}, stopRequested: new Promise<void>(() => {}), program: PROGRAM };
  const starting = startStandalone({ store: store.directory, set, "namesrv-port": "0" }, silent);
  let stopping: Promise<void> | undefined;
  const stop = () => {
    stopping ??= starting.then((servers) => servers?.stop()).finally(store.remove);
    return stopping;
  };
  try {
    const { nameServers, broker, settings } = (await starting)!;
    await createTopics(
      topics,
      broker.address,
      nameServers,
      settings.innerCredentials ?? settings.initialUser,
    );
    return {
      nameServers,
      brokerAddress: broker.address,
      grpcAddress: broker.grpcAddress,
      mqttAddress: broker.protocols.get("mqtt")?.address,
      amqpAddress: broker.protocols.get("amqp")?.address,
      storeDirectory: store.directory,
      stop,
      [Symbol.asyncDispose]: stop,
    };
  } catch (error) {
    await stop().catch(() => {});
    throw error;
  }
}

/** A test has no log in which a warning would be seen. */
function requireSettable(key: string): void {
  if (/^(storePath|namesrvAddr$)/.test(key)) throw new Error(`a test broker chooses ${key} itself`);
  if (key.startsWith("console")) throw new Error(`a test broker has no console, so ${key} can't be set`);
  if (!Object.hasOwn(brokerKeys, key) && !Object.hasOwn(nameServerRoleKeys, key)) {
    throw new Error(`unknown configuration key ${key}`);
  }
}

/** Resolves once the name server has their routes. */
async function createTopics(
  topics: readonly string[],
  broker: string,
  nameServer: string,
  credentials: Credentials | undefined,
): Promise<void> {
  const client = new RemotingClient({ credentials });
  const [admin, routes] = [new AdminApi(broker, client), NameServerApi.at(client, nameServer)];
  try {
    for (const topic of topics) await admin.createTopic(topic, QUEUE_COUNT);
    for (const topic of topics) {
      for (let polls = 0; await routes.topicRoute(topic) === undefined; polls++) {
        if (polls === ROUTE_POLL_COUNT) throw new Error(`the topic ${topic} got no route`);
        await setTimeout(ROUTE_POLL_MS);
      }
    }
  } finally {
    client.close();
  }
}

/** The directory is also removed if the process exits without `stop`. */
function temporaryStore() {
  const directory = mkdtempSync(join(tmpdir(), "rmq-test-"));
  const remove = () => {
    process.off("exit", remove);
    rmSync(directory, { recursive: true, force: true });
  };
  process.on("exit", remove);
  return { directory, remove };
}
