// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { setTimeout } from "node:timers/promises";
import codec from "mqtt-packet";
import { type Client, KEPT } from "../../unit/mqtt/client.ts";
import { until } from "../../harness/until.ts";
import { FILL_MS } from "./remoting_loads.ts";
import { type Load, times, written } from "./target.ts";

const publishPacket = (topic: string, payload: Buffer, retain = false) =>
  codec.generate({ cmd: "publish", topic, payload, qos: 0, dup: false, retain }, { protocolVersion: 5 });

/** Waits until the broker has served all earlier packets, or has closed the connection. */
async function roundTrip(client: Client): Promise<void> {
  client.send({ cmd: "pingreq" });
  await until(() => client.isClosed || client.packets.some(({ cmd }) => cmd === "pingresp"));
  client.packets.length = 0;
}

async function subscribeAll(client: Client, filters: readonly string[], perPacket: number): Promise<void> {
  for (let from = 0; from < filters.length; from += perPacket) {
    const subscriptions = filters.slice(from, from + perPacket).map((topic) => ({ topic, qos: 1 as const }));
    client.send({ cmd: "subscribe", messageId: from + 1, subscriptions });
  }
  await roundTrip(client);
}

export const MQTT_LOADS: Load[] = [
  {
    name: "wills",
    what: "4,000 delayed wills of 64 KB",
    async run(target) {
      const will = {
        topic: "wills/x",
        payload: Buffer.alloc(64_000),
        properties: { willDelayInterval: 3600 },
      };
      for (let round = 0; round < 40; round++) {
        await Promise.all(times(100, async (at) => {
          const client = target.mqtt();
          client.sendConnect(`will-${round}-${at}`, { ...KEPT, will });
          await until(() => client.isClosed || client.packets.length > 0);
          client.socket.destroy();
        }));
      }
    },
  },
  {
    name: "deep-filters",
    what: "20 sessions with 1,000 filters of 128 levels",
    async run(target) {
      for (let session = 0; session < 20; session++) {
        const filters = times(1000, (at) => `deep/${session}-${at}${"/a".repeat(126)}`);
        await subscribeAll(await target.mqtt().connect(`deep-${session}`, KEPT), filters, 500);
      }
    },
  },
  {
    name: "many-filters",
    what: "500 sessions with 1,000 ordinary filters",
    async run(target) {
      for (let session = 0; session < 500; session++) {
        const client = await target.mqtt().connect(`many-${session}`, KEPT);
        await subscribeAll(client, times(1000, (at) => `many/${session}/${at}/a/b/c`), 1000);
        client.socket.destroy();
      }
    },
  },
  {
    name: "overlap",
    what: "10,000 messages for an offline session with 1,000 overlapping filters",
    async run(target) {
      const levels = times(10, (at) => `l${at}`);
      const filters = times(
        1000,
        (bits) => `overlap/${levels.map((one, at) => bits >> at & 1 ? "+" : one).join("/")}`,
      );
      const subscriber = await target.mqtt().connect("overlap", KEPT);
      await subscribeAll(subscriber, filters, 1000);
      subscriber.socket.destroy();
      const client = await target.mqtt().connect("overlap-publisher");
      const packet = publishPacket(`overlap/${levels.join("/")}`, Buffer.from("x"));
      client.socket.write(Buffer.concat(times(10_000, () => packet)));
      await roundTrip(client);
    },
  },
  {
    name: "tiny-publishes",
    what: "300,000 publishes of one byte in one write",
    async run(target) {
      const client = await target.mqtt().connect("tiny");
      const packet = publishPacket("tiny", Buffer.from("x"));
      client.socket.write(Buffer.concat(times(300_000, () => packet)));
      await roundTrip(client);
    },
  },
  {
    name: "retained",
    what: "200,000 small retained messages and 100 of 1 MB, and a subscription to all",
    async run(target) {
      const client = await target.mqtt().connect("retainer");
      client.socket.write(
        Buffer.concat(times(200_000, (at) => publishPacket(`kept/${at}/a/b`, Buffer.from("x"), true))),
      );
      const payload = Buffer.alloc(1_000_000);
      for (let at = 0; at < 100; at++) {
        await written(client.socket, publishPacket(`kept/large/${at}`, payload, true));
      }
      await roundTrip(client);
      const reader = await target.mqtt().connect("retained-reader");
      await subscribeAll(reader, ["kept/+/none", "kept/#"], 2);
    },
  },
  {
    name: "packets",
    what: "100 unfinished packets of 4 MB",
    async run(target) {
      const packet = publishPacket("packets", Buffer.alloc(4_000_000)).subarray(0, -1);
      const clients = await Promise.all(times(100, (at) => target.mqtt().connect(`packets-${at}`)));
      for (const { socket } of clients) socket.write(packet);
      await setTimeout(FILL_MS);
    },
  },
  {
    name: "unread-publishes",
    what: "100 subscribers of their own 4 MB messages that read nothing",
    async run(target) {
      const publisher = await target.mqtt().connect("unread-publisher");
      const payload = Buffer.alloc(4_000_000);
      for (let at = 0; at < 100; at++) {
        const client = await target.mqtt().connect(`unread-${at}`);
        await subscribeAll(client, [`unsent/${at}`], 1);
        client.socket.pause();
        for (const packet of times(2, () => publishPacket(`unsent/${at}`, payload))) {
          await written(publisher.socket, packet);
        }
      }
      await roundTrip(publisher);
    },
  },
];
