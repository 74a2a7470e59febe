// SPDX-License-Identifier: Apache-2.0
/**
 * The body of a stored message as AMQP sections. A marker that does not fit the body is ignored: any client can
 * set one, and a consumer that can't decode a message would fail on it at every redelivery.
 */
import { Buffer, isUtf8 } from "node:buffer";
import type { ReceivedMessage } from "../../requests/received_message.ts";
import { isEmptyBody } from "../../protocol/message/bridged_fields.ts";
import { asBuffer } from "../../protocol/message/record.ts";
import { JmsProperty } from "../../protocol/message/reserved_properties.ts";
import { Code, types } from "../wire/values.ts";
import { decodeSections } from "./sections.ts";

export interface Body {
  readonly sections: Uint8Array[];
  /** One of `MODELS`; without one, a consumer goes by the sections. */
  readonly model: string | undefined;
}

/** The kinds of message that a string, and that bytes, can be. */
const TEXT_MODELS: readonly unknown[] = ["textMessage", "objectMessage"];
const BYTES_MODELS: readonly unknown[] = ["bytesMessage", "objectMessage", "textMessage"];

/** A body of another protocol is text if it is valid UTF-8 and `jmsMsgModel` does not say otherwise. */
export function bodyOf({ body: stored, properties }: ReceivedMessage): Body {
  const form = properties.get(JmsProperty.BODY);
  const model = properties.get(JmsProperty.MODEL);
  if (form === "amqp" && isBodySections(stored)) return { sections: [stored], model };
  const isEmpty = isEmptyBody(stored, properties);
  if (form === "empty" && isEmpty) return { sections: [], model };
  const body = isEmpty ? stored.subarray(0, 0) : stored;
  const wantsText = form === "text" || (form !== "bytes" && (model ?? "textMessage") === "textMessage");
  const isText = wantsText && isUtf8(body);
  const fits = (isText ? TEXT_MODELS : BYTES_MODELS).includes(model);
  return { sections: [sectionStart(isText, body.length), body], model: fits ? model : undefined };
}

function isBodySections(bytes: Uint8Array): boolean {
  try {
    return decodeSections(asBuffer(bytes)).body.length === bytes.length;
  } catch {
    return false;
  }
}

function sectionStart(isText: boolean, byteCount: number): Buffer {
  const start = Buffer.alloc(8);
  start[1] = types.SmallUlong.typecode;
  start[2] = Code[isText ? "amqp:amqp-value:*" : "amqp:data:binary"];
  start[3] = (isText ? types.Str32 : types.Vbin32).typecode;
  start.writeUInt32BE(byteCount, 4);
  return start;
}
