// SPDX-License-Identifier: Apache-2.0
import type { Clock } from "../../base/loop/clock.ts";
import { eachSliced, nextUrgentTurn } from "../../base/loop/slices.ts";
import { jsonPieces } from "../../protocol/java_json.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { MAX_FRAME_BYTES } from "../../remoting/frame.ts";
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

/** Gives up on a response once it exceeds a frame, so the client soon learns that it must ask in parts. */
export function* withinFrame(pieces: Iterable<string>, advice?: string): Iterable<string> {
  let length = 0;
  for (const piece of pieces) {
    length += piece.length;
    if (length > MAX_FRAME_BYTES) {
      const problem = `the response is more than a frame can hold (${MAX_FRAME_BYTES >> 20} MiB)`;
      throw new ResponseError(ResponseCode.SYSTEM_ERROR, advice ? `${problem}; ${advice}` : problem);
    }
    yield piece;
  }
}

/** Like `slicedJson`, for a response. @throws ResponseError if it exceeds a frame */
export function slicedJsonResponse(clock: Clock, value: unknown): Promise<Uint8Array[]> {
  return slicedBody(clock, withinFrame(jsonPieces(value)));
}

/** Builds a large response body without blocking the event loop. */
export async function slicedBody(clock: Clock, text: Iterable<string>): Promise<Uint8Array[]> {
  const body: Uint8Array[] = [];
  const add = (part: Uint8Array | undefined) => {
    if (part !== undefined) body.push(part);
  };
  await eachSliced(clock, textParts(text), add, nextUrgentTurn);
  return body;
}

/** Like `encodeJson`, without blocking the event loop. */
export function slicedJson(clock: Clock, value: unknown): Promise<Uint8Array[]> {
  return slicedBody(clock, jsonPieces(value));
}
