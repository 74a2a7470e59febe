// SPDX-License-Identifier: Apache-2.0
/** A sender and a receiver for each protocol. Receivers wait for messages as that protocol's clients do. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { connect } from "node:tls";
import { durationFromMs, timestampFromMs } from "@bufbuild/protobuf/wkt";
import rhea from "rhea";
import { formatAddress } from "../../../../src/remoting/connection.ts";
import { Consumer, Producer } from "../../../../src/client/mod.ts";
import { Permission } from "../../../../src/grpc/generated/definition_pb.ts";
import { parseAddress } from "../../../../src/remoting/host_address.ts";
import { Client as AmqpClient } from "../../../unit/amqp/world.ts";
import { leaseOf, sign, TestClient } from "../../../unit/grpc/client.ts";
import { Client as MqttClient, KEPT } from "../../../unit/mqtt/client.ts";
import type { Incoming, Protocol, ProtocolName, Receiver } from "./protocol.ts";
import type { Port, Side, World } from "./world.ts";

const RETRY_MS = 100;
const LONG_POLL_MS = 20_000;

function incoming(body: Uint8Array | string, tag: string | undefined, properties: object): Incoming {
  return { body: Buffer.from(body), tag, properties: { ...properties } };
}

/** A receiver that is paused by closing its client. @param connect returns the function that closes it */
async function reconnecting(
  world: World,
  connect: (received: Incoming[]) => Promise<() => unknown>,
): Promise<Receiver> {
  const received: Incoming[] = [];
  let close: (() => unknown) | undefined;
  const resume = async () => {
    close = await connect(received);
  };
  const pause = async () => {
    await close?.();
    close = undefined;
  };
  world.defer(pause);
  await resume();
  return { received, pause, resume };
}

const remoting: Protocol = {
  name: "remoting",
  groupOf: (topic) => `${topic}-group`,
  async sender(world, topic) {
    return {
      async send({ body, tag, properties, timeToLiveSeconds, deliverAtMs }) {
        const ttlMs = timeToLiveSeconds && timeToLiveSeconds * 1000;
        // A new producer has the current route.
        const producer = new Producer({
          ...world.connection,
          group: "producers",
          timeoutMs: 60_000,
        });
        await producer.send({ topic, body, tags: tag, properties, ttlMs, deliverAtMs }).finally(() =>
          producer.stop()
        );
      },
    };
  },
  receiver(world, topic, { rejects }) {
    return reconnecting(world, async (received) => {
      const consumer = new Consumer({
        ...world.connection,
        group: this.groupOf(topic),
        subscriptions: { [topic]: "*" },
        from: "first",
        maxReconsumeTimes: 0,
        onMessages(messages) {
          for (const { body, tags, properties } of messages) {
            received.push(incoming(body, tags, Object.fromEntries(properties)));
          }
          if (rejects) throw new Error("rejected");
        },
      });
      await consumer.start();
      return () => consumer.stop();
    });
  },
};

function grpcClient({ connection: { credentials, tls } }: World, address: string): TestClient {
  const client = new TestClient(`${tls ? "https" : "http"}://${address}`);
  return credentials ? sign(client, credentials.accessKey, credentials.secretKey) : client;
}

function grpc(name: ProtocolName, port: Port): Protocol {
  return {
    name,
    groupOf: (topic) => `${topic}-group`,
    async sender(world, topic) {
      const address = world.addressOf(port, "sender");
      const client = grpcClient(world, address);
      world.defer(() => client.close());
      return {
        async send({ body, tag, properties, timeToLiveSeconds, deliverAtMs }) {
          const userProperties = timeToLiveSeconds
            ? { TTL_MS: String(timeToLiveSeconds * 1000) }
            : properties;
          const deliveryTimestamp = deliverAtMs && timestampFromMs(deliverAtMs);
          const { messageQueues } = await client.call("queryRoute", { topic: { name: topic } });
          const writable = messageQueues.find(({ permission }) => permission === Permission.READ_WRITE);
          const [endpoint] = writable?.broker.endpoints.addresses ?? [];
          const routed = grpcClient(world, endpoint ? formatAddress(endpoint) : address);
          await routed.send(topic, body, { tag, deliveryTimestamp }, { userProperties })
            .finally(() => routed.close());
        },
      };
    },
    receiver(world, topic, { rejects }) {
      const group = this.groupOf(topic);
      return reconnecting(world, async (received) => {
        const client = grpcClient(world, world.addressOf(port, "receiver"));
        let isOpen = true;
        const poll = async (timeoutMs: number) => {
          for (
            const message of await client.receive(topic, group, {
              longPollingTimeout: durationFromMs(timeoutMs),
            })
          ) {
            const { body, systemProperties: { tag, messageId }, userProperties } = message;
            const lease = leaseOf(group, message);
            await (rejects
              ? client.code("forwardMessageToDeadLetterQueue", { ...lease, messageId })
              : client.ack(group, message));
            received.push(incoming(body, tag, userProperties));
          }
        };
        // The first receive decides where a new group starts.
        await poll(0);
        const polling = (async () => {
          while (isOpen) await poll(LONG_POLL_MS).catch(() => setTimeout(RETRY_MS));
        })();
        return () => {
          isOpen = false;
          client.close();
          return polling;
        };
      });
    },
  };
}

