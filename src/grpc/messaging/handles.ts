// SPDX-License-Identifier: Apache-2.0
/**
 * Receipt handles: a pop receipt followed by the message's physical offset, and by `$name` for a lite topic.
 * [RMQ ReceiptHandle]
 */
import { Buffer } from "node:buffer";
import { AsciiWriter } from "../../base/text/ascii_writer.ts";
import { recurringText } from "../../base/text/recurring_text.ts";
import { encodeReceipt, type PopReceipt, RetryFlag } from "../../protocol/pop_receipt.ts";
import { Code } from "../generated/definition_pb.ts";
import type { Writer } from "../wire/writer.ts";
import { StatusError } from "./status.ts";

export interface Handle extends Readonly<PopReceipt> {
  /** -1 if the handle has none. */
  readonly physicalOffset: number;
  readonly liteTopic: string | undefined;
}

const SPACE = 0x20;
const DOLLAR = 0x24;
const MINUS = 0x2d;
const RETRY_FLAGS = [RetryFlag.NORMAL, RetryFlag.V1, RetryFlag.V2];
const scratch = new AsciiWriter(512);
/** What `scratch` starts with. */
let scratchPrefix = "";

/** Makes the handles of one checkpoint, which differ only in their offsets. */
export class Handles {
  readonly #prefix: string;
  readonly #suffix: string;

  constructor(receipt: PopReceipt, liteTopic?: string) {
    const text = encodeReceipt(receipt);
    this.#prefix = text.slice(0, text.lastIndexOf(" ") + 1);
    this.#suffix = liteTopic === undefined ? "" : ` $${liteTopic}`;
  }

  textOf(queueOffset: number, physicalOffset: number): string {
    return `${this.#prefix}${queueOffset} ${physicalOffset}${this.#suffix}`;
  }

  /** Writes `textOf` as a field. */
  write(writer: Writer, field: number, queueOffset: number, physicalOffset: number): void {
    if (scratchPrefix === this.#prefix && scratch.isValid) scratch.length = scratchPrefix.length;
    else {
      scratchPrefix = this.#prefix;
      scratch.clear().name(scratchPrefix);
    }
    scratch.decimal(queueOffset).literal(" ").decimal(physicalOffset).name(
      this.#suffix,
    );
    if (scratch.isValid) writer.range(field, scratch.bytes, 0, scratch.length);
    else writer.string(field, this.textOf(queueOffset, physicalOffset));
  }
}

/** The words of a handle, in turn. Every ack has one, so they are read where they lie in the request. */
class Words {
  #at: number;

  constructor(readonly bytes: Buffer, start: number, readonly end: number) {
    this.#at = start;
  }

  get isOver(): boolean {
    return this.#at > this.end;
  }

  /** The first byte of the next word; -1 at the end. */
  get first(): number {
    return this.#at < this.end ? this.bytes[this.#at] : -1;
  }

  /** @throws StatusError */
  word(): string {
    const { bytes } = this;
    const start = this.#at;
    let end = start;
    while (end < this.end && bytes[end] !== SPACE) end++;
    if (end === start) throw invalidHandle("is malformed");
    this.#at = end + 1;
    return recurringText(bytes, "utf8", start, end);
  }

  /** @throws StatusError */
  number(maxDigits: number): number {
    const { bytes, end } = this;
    let at = this.#at;
    let value = 0;
    for (; at < end && bytes[at] !== SPACE; at++) {
      const digit = bytes[at] - 0x30;
      if (digit < 0 || digit > 9) throw invalidHandle("is malformed");
      value = value * 10 + digit;
    }
    if (at <= this.#at || at - this.#at > maxDigits) throw invalidHandle("is malformed");
    this.#at = at + 1;
    return value;
  }
}

/** @throws StatusError */
export function parseHandle(text: string): Handle {
  const bytes = Buffer.from(text);
  return readHandle(bytes, 0, bytes.length);
}

/** @throws StatusError */
export function readHandle(bytes: Buffer, start: number, end: number): Handle {
  const words = new Words(bytes, start, end);
  const handle = {
    startOffset: words.number(15),
    popTimeMs: words.number(15),
    invisibleMs: words.number(15),
    reviveQueueId: words.number(4),
    retry: RETRY_FLAGS[words.number(1)],
    brokerName: words.word(),
    queueId: words.number(9),
    queueOffset: words.number(15),
    physicalOffset: physicalOffsetIn(words),
    liteTopic: words.isOver ? undefined : liteTopicIn(words),
  };
  if (handle.retry === undefined || !words.isOver) throw invalidHandle("is malformed");
  return handle;
}

/** -1 if the handle has none. Apache writes an extra 0 before that of a changed handle. */
function physicalOffsetIn(words: Words): number {
  let offset = -1;
  for (let count = 0; count < 2 && !words.isOver && words.first !== DOLLAR; count++) {
    if (count > 0 && offset !== 0) break;
    offset = words.first === MINUS ? (words.word() === "-1" ? -1 : NaN) : words.number(16);
  }
  if (Number.isNaN(offset)) throw invalidHandle("is malformed");
  return offset;
}

function liteTopicIn(words: Words): string {
  const word = words.word();
  if (word[0] !== "$" || word === "$") throw invalidHandle("is malformed");
  return word.slice(1);
}

export function isInvalidHandle(error: unknown): boolean {
  return error instanceof StatusError && error.code === Code.INVALID_RECEIPT_HANDLE;
}

export function invalidHandle(problem: string): StatusError {
  return new StatusError(Code.INVALID_RECEIPT_HANDLE, `the receipt handle ${problem}`);
}
