// SPDX-License-Identifier: Apache-2.0
/**
 * Admits sends to the fast path. Every signature is verified; only the header's layout and the right to its
 * topic are cached. A send that is not admitted here takes the ordinary path, which gives the reason.
 */
import { naturalIn } from "../../base/ascii.ts";
import { isWorthATry } from "../../base/retries.ts";
import { KnownNames } from "../../protocol/known_names.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { type FastPeer, type FastRequest, scanHeader } from "../../remoting/fast_path.ts";
import { HeaderPattern, type ValueRange } from "../../remoting/header_pattern.ts";
import { type JsonHeaderScan, LongField } from "../../remoting/json_header_scan.ts";
import { onTopic } from "../access.ts";
import type { AccessControl } from "../control.ts";
import { FrameVerifier, type SignedLayout } from "./frame_verifier.ts";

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

/** An admitted header. Any header that fits its pattern has the same code, user and topic. */
interface Admitted {
  readonly pattern: HeaderPattern;
  readonly opaque: ValueRange;
  readonly layout: SignedLayout;
}

interface Sender {
  readonly verifier: FrameVerifier;
  last: Admitted | undefined;
  missCount: number;
}

export class SignedSends {
  readonly #control: AccessControl;
  readonly #names = new KnownNames(MAX_NAMES);
  #senders = new WeakMap<FastPeer, Sender>();

  constructor(control: AccessControl) {
    this.#control = control;
  }

  clear(): void {
    this.#senders = new WeakMap();
  }

  admits(request: FastRequest): boolean {
    const sender = this.#senders.get(request.peer);
    if (sender?.last === undefined || !fits(sender.last, request)) return this.#admitsNew(request);
    sender.missCount = 0;
    return sender.verifier.verifies(request, sender.last.layout);
  }

  #admitsNew(request: FastRequest): boolean {
    const { code, peer, headerStart, headerEnd } = request;
    if (code !== RequestCode.SEND_MESSAGE_V2 && code !== RequestCode.SEND_BATCH_MESSAGE) return false;
    const header = scanHeader(request);
    if (header === undefined || header.hasOtherFields || !VARYING.every((field) => header.has(field))) {
      return false;
    }
    const username = this.#text(header, LongField.ACCESS_KEY);
    const topic = this.#text(header, TOPIC);
    if (username === undefined || topic === undefined) return false;
    // The first request of a connection takes the ordinary path, which limits guessing.
    const secret = this.#control.provenSecret(peer.remote, username);
    const caller = { username, source: peer.remote, request: String(code) };
    if (secret === undefined || !this.#control.wouldAllow(caller, onTopic(topic, "Pub"))) return false;
    const sender = this.#senderOf(peer, secret);
    const layout = layoutOf(header, headerStart);
    if (headerEnd - headerStart <= MAX_PATTERN_BYTES && isWorthATry(sender.missCount++)) {
      sender.last = admitted(request, header, layout);
    }
    return sender.verifier.verifies(request, layout);
  }

  #senderOf(peer: FastPeer, secret: string): Sender {
    const known = this.#senders.get(peer);
    if (known?.verifier.secret === secret) return known;
    const sender = { verifier: new FrameVerifier(secret), last: undefined, missCount: 0 };
    this.#senders.set(peer, sender);
    return sender;
  }

  /** Undefined if the field is absent, too long or has an escape. */
  #text(header: JsonHeaderScan, field: number): string | undefined {
    if (!header.has(field) || header.end(field) - header.start(field) > MAX_NAME_BYTES) return undefined;
    const { text } = this.#names.of(header.bytes, header.start(field), header.end(field));
    return text.includes("\\") ? undefined : text;
  }
}

/** The verifier checks that the other varying values do not change the header's structure. */
function fits({ pattern, opaque }: Admitted, { bytes, view, headerStart, headerEnd }: FastRequest): boolean {
  return pattern.fits(view, headerStart, headerEnd) &&
    naturalIn(bytes, headerStart + opaque.start, headerStart + opaque.end) >= 0;
}

function rangeOf(header: JsonHeaderScan, field: number, headerStart: number): ValueRange {
  return { start: header.start(field) - headerStart, end: header.end(field) - headerStart };
}

function layoutOf(header: JsonHeaderScan, headerStart: number): SignedLayout {
  const values: ValueRange[] = [];
  for (const field of SIGNING_ORDER) if (header.has(field)) values.push(rangeOf(header, field, headerStart));
  return { values, signature: rangeOf(header, LongField.SIGNATURE, headerStart) };
}

function admitted(
  { bytes, headerStart, headerEnd }: FastRequest,
  header: JsonHeaderScan,
  layout: SignedLayout,
): Admitted {
  const end = header.opaqueEnd - headerStart;
  const opaque = { start: end - String(header.opaque).length, end };
  const varying = [opaque, ...VARYING.map((field) => rangeOf(header, field, headerStart))];
  return { pattern: new HeaderPattern(bytes.subarray(headerStart, headerEnd), varying), opaque, layout };
}
