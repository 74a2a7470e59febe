// SPDX-License-Identifier: Apache-2.0
/** Runs cases of the protocols' contract on the production cluster. */
import { PROTOCOLS } from "../contract/protocols/clients.ts";
import { type Case, runCase } from "../contract/protocols/contract.ts";
import { MAX_MESSAGE_BYTES, worldOf } from "../contract/protocols/world.ts";
import type { Account, Production } from "../../harness/production.ts";

const SHORT_POLLS = { grpcClientConsumerMinLongPollingTimeoutMillis: 0, maxMessageSize: MAX_MESSAGE_BYTES };

/** The settings that the cases expect. */
export const CONTRACT_SETTINGS = {
  brokerSettings: { ...SHORT_POLLS, timerPrecisionMs: 100, enableMixedMessageType: true },
  proxySettings: SHORT_POLLS,
};

let runCount = 0;

/**
 * Each protocol sends to one other, and to the next one in the next run. The topics are on broker-a. JMS
 * receivers, whom any master serves, connect to broker-b if it runs.
 */
export async function runContractCase(
  production: Production,
  one: Case,
  { account, isStopped = false }: { account: Account; isStopped?: boolean },
): Promise<void> {
  const run = ++runCount;
  const ports = {
    grpc: await production.master("broker-a", "grpcPort"),
    mqtt: await production.master("broker-a", "mqttPort"),
    amqp: await production.master("broker-a", "amqpPort"),
    proxy: production.proxy.grpc,
  };
  const ofReceivers = {
    ...ports,
    amqp: isStopped ? ports.amqp : await production.master("broker-b", "amqpPort"),
  };
  const servers = {
    connection: account.connection,
    adminConnection: production.admin.connection,
    rmq: production.admin.rmq,
    topicPrefix: `shop-tmp-${run}-`,
    master: await production.master("broker-a"),
    addressOf: (port, side) => (side === "sender" ? ports : ofReceivers)[port],
    secondMaster: () => production.master("broker-b"),
  };
  const pairs = PROTOCOLS.map((from, at) => [from, PROTOCOLS[(at + run) % PROTOCOLS.length]] as const);
  await runCase(one, async (defer) => worldOf(servers, defer), pairs);
}
