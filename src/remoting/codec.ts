// SPDX-License-Identifier: Apache-2.0
/** Encodes and decodes frames, with JSON or binary headers. */
import { Buffer } from "node:buffer";
import { LANGUAGES } from "../protocol/language.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { readBinaryHeader, writeBinaryHeader } from "./binary_header.ts";
import { ByteWriter } from "./byte_writer.ts";
import {
  type ClientVersion,
  type Command,
  FLAG_ONEWAY,
  FLAG_RESPONSE,
  type OutgoingRequest,
  type Response,
  SerializeType,
} from "./command.ts";
import { FRAME_PREFIX_BYTES, MAX_FRAME_BYTES } from "./frame.ts";
import { readJsonHeader, writeJsonHeader } from "./json_header.ts";
import { FrameError } from "./errors.ts";
import { MAX_HEADER_BYTES } from "./request_bounds.ts";

/** Bodies up to this size are copied after their header, which is cheaper than another system call. */
const COPIED_BODY_BYTES = 32_768;
const NO_PIECES: readonly Uint8Array[] = [];
const CPP = LANGUAGES.indexOf("CPP");

/**
 * Decodes the frame `bytes[start..end)`, which includes the length field.
 * @param isFromServer its header may be long: the response to a batch lists the id of each message
 * @throws FrameError
 */
export function readFrame(bytes: Buffer, start: number, end: number, isFromServer = false): Command {
  const word = bytes.readInt32BE(start + 4);
  const headerStart = start + FRAME_PREFIX_BYTES;
  const headerEnd = headerStart + (word & 0xffffff);
  if (headerEnd > end) throw new FrameError(`a header of ${word & 0xffffff} bytes is longer than its frame`);
  if (headerEnd - headerStart > MAX_HEADER_BYTES && !isFromServer) {
    throw new FrameError(`the header has more than ${MAX_HEADER_BYTES} bytes`);
  }
  const body = headerEnd < end
    ? new Uint8Array(bytes.buffer, bytes.byteOffset + headerEnd, end - headerEnd)
    : null;
  switch (word >>> 24) {
    case SerializeType.JSON:
      return readJsonHeader(bytes, headerStart, headerEnd, body);
    case SerializeType.ROCKETMQ:
      return readBinaryHeader(bytes, headerStart, headerEnd, body);
    default:
      throw new FrameError(`unknown header encoding ${word >>> 24}`);
  }
}

/**
 * Writes a response in the request's encoding, except that C++ clients can only read JSON. An oversized
 * response is replaced by an error.
 */
export function writeResponse(writer: ByteWriter, request: Command, response: Response): void {
  const { code, remark, fields, body } = response;
  const isBinary = request.serializeType === SerializeType.ROCKETMQ && request.language !== CPP;
  const bytes = writeFrame(writer, isBinary, code, FLAG_RESPONSE, request.opaque, remark, fields, body);
  if (bytes <= MAX_FRAME_BYTES) {
    if (response.onBodyCopied === undefined) return;
    if (piecesOf(body).every(isCopied)) response.onBodyCopied();
    else writer.whenSent(response.onBodyCopied);
    return;
  }
  const error = `the response has ${bytes} bytes, more than a frame can hold`;
  writeFrame(writer, isBinary, ResponseCode.SYSTEM_ERROR, FLAG_RESPONSE, request.opaque, error);
}

/** @throws FrameError if the request exceeds `MAX_FRAME_BYTES` */
export function writeRequest(
  writer: ByteWriter,
  request: OutgoingRequest,
  opaque: number,
  oneway: boolean,
  remark?: string,
): void {
  const { code, fields, body, author } = request;
  const flag = oneway ? FLAG_ONEWAY : 0;
  const bytes = writeFrame(writer, false, code, flag, opaque, remark, fields, body, author);
  if (bytes > MAX_FRAME_BYTES) {
    throw new FrameError(`a request of ${bytes} bytes is more than a frame can hold`);
  }
}

/** Returns the frame's length; when it is more than `MAX_FRAME_BYTES`, nothing was written. */
function writeFrame(
  writer: ByteWriter,
  isBinary: boolean,
  code: number,
  flag: number,
  opaque: number,
  remark?: string | null,
  fields?: Record<string, string> | null,
  body?: Uint8Array | readonly Uint8Array[],
  author?: ClientVersion,
): number {
  writer.beginFrame();
  writer.reserve(FRAME_PREFIX_BYTES);
  writer.at += FRAME_PREFIX_BYTES;
  if (isBinary) writeBinaryHeader(writer, code, flag, opaque, remark, fields);
  else writeJsonHeader(writer, code, flag, opaque, remark, fields, author);
  const start = writer.frameStart;
  const headBytes = writer.at - start;
  const frameBytes = headBytes + bodyLength(body);
  if (frameBytes > MAX_FRAME_BYTES) {
    writer.dropFrame();
    return frameBytes;
  }
  writer.bytes.writeInt32BE(frameBytes - 4, start);
  const type = isBinary ? SerializeType.ROCKETMQ : SerializeType.JSON;
  writer.bytes.writeInt32BE(type << 24 | headBytes - FRAME_PREFIX_BYTES, start + 4);
  for (const piece of piecesOf(body)) writeBody(writer, piece);
  return frameBytes;
}

export function bodyLength(body: Uint8Array | readonly Uint8Array[] | undefined): number {
  let length = 0;
  for (const piece of piecesOf(body)) length += piece.length;
  return length;
}

function piecesOf(body: Response["body"]): readonly Uint8Array[] {
  return body instanceof Uint8Array ? [body] : body ?? NO_PIECES;
}

function isCopied(piece: Uint8Array): boolean {
  return piece.length <= COPIED_BODY_BYTES;
}

function writeBody(writer: ByteWriter, piece: Uint8Array): void {
  if (isCopied(piece)) writer.raw(piece);
  else writer.appendPiece(piece);
}
