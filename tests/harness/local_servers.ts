// SPDX-License-Identifier: Apache-2.0
/** Starts servers in this process, on loopback. Their configuration is `key=value` pairs, of which the last wins. */
import { type BrokerOptions, type RunningBroker, startBroker } from "../../src/broker/broker.ts";
import { amqpServers } from "../../src/cli/server/amqp.ts";
import { grpcServers } from "../../src/cli/server/grpc.ts";
import { liveConfig } from "../../src/cli/server/live_config.ts";
import { mqttServers } from "../../src/cli/server/mqtt.ts";
import { loadBrokerConfiguration } from "../../src/config/broker_config.ts";
import { sourceOfPairs } from "../../src/config/sources.ts";
import { type NameServer, startNameServer } from "../../src/namesrv/name_server.ts";
import { nameServerConfigurationOf } from "./name_server_settings.ts";

const AMQP_WORKER = new URL("../unit/amqp/worker_main.ts", import.meta.url).href;

/** @param directory takes its files */
export async function startLocalNameServer(directory: string, ...pairs: string[]): Promise<NameServer> {
  const configuration = nameServerConfigurationOf(directory, ...pairs);
  const nameServer = await startNameServer(configuration.settings, { config: liveConfig(configuration) });
  configuration.onChange((settings) => nameServer.applySettings(settings));
  return nameServer;
}

/** The configuration of a broker with small files. */
export function localBrokerPairs(name: string, port: number, store: string, nameServers: string): string[] {
  return [
    `brokerName=${name}`,
    `listenPort=${port}`,
    "bindAddress=127.0.0.1",
    "brokerIP1=127.0.0.1",
    "brokerIP2=127.0.0.1",
    `namesrvAddr=${nameServers}`,
    `storePathRootDir=${store}`,
    "mappedFileSizeCommitLog=1048576",
    "maxHashSlotNum=1000",
    "maxIndexNum=4000",
  ];
}

/** Serves each protocol for which `pairs` has a port. */
export async function startLocalBroker(
  pairs: readonly string[],
  options: Partial<BrokerOptions> = {},
): Promise<RunningBroker> {
  const { configuration } = loadBrokerConfiguration({ overriding: [sourceOfPairs("test", pairs)] });
  const { settings } = configuration;
  return await startBroker({
    settings: () => configuration.settings,
    config: liveConfig(configuration),
    configBlackList: configuration.blackList,
    servers: [...grpcServers(settings), ...mqttServers(settings), ...amqpServers(settings, AMQP_WORKER)],
    ...options,
  });
}
