// SPDX-License-Identifier: Apache-2.0
/** The packets that are rare enough for `mqtt-packet`, with the checks that it leaves out. */
import type { Buffer } from "node:buffer";
import codec, { type Packet } from "mqtt-packet";
import { messageOf } from "../../base/message_of.ts";
import { type Frame, requireControlSize } from "./framer.ts";
import { malformed, protocolError, Reason, type ReasonName, returnCodeOf } from "./reasons.ts";

// The cache would hold 65,536 buffers.
(codec.writeToStream as unknown as { cacheNumbers: boolean }).cacheNumbers = false;

const DISCONNECT_WITH_WILL = 0x04;

/** @throws MqttError */
export function readUnsubscribe(frame: Frame, version: number): { packetId: number; filters: string[] } {
  const { messageId, unsubscriptions } = parse(frame, version, "unsubscribe");
  if (!messageId || unsubscriptions.length === 0) {
    throw protocolError("an UNSUBSCRIBE has no packet id or no filter");
  }
  return { packetId: messageId, filters: unsubscriptions };
}

/** @throws MqttError */
export function readDisconnect(
  frame: Frame,
  version: number,
): { keepsWill: boolean; sessionExpirySeconds: number | undefined } {
  const { reasonCode = 0, properties } = parse(frame, version, "disconnect");
  return {
    keepsWill: reasonCode >= DISCONNECT_WITH_WILL,
    sessionExpirySeconds: integer(properties?.sessionExpiryInterval, "session expiry", 0),
  };
}

/** Undefined if the version has no code for the reason. */
export function connackRefusal(version: number, reason: ReasonName): Buffer | undefined {
  // A CONNACK may not carry the codes that only end an established connection.
  const isForDisconnect = reason === "shutting_down" || reason === "session_taken_over" ||
    reason === "keep_alive_timeout" || reason === "administrative_action";
  const given = isForDisconnect ? "server_unavailable" : reason;
  const code = version === 5 ? Reason[given] : returnCodeOf(given);
  if (code === undefined) return undefined;
  return generate({ cmd: "connack", sessionPresent: false, returnCode: code, reasonCode: code }, version);
}

export function unsuback(version: number, messageId: number, granted: number[]): Buffer {
  return generate({ cmd: "unsuback", messageId, granted }, version);
}

/** The server's DISCONNECT, which only MQTT 5 has. */
export function disconnect(reason: ReasonName): Buffer {
  return generate({ cmd: "disconnect", reasonCode: Reason[reason] }, 5);
}

export function generate(packet: Packet, protocolVersion: number): Buffer {
  return codec.generate(packet, { protocolVersion });
}

function parse<C extends Packet["cmd"]>(
  frame: Frame,
  protocolVersion: number,
  cmd: C,
): Extract<Packet, { cmd: C }> {
  const { bytes, start, end } = frame;
  requireControlSize(frame, cmd.toUpperCase());
  let parsed: Packet | undefined;
  // A parser keeps state from one packet to the next. Without an error listener it throws.
  const parser = codec.parser({ protocolVersion }).on("packet", (packet) => {
    parsed = packet;
  });
  try {
    parser.parse(bytes.subarray(start, end));
  } catch (error) {
    throw malformed(`a ${cmd.toUpperCase()} is malformed: ${messageOf(error)}`);
  }
  if (parsed?.cmd !== cmd) throw malformed(`a ${cmd.toUpperCase()} is malformed`);
  return parsed as Extract<Packet, { cmd: C }>;
}

/** `mqtt-packet` returns a list for a repeated property, and -1 or false for a truncated one. */
function integer(value: unknown, name: string, min: number): number | undefined {
  if (value === undefined || (typeof value === "number" && value >= min)) return value;
  throw protocolError(`the ${name} is out of range or given twice`);
}
