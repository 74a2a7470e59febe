// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import type { Fields } from "../../../protocol/header.ts";
import { hostPrefix, offsetMessageId } from "../../../protocol/message/message_id.ts";
import { ResponseCode } from "../../../protocol/response_code.ts";
import { ByteWriter } from "../../../remoting/byte_writer.ts";
import { writeResponse } from "../../../remoting/codec.ts";
import { type Command, SerializeType } from "../../../remoting/command.ts";
import { FRAME_PREFIX_BYTES } from "../../../remoting/frame.ts";
import type { AppendedBatch, StoredHost } from "../../../store/types.ts";

/** Placeholders for the variable values in the sample responses that templates are cut from. */
const GAP = "\u203b";
const OPAQUE_GAP = 0x7fffff39;
/** Digits of a physical offset in a message id. */
const OFFSET_DIGITS = 16;
/** Digits of the other numbers, at most: queue, queue offset, opaque. */
const NUMBER_DIGITS = 10 + 20 + 10;
const COMMA = 0x2c;
/** The two ASCII hex digits of each byte. */
const HEX_PAIRS = new Uint16Array(256).map((_, byte) =>
  Buffer.from(byte.toString(16).toUpperCase().padStart(2, "0")).readUInt16BE()
);

/**
 * Pre-encoded responses to successful sends, with gaps for the few values that vary. The ordinary encoder
 * produces the templates, so both paths respond with the same bytes.
 */
export class AnswerTemplate {
  readonly #host: StoredHost;
  readonly #idBytes: number;
  /** An address and a port take a whole number of words. */
  readonly #idPrefixWords: Int32Array;
  readonly #single: Template;
  readonly #batch: Template;
  readonly #innerBatch: Template;

  /** @param commonFields the fields of every response; they must pass `canHave` */
  constructor(host: StoredHost, readonly commonFields: Readonly<Fields>) {
    this.#host = host;
    const prefix = Buffer.from(hostPrefix(host));
    this.#idBytes = prefix.length + OFFSET_DIGITS;
    this.#idPrefixWords = new Int32Array(prefix.length / 4).map((_, word) => prefix.readInt32LE(word * 4));
    const fields = { ...commonFields, msgId: GAP, queueId: GAP, queueOffset: GAP };
    this.#single = new Template({ ...fields, transactionId: GAP }, 5);
    this.#batch = new Template(fields, 4);
    this.#innerBatch = new Template({ ...fields, batchUniqId: GAP }, 5);
  }

  /** False if a value contains a placeholder. */
  static canHave(commonFields: Readonly<Fields>): boolean {
    return !Object.values(commonFields).some((value) =>
      value.includes(GAP) || value.includes(String(OPAQUE_GAP))
    );
  }

