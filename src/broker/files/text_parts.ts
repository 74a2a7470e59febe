// SPDX-License-Identifier: Apache-2.0
import { setImmediate } from "node:timers/promises";
import type { Clock } from "../../base/clock.ts";
import { eachSliced } from "../../base/each_sliced.ts";
import { jsonPieces } from "../../protocol/java_json.ts";
import { Buffer } from "node:buffer";

/** Characters encoded at a time. */
const MAX_TEXT_LENGTH = 1 << 16;

/** Joins small strings into UTF-8 chunks. Yields undefined while a chunk fills, so the caller can pause. */
export function* textParts(pieces: Iterable<string>): Iterable<Uint8Array | undefined> {
  let text = "";
  for (const piece of pieces) {
    text += piece;
    if (text.length < MAX_TEXT_LENGTH) yield undefined;
    else {
      yield Buffer.from(text);
      text = "";
    }
  }
  yield Buffer.from(text);
}

/** Builds a large response body without blocking the event loop. */
export async function slicedBody(clock: Clock, text: Iterable<string>): Promise<Uint8Array[]> {
  const body: Uint8Array[] = [];
  const add = (part: Uint8Array | undefined) => {
    if (part !== undefined) body.push(part);
  };
  // Don't queue behind background work: the client may time out after three seconds.
  await eachSliced(clock, textParts(text), add, () => setImmediate());
  return body;
}

/** Like `encodeJson`, without blocking the event loop. */
export function slicedJson(clock: Clock, value: unknown): Promise<Uint8Array[]> {
  return slicedBody(clock, jsonPieces(value));
}
