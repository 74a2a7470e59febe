// SPDX-License-Identifier: Apache-2.0
/** Reads the JSON header of a stock client's pull from the received bytes, for the fast path and its guard. */
import { Buffer } from "node:buffer";
import { isText } from "../base/text/ascii.ts";
import { int, long } from "../protocol/header.ts";
import { type PullRequest, pullRequest } from "../protocol/headers/pull.ts";
import { KnownNames } from "../protocol/known_names.ts";
import type { ValueRange } from "./header_pattern.ts";
import { JsonHeaderScan } from "./json_header_scan.ts";

/** Fields that stock clients add, and that the broker does not read. Any other may change the meaning of a pull. */
const UNREAD_NAMES = ["ReqT", "SecurityToken", "bname", "maxMsgBytes", "requestSource"];
/** In the order in which their values are signed. */
const NAMES = ["AccessKey", "Signature", ...UNREAD_NAMES, ...Object.keys(pullRequest.shape)].sort();
const ACCESS_KEY = NAMES.indexOf("AccessKey");
const SIGNATURE = NAMES.indexOf("Signature");
const QUERY_FIELDS = Object.entries(pullRequest.shape)
  .map(([name, type]) => ({ name, type, field: NAMES.indexOf(name) }));
const NAME_BYTES = NAMES.map((name) => Buffer.from(name));
/** The fields by the length of their names. */
const FIELDS_OF_LENGTH = Array.from(
  { length: Math.max(...NAMES.map(({ length }) => length)) + 1 },
  (_, length) => NAMES.flatMap((name, field) => name.length === length ? [field] : []),
);
const INT_MAX = 0x7fffffff;
const MAX_NAMES = 20_000;

function fieldAt(bytes: Buffer, start: number, end: number): number {
  if (end - start >= FIELDS_OF_LENGTH.length) return -1;
  const fields = FIELDS_OF_LENGTH[end - start];
  for (let index = 0; index < fields.length; index++) {
    if (isText(bytes, start, end, NAME_BYTES[fields[index]])) return fields[index];
  }
  return -1;
}

/** One object is reused: its values are those of the last `read` that returned true. */
export class PullScan {
  query!: PullRequest;
  username: string | undefined;
  readonly #scan = new JsonHeaderScan(fieldAt);
  readonly #names = new KnownNames(MAX_NAMES);
  /** The last text of each field, which the next pull usually repeats. */
  readonly #recent = NAMES.map(() => ({ text: "", bytes: new Uint8Array() as Uint8Array }));
  #headerStart = 0;
  #isPlain = true;

  get opaque(): number {
    return this.#scan.opaque;
  }

  /** False for a one-way pull, an unknown field, an escape, or a number that is missing or negative. */
  read(code: number, bytes: Buffer, headerStart: number, headerEnd: number): boolean {
    const scan = this.#scan;
    if (!scan.read(bytes, headerStart, headerEnd)) return false;
    if (scan.code !== code || scan.flag !== 0 || scan.hasOtherFields) return false;
    this.#headerStart = headerStart;
    this.#isPlain = true;
    this.username = this.#text(ACCESS_KEY);
    try {
      this.query = this.#query();
    } catch {
      return false; // The ordinary path names the field.
    }
    return this.#isPlain;
  }

  /** @throws MalformedError */
  #query(): PullRequest {
    const query: Record<string, unknown> = {};
    for (const { name, type, field } of QUERY_FIELDS) {
      if (type === int) query[name] = this.#natural(field, INT_MAX);
      else if (type === long) query[name] = this.#natural(field, Number.MAX_SAFE_INTEGER);
      else query[name] = type.read(this.#text(field), name);
    }
    return query as PullRequest;
  }

  /** Where the signature and the signed values are. Undefined without a signature. */
  signedLayout(): { values: ValueRange[]; signature: ValueRange } | undefined {
    if (!this.#scan.has(SIGNATURE)) return undefined;
    const values: ValueRange[] = [];
    for (let field = 0; field < NAMES.length; field++) {
      if (field !== SIGNATURE && this.#scan.has(field)) values.push(this.#rangeOf(field));
    }
    return { values, signature: this.#rangeOf(SIGNATURE) };
  }

  #rangeOf(field: number): ValueRange {
    const scan = this.#scan;
    return { start: scan.start(field) - this.#headerStart, end: scan.end(field) - this.#headerStart };
  }

  #natural(field: number, max: number): number {
    const value = this.#scan.natural(field);
    if (value < 0 || value > max) this.#isPlain = false;
    return value;
  }

  #text(field: number): string | undefined {
    const scan = this.#scan;
    if (!scan.has(field)) return undefined;
    if (scan.is(field, this.#recent[field].bytes)) return this.#recent[field].text;
    const name = this.#names.of(scan.bytes, scan.start(field), scan.end(field));
    if (name.text.includes("\\")) this.#isPlain = false;
    else this.#recent[field] = name;
    return name.text;
  }
}
