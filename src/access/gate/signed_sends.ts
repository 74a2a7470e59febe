// SPDX-License-Identifier: Apache-2.0
/**
 * Admits sends to the fast path. Every signature is verified; only the header's layout and the right to its
 * topic are cached. A send that is not admitted here takes the ordinary path, which gives the reason.
 */
import { naturalIn } from "../../base/text/ascii.ts";
import { isWorthATry } from "../../base/loop/backoff.ts";
import { KnownNames } from "../../protocol/known_names.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { type FastPeer, type FastRequest, scanHeader } from "../../remoting/fast_path.ts";
import { HeaderPattern, type ValueRange } from "../../remoting/header_pattern.ts";
import { type JsonHeaderScan, LongField } from "../../remoting/json_header_scan.ts";
import { slotOf, SLOTS } from "../../remoting/send_slot.ts";
import { onTopic } from "../access.ts";
import type { AccessControl } from "../control.ts";
import { FastRights } from "./fast_rights.ts";
import type { FrameVerifier, SignedLayout } from "./frame_verifier.ts";

const letter = (name: string) => name.charCodeAt(0) - "a".charCodeAt(0);
const TOPIC = letter("b");
/** The queue, the time, the properties and the signature. */
const VARYING = [...Array.from("egi", letter), LongField.SIGNATURE];
const SIGNING_ORDER = [
  LongField.ACCESS_KEY,
  LongField.REQUEST_TYPE,
  LongField.SECURITY_TOKEN,
  ...Array(26).keys(),
];
const MAX_NAMES = 20_000;
const MAX_NAME_BYTES = 256;
const MAX_PATTERN_BYTES = 2048;

interface SignedHeader extends SignedLayout {
  readonly username: string;
  readonly topic: string;
}

/** Any header that fits the pattern has the same code, user and topic. */
interface CachedHeader {
  readonly header: SignedHeader;
  readonly pattern: HeaderPattern;
  readonly opaque: ValueRange;
  /** The connections that may send it. */
  readonly admitted: WeakMap<FastPeer, FrameVerifier>;
}

export class SignedSends {
  readonly #rights: FastRights;
  readonly #names = new KnownNames(MAX_NAMES);
  readonly #cache: (CachedHeader | undefined)[] = new Array(SLOTS).fill(undefined);
  /** Misses since the last hit, per slot. */
  readonly #missCounts = new Uint32Array(SLOTS);

  constructor(control: AccessControl) {
    this.#rights = new FastRights(control);
  }

  clear(): void {
    this.#cache.fill(undefined);
    this.#rights.clear();
  }

  admits(request: FastRequest): boolean {
    const slot = slotOf(request);
    const cached = this.#cache[slot];
    if (cached === undefined || !fits(cached, request)) return this.#admitsNew(request, slot);
    this.#missCounts[slot] = 0;
    let verifier = cached.admitted.get(request.peer);
    if (verifier === undefined) {
      verifier = this.#authorize(request, cached.header);
      if (verifier === undefined) return false;
      cached.admitted.set(request.peer, verifier);
    }
    request.user = cached.header.username;
    return verifier.verifies(request, cached.header);
  }

  #admitsNew(request: FastRequest, slot: number): boolean {
    const { code, headerStart, headerEnd } = request;
    if (code !== RequestCode.SEND_MESSAGE_V2 && code !== RequestCode.SEND_BATCH_MESSAGE) return false;
    const scan = scanHeader(request);
    const header = scan && this.#read(scan, headerStart);
    if (!scan || !header || !this.#authorize(request, header)?.verifies(request, header)) return false;
    request.user = header.username;
    if (headerEnd - headerStart <= MAX_PATTERN_BYTES && isWorthATry(this.#missCounts[slot]++)) {
      this.#cache[slot] = cachedHeader(request, scan, header);
    }
    return true;
  }

  #authorize(request: FastRequest, { username, topic }: SignedHeader): FrameVerifier | undefined {
    return this.#rights.authorize(request, username, topic, [onTopic(topic, "Pub")]);
  }

  #read(scan: JsonHeaderScan, headerStart: number): SignedHeader | undefined {
    if (scan.hasOtherFields || scan.has(LongField.NAMESPACE)) return undefined;
    if (!VARYING.every((field) => scan.has(field))) return undefined;
    const username = this.#text(scan, LongField.ACCESS_KEY);
    const topic = this.#text(scan, TOPIC);
    if (username === undefined || topic === undefined) return undefined;
    const values = SIGNING_ORDER.filter((field) => scan.has(field)).map((field) => {
      const { start, end } = rangeOf(scan, field, headerStart);
      return { start, end, isFixed: !VARYING.includes(field) };
    });
    return { username, topic, values, signature: rangeOf(scan, LongField.SIGNATURE, headerStart) };
  }

  /** Undefined if the field is absent, too long or has an escape. */
  #text(header: JsonHeaderScan, field: number): string | undefined {
    if (!header.has(field) || header.end(field) - header.start(field) > MAX_NAME_BYTES) return undefined;
    const { text } = this.#names.of(header.bytes, header.start(field), header.end(field));
    return text.includes("\\") ? undefined : text;
  }
}

/** The verifier checks that the other varying values do not change the header's structure. */
function fits(
  { pattern, opaque }: CachedHeader,
  { bytes, view, headerStart, headerEnd }: FastRequest,
): boolean {
  return pattern.fits(view, headerStart, headerEnd) &&
    naturalIn(bytes, headerStart + opaque.start, headerStart + opaque.end) >= 0;
}

function rangeOf(header: JsonHeaderScan, field: number, headerStart: number): ValueRange {
  return { start: header.start(field) - headerStart, end: header.end(field) - headerStart };
}

function cachedHeader(
  { bytes, headerStart, headerEnd }: FastRequest,
  scan: JsonHeaderScan,
  header: SignedHeader,
): CachedHeader {
  const end = scan.opaqueEnd - headerStart;
  const opaque = { start: end - String(scan.opaque).length, end };
  const varying = [opaque, ...VARYING.map((field) => rangeOf(scan, field, headerStart))];
  const pattern = new HeaderPattern(bytes.subarray(headerStart, headerEnd), varying);
  return { header, pattern, opaque, admitted: new WeakMap() };
}
