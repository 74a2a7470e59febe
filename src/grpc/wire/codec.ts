// SPDX-License-Identifier: Apache-2.0
/** Messages by their generated schemas. */
import {
  create,
  type DescMessage,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import { messageOf } from "../../base/message_of.ts";
import { malformed } from "../grpc_error.ts";
import { Writer } from "./writer.ts";

/** Unknown fields would be views that keep the socket's buffer alive. */
const READ_OPTIONS = { readUnknownFields: false };

/** @throws GrpcError */
export function decode<S extends DescMessage>(schema: S, bytes: Uint8Array): MessageShape<S> {
  try {
    return fromBinary(schema, bytes, READ_OPTIONS);
  } catch (error) {
    throw malformed(messageOf(error));
  }
}

export function encode<S extends DescMessage>(schema: S, message: MessageInitShape<S>): Writer {
  return new Writer().encoded(toBinary(schema, create(schema, message)));
}
