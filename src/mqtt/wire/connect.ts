// SPDX-License-Identifier: Apache-2.0
/**
 * CONNECT and CONNACK. A whole fleet connects at once after a restart, and the garbage of `mqtt-packet` would
 * then leave gaps in the heap that are as large as the connections themselves.
 */
import { Buffer } from "node:buffer";
import { FieldReader, varintBytes, withLength, writeVarint } from "./fields.ts";
import type { Frame } from "./framer.ts";
import { PropertyId, readNumbers, readProperties } from "./properties.ts";
import type { Publish } from "./publish.ts";
import { malformed, MqttError, protocolError } from "./reasons.ts";

export interface Connect {
  readonly clientId: string;
  readonly isCleanStart: boolean;
  readonly keepAliveSeconds: number;
  readonly username: string | undefined;
  /** A view of the received bytes. */
  readonly password: Buffer | undefined;
  /** Infinity for a kept session of MQTT 3. */
  readonly sessionExpirySeconds: number;
  readonly receiveMaximum: number;
  readonly maxPacketBytes: number;
  readonly maxTopicAlias: number;
  readonly will: Publish | undefined;
}

/** What a CONNACK of MQTT 5 tells the client. */
export interface ConnackLimits {
  readonly receiveMaximum: number;
  readonly maxPacketBytes: number;
  readonly maxTopicAlias: number;
  /** These three are undefined if they are what the client asked for. */
  readonly clientId: string | undefined;
  readonly sessionExpirySeconds: number | undefined;
  readonly keepAliveSeconds: number | undefined;
}

/** The longest packet that the length field can describe. */
const MAX_PACKET_BYTES = 1 + 4 + 0x0fff_ffff;
const Flag = {
  RESERVED: 1,
  CLEAN: 2,
  WILL: 4,
  WILL_QOS: 24,
  WILL_RETAIN: 32,
  PASSWORD: 64,
  USER: 128,
} as const;
const CONNACK = 0x20;
const CONNACKS_OF_MQTT_3 = [Buffer.of(CONNACK, 2, 0, 0), Buffer.of(CONNACK, 2, 1, 0)];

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
export function readConnect({ bytes, bodyStart, end }: Frame, version: number): Connect {
  const fields = new FieldReader(bytes, bodyStart, end);
  fields.skip(fields.short() + 1);
  const flags = fields.byte();
  if (flags & Flag.RESERVED) throw malformed("a CONNECT has the reserved flag");
  const isCleanStart = (flags & Flag.CLEAN) !== 0;
  const keepAliveSeconds = fields.short();
  const properties = version === 5 ? readNumbers(fields, "CONNECT") : undefined;
  if (properties?.has(PropertyId.AUTHENTICATION_METHOD)) {
    throw new MqttError("bad_authentication_method", "only a user name and a password are supported");
  }
  const receiveMaximum = properties?.get(PropertyId.RECEIVE_MAXIMUM) ?? 0xffff;
  const maxPacketBytes = properties?.get(PropertyId.MAX_PACKET_SIZE) ?? MAX_PACKET_BYTES;
  if (receiveMaximum === 0 || maxPacketBytes === 0) {
    throw protocolError("the receive maximum or the maximum packet size is 0");
  }
  return {
    isCleanStart,
    keepAliveSeconds,
    sessionExpirySeconds: properties?.get(PropertyId.SESSION_EXPIRY) ??
      (isCleanStart || version === 5 ? 0 : Infinity),
    receiveMaximum,
    maxPacketBytes,
    maxTopicAlias: properties?.get(PropertyId.MAX_TOPIC_ALIAS) ?? 0,
    // The fields are read in the order of the packet.
    clientId: fields.text(),
    will: readWill(fields, flags, version),
    username: flags & Flag.USER ? fields.text() : undefined,
    password: flags & Flag.PASSWORD ? fields.binary() : undefined,
  };
}

function readWill(fields: FieldReader, flags: number, version: number): Publish | undefined {
  const qos = (flags & Flag.WILL_QOS) >> 3;
  const retain = (flags & Flag.WILL_RETAIN) !== 0;
  if ((flags & Flag.WILL) === 0) {
    if (qos > 0 || retain) throw malformed("a CONNECT without a will has the flags of one");
    return undefined;
  }
  if (qos > 2) throw malformed("the will has QoS 3");
  const properties = version === 5 ? readProperties(fields, "will") : undefined;
  return { topic: fields.text(), qos, retain, packetId: 0, properties, payload: fields.binary() };
}

/** Accepts the client. The result must not be changed. */
export function connack(version: number, isResumed: boolean, granted: ConnackLimits): Buffer {
  // MQTT 3.1 has no flag for a resumed session.
  if (version < 5) return CONNACKS_OF_MQTT_3[Number(isResumed && version === 4)];
  const { clientId, sessionExpirySeconds, keepAliveSeconds } = granted;
  const id = clientId === undefined ? undefined : withLength(clientId);
  const propertyBytes = 11 + (sessionExpirySeconds === undefined ? 0 : 5) +
    (keepAliveSeconds === undefined ? 0 : 3) +
    (id === undefined ? 0 : 1 + id.length);
  const length = 2 + varintBytes(propertyBytes) + propertyBytes;
  const packet = Buffer.alloc(1 + varintBytes(length) + length);
  packet[0] = CONNACK;
  let at = writeVarint(packet, 1, length);
  packet[at] = Number(isResumed);
  at = writeVarint(packet, at + 2, propertyBytes);
  at = packet.writeUInt16BE(granted.receiveMaximum, packet.writeUInt8(PropertyId.RECEIVE_MAXIMUM, at));
  at = packet.writeUInt32BE(granted.maxPacketBytes, packet.writeUInt8(PropertyId.MAX_PACKET_SIZE, at));
  at = packet.writeUInt16BE(granted.maxTopicAlias, packet.writeUInt8(PropertyId.MAX_TOPIC_ALIAS, at));
  if (sessionExpirySeconds !== undefined) {
    at = packet.writeUInt32BE(sessionExpirySeconds, packet.writeUInt8(PropertyId.SESSION_EXPIRY, at));
  }
  if (keepAliveSeconds !== undefined) {
    at = packet.writeUInt16BE(keepAliveSeconds, packet.writeUInt8(PropertyId.KEEP_ALIVE, at));
  }
  id?.copy(packet, packet.writeUInt8(PropertyId.ASSIGNED_CLIENT_ID, at));
  return packet;
}
