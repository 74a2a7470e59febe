// SPDX-License-Identifier: Apache-2.0
/** The packets that are rare enough for `mqtt-packet`, with the checks that it leaves out. */
import type { Buffer } from "node:buffer";
import codec, { type IConnackPacket, type Packet } from "mqtt-packet";
import { messageOf } from "../../base/message_of.ts";
import { FieldReader } from "./fields.ts";
import type { Frame } from "./framer.ts";
import { readProperties } from "./properties.ts";
import type { Publish } from "./publish.ts";
import { malformed, MqttError, protocolError, Reason, type ReasonName, returnCodeOf } from "./reasons.ts";

// The cache would hold 65,536 buffers.
(codec.writeToStream as unknown as { cacheNumbers: boolean }).cacheNumbers = false;

export interface Connect {
  readonly clientId: string;
  readonly isCleanStart: boolean;
  readonly keepAliveSeconds: number;
  readonly username: string | undefined;
  readonly password: Buffer | undefined;
  /** Infinity for a kept session of MQTT 3. */
  readonly sessionExpirySeconds: number;
  readonly receiveMaximum: number;
  readonly maxPacketBytes: number;
  readonly maxTopicAlias: number;
  readonly will: Publish | undefined;
}

export interface WantedSubscription {
  readonly filter: string;
  readonly qos: number;
  readonly noLocal: boolean;
  readonly retainAsPublished: boolean;
  /** Retained messages are sent 0: always, 1: to a new subscription, 2: never. */
  readonly retainHandling: number;
  /** 0 for none. */
  readonly id: number;
}

/** The longest packet that the length field can describe. */
const MAX_PACKET_BYTES = 1 + 4 + 0x0fff_ffff;
/** For every packet but PUBLISH. It holds a will with its names, or a thousand filters. */
export const MAX_CONTROL_BYTES = 256 << 10;
const DISCONNECT_WITH_WILL = 0x04;

/** The protocol level of a CONNECT: 3 is MQTT 3.1, 4 is 3.1.1. @throws MqttError */
export function versionOf({ bytes, bodyStart, end }: Frame): number {
  const fields = new FieldReader(bytes, bodyStart, end);
  const name = fields.text();
  const version = fields.byte();
  if (name !== "MQTT" && name !== "MQIsdp") throw malformed("the protocol name is not MQTT");
  if (name === "MQTT" ? version === 4 || version === 5 : version === 3) return version;
  throw new MqttError("unsupported_version", `protocol level ${version} is not MQTT 3.1, 3.1.1 or 5`);
}

/** @throws MqttError */
export function readConnect(frame: Frame, version: number): Connect {
  const { clean = false, keepalive = 0, username, password, will, properties = {} } = parse(
    frame,
    version,
    "connect",
  );
  if (properties.authenticationMethod !== undefined) {
    throw new MqttError("bad_authentication_method", "only a user name and a password are supported");
  }
  // `mqtt-packet` reorders user properties and accepts invalid UTF-8, so these fields are read again.
  const fields = new FieldReader(frame.bytes, frame.bodyStart, frame.end);
  fields.skip(fields.short() + 4);
  if (version === 5) fields.skip(fields.varint());
  const clientId = fields.text();
  const willProperties = will !== undefined && version === 5 ? readProperties(fields, "will") : undefined;
  if (will?.qos! > 2) throw malformed("the will has QoS 3");
  return {
    clientId,
    isCleanStart: clean,
    keepAliveSeconds: keepalive,
    username,
    password,
    sessionExpirySeconds: version === 5
      ? integer(properties.sessionExpiryInterval, "session expiry", 0) ?? 0
      : clean
      ? 0
      : Infinity,
    receiveMaximum: integer(properties.receiveMaximum, "receive maximum", 1) ?? 0xffff,
    maxPacketBytes: integer(properties.maximumPacketSize, "maximum packet size", 1) ?? MAX_PACKET_BYTES,
    maxTopicAlias: integer(properties.topicAliasMaximum, "topic alias maximum", 0) ?? 0,
    will: will && {
      topic: fields.text(),
      payload: fields.binary(),
      qos: will.qos ?? 0,
      retain: will.retain ?? false,
      packetId: 0,
      properties: willProperties,
    },
  };
}

/** @throws MqttError */
export function readSubscribe(
  frame: Frame,
  version: number,
): { packetId: number; wanted: WantedSubscription[] } {
  const { messageId, subscriptions, properties } = parse(frame, version, "subscribe");
  if (!messageId || subscriptions.length === 0) {
    throw protocolError("a SUBSCRIBE has no packet id or no filter");
  }
  const id = integer(properties?.subscriptionIdentifier, "subscription identifier", 1) ?? 0;
  const wanted = subscriptions.map(({ topic, qos, nl = false, rap = false, rh = 0 }) => {
    return { filter: topic, qos, noLocal: nl, retainAsPublished: rap, retainHandling: rh, id };
  });
  return { packetId: messageId, wanted };
}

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

export function connack(
  version: number,
  sessionPresent: boolean,
  properties: IConnackPacket["properties"] = {},
): Buffer {
  return generate({ cmd: "connack", sessionPresent, returnCode: 0, reasonCode: 0, properties }, version);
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

/** @param codes the granted QoS or a reason code for each filter */
export function suback(version: number, messageId: number, codes: readonly number[]): Buffer {
  const granted = codes.map((code) => version === 5 ? code : Math.min(code, Reason.unspecified));
  return generate({ cmd: "suback", messageId, granted }, version);
}

export function unsuback(version: number, messageId: number, granted: number[]): Buffer {
  return generate({ cmd: "unsuback", messageId, granted }, version);
}

/** For MQTT 5 only. */
export function disconnect(reason: ReasonName): Buffer {
  return generate({ cmd: "disconnect", reasonCode: Reason[reason] }, 5);
}

function generate(packet: Packet, protocolVersion: number): Buffer {
  return codec.generate(packet, { protocolVersion });
}

function parse<C extends Packet["cmd"]>(
  { bytes, start, end }: Frame,
  protocolVersion: number,
  cmd: C,
): Extract<Packet, { cmd: C }> {
  if (end - start > MAX_CONTROL_BYTES) {
    throw new MqttError("packet_too_large", `a ${cmd.toUpperCase()} may have ${MAX_CONTROL_BYTES} bytes`);
  }
  let parsed: Packet | undefined;
  // A parser keeps state from one packet to the next. Without an error listener it throws.
  const parser = codec.parser({ protocolVersion }).on("packet", (packet) => parsed = packet);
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