  /** The response's fields, for the ordinary encoder. @param uniqueKey omitted for a batch */
  fields(offsets: readonly number[], queueId: number, queueOffset: number, uniqueKey?: string): Fields {
    const fields: Fields = {
      ...this.commonFields,
      msgId: offsets.map((offset) => offsetMessageId(this.#host, offset)).join(","),
      queueId: String(queueId),
      queueOffset: String(queueOffset),
    };
    if (uniqueKey !== undefined) fields.transactionId = uniqueKey;
    return fields;
  }

  /** @param keySource holds the message's JSON-safe unique key from `keyStart` to `keyEnd` */
  write(
    writer: ByteWriter,
    opaque: number,
    physicalOffset: number,
    queueId: number,
    queueOffset: number,
    keySource: Uint8Array,
    keyStart: number,
    keyEnd: number,
  ): void {
    const [start, afterId, afterQueueId, afterOffset, afterKey, end] = this.#single.pieces;
    this.#single.begin(writer, this.#idBytes + keyEnd - keyStart);
    writer.raw(start);
    this.#writeId(writer, physicalOffset);
    writer.short(afterId, 0, afterId.length);
    writer.decimal(queueId);
    writer.short(afterQueueId, 0, afterQueueId.length);
    writer.decimal(queueOffset);
    writer.short(afterOffset, 0, afterOffset.length);
    writer.short(keySource, keyStart, keyEnd);
    writer.raw(afterKey);
    writer.decimal(opaque);
    writer.raw(end);
    finishFrame(writer);
  }

  /** @param uniqueKey given for a batch that is stored as one record; must be JSON-safe */
  writeBatch(
    writer: ByteWriter,
    opaque: number,
    { physicalOffsets, queueOffset }: AppendedBatch,
    queueId: number,
    uniqueKey?: string,
  ): void {
    const template = uniqueKey === undefined ? this.#batch : this.#innerBatch;
    const [start, afterIds, afterQueueId, afterOffset, afterKey] = template.pieces;
    template.begin(writer, physicalOffsets.length * (this.#idBytes + 1));
    writer.raw(start);
    for (let index = 0; index < physicalOffsets.length; index++) {
      if (index > 0) writer.bytes[writer.at++] = COMMA;
      this.#writeId(writer, physicalOffsets[index]);
    }
    writer.raw(afterIds);
    writer.decimal(queueId);
    writer.raw(afterQueueId);
    writer.decimal(queueOffset);
    writer.raw(afterOffset);
    if (uniqueKey !== undefined) {
      writer.utf8(uniqueKey);
      writer.raw(afterKey);
    }
    writer.decimal(opaque);
    writer.raw(template.pieces[template.pieces.length - 1]);
    finishFrame(writer);
  }

  /** Writes a message id, four digits at a time, into reserved space. */
  #writeId(writer: ByteWriter, physicalOffset: number): void {
    const { bytes } = writer;
    const prefix = this.#idPrefixWords;
    let { at } = writer;
    for (let word = 0; word < prefix.length; word++, at += 4) bytes.writeInt32LE(prefix[word], at);
    const high = physicalOffset / 0x100000000 | 0;
    const low = physicalOffset | 0;
    bytes.writeInt32BE(hexDigits(high >>> 16), at);
    bytes.writeInt32BE(hexDigits(high), at + 4);
    bytes.writeInt32BE(hexDigits(low >>> 16), at + 8);
    bytes.writeInt32BE(hexDigits(low), at + 12);
    writer.at = at + OFFSET_DIGITS;
  }
}

/** The constant bytes between the values of a response. */
class Template {
  readonly pieces: readonly Uint8Array[];
  readonly #bytes: number;

  constructor(fields: Fields, gapCount: number) {
    const text = answerHeader(fields).replace(String(OPAQUE_GAP), GAP);
    this.pieces = text.split(GAP).map((piece) => Buffer.from(piece));
    if (this.pieces.length !== gapCount + 1) throw new Error("the send response does not fit its template");
    this.#bytes = this.pieces.reduce((sum, piece) => sum + piece.length, FRAME_PREFIX_BYTES + NUMBER_DIGITS);
  }

  /** Begins a frame. @param valueBytes the size of the non-numeric values */
  begin(writer: ByteWriter, valueBytes: number): void {
    writer.beginFrame();
    writer.reserve(this.#bytes + valueBytes);
    writer.at += FRAME_PREFIX_BYTES;
  }
}

/** The four ASCII hex digits of the low 16 bits, as one word. */
function hexDigits(value: number): number {
  return HEX_PAIRS[value >>> 8 & 0xff] << 16 | HEX_PAIRS[value & 0xff];
}

function finishFrame(writer: ByteWriter): void {
  const start = writer.frameStart;
  const bytes = writer.at - start;
  writer.bytes.writeInt32BE(bytes - 4, start);
  writer.bytes.writeInt32BE(SerializeType.JSON << 24 | bytes - FRAME_PREFIX_BYTES, start + 4);
}

/** The response header for a request whose opaque is `OPAQUE_GAP`. */
function answerHeader(fields: Fields): string {
  const request: Command = {
    code: 0,
    language: 0,
    version: 0,
    opaque: OPAQUE_GAP,
    flag: 0,
    remark: null,
    fields: null,
    body: null,
    serializeType: SerializeType.JSON,
  };
  const writer = new ByteWriter();
  writeResponse(writer, request, { code: ResponseCode.SUCCESS, fields });
  const { pieces } = writer.take();
  return Buffer.concat(pieces).toString("utf8", FRAME_PREFIX_BYTES);
}
