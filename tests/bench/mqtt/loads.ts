// SPDX-License-Identifier: Apache-2.0
/** MQTT 3.1.1 load that costs the generator little: packets are built once, and answers are only counted. */
import { Buffer } from "node:buffer";
import { connect, type Socket } from "node:net";
import { setTimeout } from "node:timers/promises";
import codec, { type Packet } from "mqtt-packet";
import { Framer, PacketType } from "../../../src/mqtt/wire/framer.ts";
import { readPublish } from "../../../src/mqtt/wire/publish.ts";
import { processCpuSeconds, processMemory } from "../machine.ts";

export interface Server {
  readonly port: number;
  readonly pid: number;
}

export interface Result {
  readonly messagesPerSecond: number;
  readonly serverMicros: number;
}

export interface Shape {
  readonly connections: number;
  readonly window: number;
}

const PAYLOAD = Buffer.alloc(256, "x");
const CONNACK = 2;
const SUBACK = 9;
const AT_ONCE = 100;

interface Session {
  readonly clientId: string;
  readonly isKept?: boolean;
  readonly filter?: string;
}

/** Resolves once it is connected and subscribed. @param onMessage its PUBACK is sent for it */
export function open(
  port: number,
  { clientId, isKept = false, filter }: Session,
  onMessage = () => {},
): Promise<Socket> {
  const socket = connect({ host: "127.0.0.1", port, noDelay: true });
  const send = (packet: Packet) => socket.write(codec.generate(packet));
  const framer = new Framer();
  send({ cmd: "connect", clientId, clean: !isKept, keepalive: 600 });
  return new Promise((resolve, reject) => {
    socket.on("error", reject).on("close", () => reject(new Error(`${clientId} was disconnected`)));
    socket.on("data", (chunk: Buffer) => {
      const acks: number[] = [];
      for (framer.push(chunk); framer.next(Infinity);) {
        const type = framer.bytes[framer.start] >> 4;
        const isRefusal = framer.bytes[framer.end - 1] > (type === SUBACK ? 1 : 0);
        if (type === PacketType.PUBLISH) {
          const { packetId } = readPublish(framer, 4);
          acks.push(PacketType.PUBACK << 4, 2, packetId >> 8, packetId & 0xff);
          onMessage();
        } else if (isRefusal) reject(new Error(`${clientId} was refused`));
        else if (type !== CONNACK || filter === undefined) resolve(socket);
        else send({ cmd: "subscribe", messageId: 1, subscriptions: [{ topic: filter, qos: 1 }] });
      }
      if (acks.length > 0) socket.write(Buffer.from(acks));
    });
  });
}

export function leave(socket: Socket): Promise<void> {
  return new Promise((resolve) =>
    socket.on("close", () => resolve()).end(codec.generate({ cmd: "disconnect" }))
  );
}

/** Calls `work` for 0 to `count` - 1, a hundred at a time. */
export async function inParallel(count: number, work: (index: number) => Promise<unknown>): Promise<void> {
  let next = 0;
  await Promise.all(Array.from({ length: AT_ONCE }, async () => {
    while (next < count) await work(next++);
  }));
}

export function publishPacket(topic: string, messageId = 1): Buffer {
  return codec.generate({
    cmd: "publish",
    topic,
    payload: PAYLOAD,
    qos: 1,
    dup: false,
    retain: false,
    messageId,
  });
}

/** Keeps `window` messages in flight. @param mayGoOn holds the next ones back until the result is called */
async function publisher(
  port: number,
  topic: string,
  window: number,
  onAcks: (count: number) => void,
  mayGoOn = () => true,
) {
  const socket = await open(port, { clientId: topic.replaceAll("/", "-") });
  // Twice the same ids, so that any run of them is contiguous.
  const packets = Buffer.concat(
    Array.from({ length: window * 2 }, (_, index) => publishPacket(topic, index % window + 1)),
  );
  const packetBytes = packets.length / window / 2;
  let [sentCount, ackBytes] = [0, 0];
  const fill = () => {
    const count = window - sentCount + Math.floor(ackBytes / 4);
    if (count === 0 || !mayGoOn()) return;
    const from = sentCount % window * packetBytes;
    socket.write(packets.subarray(from, from + count * packetBytes));
    sentCount += count;
  };
  socket.removeAllListeners("data").on("data", ({ length }: Buffer) => {
    onAcks(Math.floor((ackBytes + length) / 4) - Math.floor(ackBytes / 4));
    ackBytes += length;
    fill();
  });
  fill();
  return { socket, fill };
}

async function measure({ pid }: Server, seconds: number, count: () => number): Promise<Result> {
  await setTimeout(seconds * 1000 / 3);
  const [before, cpuBefore, startMs] = [count(), processCpuSeconds(pid), performance.now()];
  await setTimeout(seconds * 1000);
  const done = count() - before;
  return {
    messagesPerSecond: done / (performance.now() - startMs) * 1000,
    serverMicros: (processCpuSeconds(pid) - cpuBefore) / done * 1e6,
  };
}

/** Counts PUBACKs. An offline kept session subscribes to the messages, so every server must keep them. */
export async function store(
  server: Server,
  { connections, window }: Shape,
  seconds: number,
): Promise<Result> {
  await leave(await open(server.port, { clientId: "away", isKept: true, filter: "stored/#" }));
  let count = 0;
  const publishers = await Promise.all(
    Array.from(
      { length: connections },
      (_, index) => publisher(server.port, `stored/${index}`, window, (more) => count += more),
    ),
  );
  const result = await measure(server, seconds, () => count);
  for (const { socket } of publishers) socket.destroy();
  return result;
}

/** Counts deliveries to kept sessions. The publisher stays at most 200 messages ahead of the average subscriber. */
export async function deliver(server: Server, subscriberCount: number, seconds: number): Promise<Result> {
  let [published, delivered] = [0, 0];
  let fill = () => {};
  const sockets: Socket[] = [];
  await inParallel(subscriberCount, async (index) => {
    const session = { clientId: `subscriber-${index}`, isKept: true, filter: "live/#" };
    sockets.push(
      await open(server.port, session, () => void (++delivered % subscriberCount === 0 && fill())),
    );
  });
  const mayGoOn = () => published - delivered / subscriberCount < 200;
  const sender = await publisher(server.port, "live/0", 64, (more) => published += more, mayGoOn);
  fill = sender.fill;
  const result = await measure(server, seconds, () => delivered);
  for (const socket of [...sockets, sender.socket]) socket.destroy();
  return result;
}

/** The resident memory that each further idle connection with one subscription adds. */
export async function connectionBytes({ port, pid }: Server, count: number): Promise<number> {
  const sockets: Socket[] = [];
  const add = async (prefix: string, count: number) => {
    await inParallel(count, async (index) => {
      sockets.push(await open(port, { clientId: `${prefix}-${index}`, filter: `cmd/${prefix}-${index}/#` }));
    });
    await setTimeout(3000);
    return processMemory(pid).residentBytes;
  };
  const before = await add("first", 100);
  const after = await add("idle", count);
  for (const socket of sockets) socket.destroy();
  return (after - before) / count;
}