function mqttClient(world: World, side: Side): MqttClient {
  const { tls } = world.connection;
  const address = world.addressOf("mqtt", side);
  return tls
    ? new MqttClient(connect({ ...parseAddress(address), ca: readFileSync(tls.trustCertPath!) }))
    : MqttClient.to(address);
}

function mqttLogin({ connection: { credentials } }: World) {
  return credentials && { username: credentials.accessKey, password: Buffer.from(credentials.secretKey) };
}

const mqtt: Protocol = {
  name: "MQTT",
  groupOf: () => undefined,
  async sender(world, topic) {
    const client = await mqttClient(world, "sender").connect(`sender-${topic}`, mqttLogin(world));
    world.defer(() => client.socket.destroy());
    return {
      async send({ body, tag, properties, timeToLiveSeconds }) {
        const code = await client.publish(tag === undefined ? topic : `${topic}/${tag}`, body, {
          properties: {
            ...properties && { userProperties: properties },
            ...timeToLiveSeconds && { messageExpiryInterval: timeToLiveSeconds },
          },
        });
        assert.equal(code, 0);
      },
    };
  },
  receiver(world, topic) {
    return reconnecting(world, async (received) => {
      const client = mqttClient(world, "receiver");
      // The client's own listener comes first, and has parsed the chunk.
      client.socket.on("data", () => {
        for (const { payload, topic: name, properties } of client.messages.splice(0)) {
          received.push(
            incoming(payload, name.slice(topic.length + 1) || undefined, properties?.userProperties),
          );
        }
      });
      await client.connect(`receiver-${topic}`, { ...KEPT, ...mqttLogin(world) });
      assert.equal(await client.subscribe(`${topic}/#`), 1);
      return () => client.disconnect();
    });
  },
};

function amqpClient(world: World, side: Side): AmqpClient {
  const { credentials, tls } = world.connection;
  return new AmqpClient(world.addressOf("amqp", side), {
    ...credentials && { username: credentials.accessKey, password: credentials.secretKey },
    // By default rhea sends the host as the server's name, which TLS forbids for an address.
    ...tls && { transport: "tls", servername: "", ca: readFileSync(tls.trustCertPath!) },
  });
}

const amqp: Protocol = {
  name: "AMQP",
  groupOf: (topic) => `JMS_${topic}`,
  async sender(world, topic) {
    const client = amqpClient(world, "sender");
    world.defer(() => client.drop());
    return {
      async send({ body, tag, properties, timeToLiveSeconds, deliverAtMs }) {
        const outcomes = await client.send(topic, {
          body: typeof body === "string" ? body : rhea.message.data_section(body),
          application_properties: { ...properties, ...tag && { TAGS: tag } },
          ttl: timeToLiveSeconds && timeToLiveSeconds * 1000,
          message_annotations: deliverAtMs && { "x-opt-delivery-time": rhea.types.wrap_long(deliverAtMs) },
        });
        assert.deepEqual(outcomes, ["accepted"]);
      },
    };
  },
  receiver(world, topic, { rejects }) {
    return reconnecting(world, async (received) => {
      const client = amqpClient(world, "receiver");
      const { link } = await client.receive(topic, { credit_window: 0 });
      link.on("message", ({ message: { body, application_properties: properties }, delivery }) => {
        received.push(incoming(body?.content ?? body ?? "", properties?.TAGS, properties));
        if (rejects) delivery.reject();
        else delivery.accept();
      });
      link.add_credit(1000);
      return () => {
        client.connection.close();
        return client.ended;
      };
    });
  },
};

export const PROTOCOLS: readonly Protocol[] = [
  remoting,
  grpc("gRPC", "grpc"),
  grpc("proxy", "proxy"),
  mqtt,
  amqp,
];
