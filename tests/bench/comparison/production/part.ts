// SPDX-License-Identifier: Apache-2.0
/**
 * Three replicas with TLS and access control. The clusters run one after another: suspended, they would hold
 * elections.
 */
import { groupConfig } from "../../../../src/protocol/bodies/subscription_group.ts";
import { topicConfig } from "../../../../src/protocol/bodies/topic_config.ts";
import { putGroup } from "../../../../src/requests/groups.ts";
import { putTopic } from "../../../../src/requests/topics.ts";
import { aim } from "../../generator.ts";
import * as grpc from "../../grpc/loads.ts";
import { natsDriver } from "../../grpc/nats_server.ts";
import { startKafkaCluster } from "../../kafka.ts";
import { findNats, startNatsCluster } from "../../nats.ts";
import { GRPC_SENDERS, receiver, sampling } from "../grpc_loads.ts";
import { loading, shapeOf } from "../remoting_loads.ts";
import type { Row, ServerName } from "../results.ts";
import { compare, type Contender, type Context } from "../turns.ts";
import { addClient, CLIENT, TOPICS } from "./access.ts";
import { startApacheSet } from "./apache_set.ts";
import { type BrokerSet, startRmqSet } from "./rmq_set.ts";

/** By load: `send`, `pull`, `grpcSend` and `receive`. */
type Rows = Record<string, Row>;
type Measure = (context: Context, directory: string, owner: AsyncDisposableStack) => Promise<Rows>;

const SINGLE_SENDERS = { connections: 8, window: 64 };
const PULL_GROUP = "pulling";
/** Also in a warm-up and a trial: each round begins with handshakes, which a cold JVM takes long for. */
const ROUND_SECONDS = 3;

/** A part that measures one cluster. */
function partOf(measure: Measure) {
  return async (context: Context): Promise<Rows> => {
    const owner = context.site.ownerOfPart;
    const plan = { ...context.plan, roundSeconds: ROUND_SECONDS, windowSeconds: ROUND_SECONDS };
    return await measure({ ...context, plan }, context.site.newDirectory(owner), owner);
  };
}

/** Counts what a sender has stored, so that a reader knows where to stop. */
function counting(sender: Contender): Contender & { readonly sentCount: number } {
  const counter = {
    ...sender,
    sentCount: 0,
    async run(seconds: number) {
      const sample = await sender.run(seconds);
      counter.sentCount += sample.messageCount;
      return sample;
    },
  };
  return counter;
}

async function overRemoting(context: Context, name: ServerName, set: BrokerSet): Promise<Rows> {
  await addClient(set.admin);
  await putGroup(set.admin, groupConfig(PULL_GROUP));
  const queues = { readQueueNums: grpc.QUEUE_COUNT, writeQueueNums: grpc.QUEUE_COUNT };
  for (const topic of Object.values(TOPICS)) await putTopic(set.admin, topicConfig(topic, queues));
  const access = ["--tls-ca", set.caFile, "--user", `${CLIENT.username}=${CLIENT.password}`];
  const load = (command: string, ...args: string[]): Contender => ({
    ...loading(context, { ...set, name }, [command, ...aim(set, TOPICS.pulled), ...access, ...args]),
    pids: set.pids,
  });
  const sender = counting(load("send", "--no-create", ...shapeOf("8x64")));
  const send = await compare(context, [sender]);
  const pulls = [
    "--group",
    PULL_GROUP,
    "--conns",
    "8",
    "--batch-size",
    "32",
    "--count",
    `${sender.sentCount}`,
  ];
  return { send, pull: await compare(context, [load("consume", ...pulls)]) };
}

export const productionOfRmq = partOf(async (context, directory, owner) => {
  const set = await startRmqSet(directory, owner);
  const rows = await overRemoting(context, "rmq", set);
  const target = { pid: set.pid, port: set.grpcPort, access: { ...CLIENT, caFile: set.caFile } };
  const server = { ...grpc.serverAt(target, set.admin), pids: set.pids };
  const send = sampling("rmq", server, (seconds) => server.send(TOPICS.received, GRPC_SENDERS, seconds));
  const grpcSend = await compare(context, [send]);
  const receive = await compare(context, [await receiver(context, "rmq", server, TOPICS.received)]);
  return { ...rows, grpcSend, receive };
});

export const productionOfApache = partOf(async (context, directory, owner) =>
  await overRemoting(context, "Apache", await startApacheSet(directory, owner))
);

export const productionOfNats = partOf(async (context, directory, owner) => {
  const nats = await findNats();
  const { url, caFile, pids } = await startNatsCluster(nats, directory, CLIENT, owner);
  const server = { ...natsDriver(nats, pids[0], { url, ca: caFile, replicas: pids.length }), pids };
  const sender = sampling("NATS", server, (seconds) => server.send(TOPICS.received, SINGLE_SENDERS, seconds));
  const send = await compare(context, [sender]);
  return {
    send,
    receive: await compare(context, [await receiver(context, "NATS", server, TOPICS.received)]),
  };
});

export const productionOfKafka = partOf(async (context, directory, owner) => {
  const { pid, pids, run } = owner.use(await startKafkaCluster(directory));
  const sender = counting({
    name: "Kafka",
    pid,
    pids,
    run: (seconds) => run("single", TOPICS.pulled, seconds),
  });
  const send = await compare(context, [sender]);
  const read = (seconds: number) => run("read", TOPICS.pulled, seconds, sender.sentCount);
  return { send, pull: await compare(context, [{ name: "Kafka", pid, pids, run: read }]) };
});
