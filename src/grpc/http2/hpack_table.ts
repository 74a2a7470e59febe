// SPDX-License-Identifier: Apache-2.0
/** HPACK's static and dynamic tables (RFC 7541, section 2.3). */
import { hpackError } from "./errors.ts";
import { Field } from "./field.ts";

/** Index 1 is the first entry. */
// deno-fmt-ignore
export const STATIC_FIELDS: readonly Field[] = [
  ":authority", ":method=GET", ":method=POST", ":path=/", ":path=/index.html", ":scheme=http",
  ":scheme=https", ":status=200", ":status=204", ":status=206", ":status=304", ":status=400", ":status=404",
  ":status=500", "accept-charset", "accept-encoding=gzip, deflate", "accept-language", "accept-ranges",
  "accept", "access-control-allow-origin", "age", "allow", "authorization", "cache-control",
  "content-disposition", "content-encoding", "content-language", "content-length", "content-location",
  "content-range", "content-type", "cookie", "date", "etag", "expect", "expires", "from", "host", "if-match",
  "if-modified-since", "if-none-match", "if-range", "if-unmodified-since", "last-modified", "link",
  "location", "max-forwards", "proxy-authenticate", "proxy-authorization", "range", "referer", "refresh",
  "retry-after", "server", "set-cookie", "strict-transport-security", "transfer-encoding", "user-agent",
  "vary", "via", "www-authenticate",
].map((entry) => entry.split("=")).map(([name, value = ""]) => new Field(name, value));

/** The protocol's default, which the server never changes. */
const MAX_TABLE_BYTES = 4096;
/** A field counts at least 32 bytes, so the table holds at most 128. */
const RING_MASK = 127;

export class HpackTable {
  readonly #ring: (Field | undefined)[] = [];
  #nextSlot = 0;
  #count = 0;
  #byteCount = 0;
  #capacityBytes = MAX_TABLE_BYTES;

  at(index: number): Field {
    const age = index - STATIC_FIELDS.length;
    if (index === 0 || age > this.#count) throw hpackError(`header index ${index} is not in the table`);
    return age <= 0 ? STATIC_FIELDS[index - 1] : this.#ring[this.#nextSlot - age & RING_MASK]!;
  }

  /** A field that is larger than the table empties it. */
  add(field: Field): void {
    this.#evictTo(this.#capacityBytes - field.byteCount);
    if (field.byteCount > this.#capacityBytes) return;
    this.#ring[this.#nextSlot] = field;
    this.#nextSlot = this.#nextSlot + 1 & RING_MASK;
    this.#count++;
    this.#byteCount += field.byteCount;
  }

  resize(capacityBytes: number): void {
    if (capacityBytes > MAX_TABLE_BYTES) {
      throw hpackError(`the header table is limited to ${MAX_TABLE_BYTES} bytes`);
    }
    this.#capacityBytes = capacityBytes;
    this.#evictTo(capacityBytes);
  }

  #evictTo(byteCount: number): void {
    while (this.#byteCount > byteCount && this.#count > 0) {
      const slot = this.#nextSlot - this.#count-- & RING_MASK;
      this.#byteCount -= this.#ring[slot]!.byteCount;
      this.#ring[slot] = undefined;
    }
  }
}
