// SPDX-License-Identifier: Apache-2.0
/** SUBSCRIBE and SUBACK, which follow most CONNECTs and so come in the same bursts. */
import { Buffer } from "node:buffer";
import { FieldReader, varintBytes, writeVarint } from "./fields.ts";
import { type Frame, PacketType, requireControlSize } from "./framer.ts";
import { PropertyId, readNumbers } from "./properties.ts";
import { malformed, protocolError, Reason } from "./reasons.ts";

export interface WantedSubscription {
  readonly filter: string;
  readonly qos: number;
  readonly noLocal: boolean;
  readonly retainAsPublished: boolean;
  /** Retained messages are sent 0: always, 1: to a new subscription, 2: never. */
  readonly retainHandling: number;
  /** The subscription identifier; 0 for none. */
  readonly id: number;
}

const SUBACK = 0x90;

/** @throws MqttError */
export function readSubscribe(
  frame: Frame,
  version: number,
): { packetId: number; wanted: WantedSubscription[] } {
  const { bytes, start, bodyStart, end } = frame;
  requireControlSize(frame, "SUBSCRIBE");
  if (bytes[start] !== (PacketType.SUBSCRIBE << 4 | 2)) throw malformed("a SUBSCRIBE has wrong flags");
  const fields = new FieldReader(bytes, bodyStart, end);
  const packetId = fields.short();
  const id = version === 5 ? readNumbers(fields, "SUBSCRIBE")?.get(PropertyId.SUBSCRIPTION_ID) : undefined;
  if (id === 0) throw protocolError("the subscription identifier is 0");
  if (packetId === 0 || fields.at === end) throw protocolError("a SUBSCRIBE has no packet id or no filter");
  const wanted: WantedSubscription[] = [];
  while (fields.at < end) {
    const filter = fields.text();
    const options = fields.byte();
    const qos = options & 3;
    const retainHandling = options >> 4;
    if (qos > 2 || retainHandling > 2 || (version < 5 && options !== qos)) {
      throw malformed("a filter of a SUBSCRIBE has invalid options");
    }
    const noLocal = (options & 4) !== 0;
    wanted.push({
      filter,
      qos,
      noLocal,
      retainAsPublished: (options & 8) !== 0,
      retainHandling,
      id: id ?? 0,
    });
  }
  return { packetId, wanted };
}

/** @param codes the granted QoS or a reason code for each filter */
export function suback(version: number, packetId: number, codes: readonly number[]): Buffer {
  const length = (version === 5 ? 3 : 2) + codes.length;
  const packet = Buffer.alloc(1 + varintBytes(length) + length);
  packet[0] = SUBACK;
  packet.writeUInt16BE(packetId, writeVarint(packet, 1, length));
  let at = packet.length - codes.length;
  for (const code of codes) packet[at++] = version === 5 ? code : Math.min(code, Reason.unspecified);
  return packet;
}
