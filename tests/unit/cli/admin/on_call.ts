// SPDX-License-Identifier: Apache-2.0
/** A broker with every port, and consumers of each protocol that hold their messages. */
import { Consumer, type ConsumerOptions } from "../../../../src/client/consumer.ts";
import { Client as AmqpClient } from "../../amqp/world.ts";
import { BROKER_PAIRS } from "../../../system/contract/protocols/world.ts";
import { bodyOf, TestClient } from "../../grpc/client.ts";
import { startTestCluster } from "../../../harness/cluster.ts";
import { eventually } from "../../../harness/until.ts";
import { Client as MqttClient, type ConnectOptions, KEPT } from "../../mqtt/client.ts";
import { Cluster } from "../../../../src/admin/cluster.ts";
import { holdupOf } from "../../../../src/admin/groups/group_holdup.ts";
import { groupStatus } from "../../../../src/admin/groups/group_status.ts";
import { STALL_MS } from "../../../../src/protocol/bodies/group_status.ts";
import { Rmq } from "./rmq.ts";

export type OnCall = Awaited<ReturnType<typeof startOnCall>>;

export async function startOnCall(...pairs: string[]) {
  const servers = await startTestCluster(...BROKER_PAIRS, "recallMessageEnable=true", ...pairs);
  const nameServers = servers.nameServer.address;
  const rmq = new Rmq(nameServers);
  const cluster = new Cluster({ nameServers, timeoutMs: 60_000 });
  const cleanUps: (() => unknown)[] = [() => servers.stop(), () => cluster.close()];
  const addressOf = (protocol: string) => servers.broker.protocols.get(protocol)!.address;

  /** Ready, unacknowledged, retrying, dead. */
  async function counts(group: string): Promise<number[]> {
    const { ready, unacknowledged, retrying, dead } = await rmq.json("group", "show", group);
    return [ready, unacknowledged, retrying, dead];
  }

  return {
    servers,
    rmq,
    cluster,
    counts,
    reaches: (group: string, wanted: number[]) =>
      eventually(async () => `${await counts(group)}` === `${wanted}`),
    /** The state of a message by group. */
    async outcomes(id: string): Promise<Record<string, string>> {
      const { whereabouts } = await rmq.json("message", "get", id);
      return Object.fromEntries(whereabouts.groups.map(({ group, state }) => [group, state]));
    },
    /** What holds the group up if nothing changes for a while. */
    holdupLater: async (group: string) => holdupOf(await groupStatus(cluster, group), Date.now() + STALL_MS),

    /** Creates a topic of one queue. Each body is also its message's key. @returns the message ids */
    async topic(topic: string, ...bodies: string[]): Promise<string[]> {
      await rmq.ok("topic", "create", topic, "--queues", "1", "--type", "MIXED");
      return await this.send(topic, ...bodies);
    },

    async send(topic: string, ...bodies: string[]): Promise<string[]> {
      const ids = [];
      for (const body of bodies) {
        ids.push((await rmq.json("message", "send", topic, body, "-k", body)).messageId);
      }
      return ids;
    },

    async pull(group: string, topic: string, options: Partial<ConsumerOptions>) {
      const subscriptions = { [topic]: "*" };
      const consumer = new Consumer({
        nameServers,
        group,
        subscriptions,
        from: "first",
        onMessages() {},
        ...options,
      });
      await consumer.start();
      cleanUps.push(() => consumer.stop());
      return consumer;
    },

    /** A pull consumer whose listener does not return until it is told to. */
    async hanging(group: string, topic: string) {
      const { promise, resolve, reject } = Promise.withResolvers<void>();
      const consumer = await this.pull(group, topic, { onMessages: () => promise });
      cleanUps.push(resolve);
      return { consumer, resolve, reject };
    },

    grpc() {
      const client = new TestClient(`http://${servers.broker.grpcAddress}`);
      cleanUps.push(() => client.close());
      const bodies = async (topic: string, group: string) => (await client.next(topic, group)).map(bodyOf);
      return Object.assign(client, { bodies, id: client.headers["x-mq-client-id"] });
    },

    /** The deliveries stay unsettled. */
    async jms(queue: string, options = {}) {
      const client = new AmqpClient(addressOf("amqp"), options);
      cleanUps.push(() => client.drop());
      const { link } = await client.receive(queue, { credit_window: 0 });
      const deliveries = [];
      link.on("message", (delivery) => deliveries.push(delivery));
      link.add_credit(100);
      return { client, deliveries };
    },

    async mqtt(clientId: string, filter: string, options: ConnectOptions = {}) {
      const client = await MqttClient.to(addressOf("mqtt")).connect(clientId, { ...KEPT, ...options });
      cleanUps.push(() => client.socket.destroy());
      await client.subscribe(filter);
      return client;
    },

    async stop() {
      for (const cleanUp of cleanUps.reverse()) await cleanUp();
    },
  };
}
