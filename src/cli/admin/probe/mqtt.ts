// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { on } from "node:events";
import codec, { type Packet } from "mqtt-packet";
import { PROBE_TOPIC } from "../../../protocol/topic_name.ts";
import { socketTo, type Target } from "./target.ts";

const VERSION = { protocolVersion: 5 } as const;
/** Reason codes from here on are refusals. */
const FIRST_REFUSAL = 0x80;

export async function probe(target: Target): Promise<number> {
  const { token, cluster } = target;
  const { credentials } = cluster.producerOptions;
  const socket = await socketTo(target);
  const parser = codec.parser(VERSION).on("error", () => {});
  socket.on("data", (chunk: Buffer) => parser.parse(chunk));
  socket.on("close", () => parser.emit("error", new Error("the connection closed")));
  const send = (packet: Packet) => socket.write(codec.generate(packet, VERSION));
  const topic = `${PROBE_TOPIC}/${token}`;
  const awaited = new Set(["puback", "publish"]);
  let startMs = 0;

  send({
    cmd: "connect",
    ...VERSION,
    clientId: `rmq-probe-${token}`,
    clean: true,
    ...credentials && { username: credentials.accessKey, password: Buffer.from(credentials.secretKey) },
  });
  for await (const [packet] of on(parser, "packet") as AsyncIterable<[Packet]>) {
    requireAccepted(packet);
    if (packet.cmd === "connack") {
      send({ cmd: "subscribe", messageId: 1, subscriptions: [{ topic, qos: 0 }] });
    }
    if (packet.cmd === "suback") {
      startMs = performance.now();
      send({ cmd: "publish", messageId: 2, topic, payload: token, qos: 1, dup: false, retain: false });
    }
    awaited.delete(packet.cmd);
    if (awaited.size === 0) break;
  }
  send({ cmd: "disconnect" });
  return performance.now() - startMs;
}

function requireAccepted(packet: Packet): void {
  const code = packet.cmd === "suback" ? packet.granted[0] : "reasonCode" in packet && packet.reasonCode;
  if (typeof code !== "number" || code < FIRST_REFUSAL) return;
  throw new Error(`${packet.cmd.toUpperCase()} has the reason code 0x${code.toString(16)}`);
}
