// SPDX-License-Identifier: Apache-2.0
/** Bounds that hold before a request's header or body is parsed, on every server. */
import { isCompressedRegistration } from "../protocol/bodies/register_broker.ts";
import {
  jsonExcess,
  MAX_CLIENT_BODY_VALUES,
  MAX_TABLE_VALUES,
  UNCHECKED_BYTES,
} from "../protocol/json_bounds.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { type BodyKind, REQUEST_TRAITS } from "../protocol/request_traits.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { ResponseError } from "../protocol/response_error.ts";
import type { Command } from "./command.ts";

/** The largest real header has 32 KiB of properties, which JSON may write with six bytes for each. */
export const MAX_HEADER_BYTES = 1_048_576;
export const MAX_HEADER_VALUES = 4096;
/** A heartbeat of 4,096 groups with two subscriptions each has 2.2 MB. */
const MAX_CLIENT_BODY_BYTES = 4_194_304;
/** All of Apache's settings together take less than 64 KiB. */
const MAX_TEXT_BODY_BYTES = 1_048_576;

const BODY_BOUNDS: Record<BodyKind, { readonly maxBytes?: number; readonly maxValues?: number }> = {
  none: {},
  messages: {},
  pieces: {},
  text: { maxBytes: MAX_TEXT_BODY_BYTES },
  json: { maxBytes: MAX_CLIENT_BODY_BYTES, maxValues: MAX_CLIENT_BODY_VALUES },
  jsonTexts: { maxValues: MAX_CLIENT_BODY_VALUES },
  jsonTable: { maxValues: MAX_TABLE_VALUES },
};

/** @throws ResponseError INVALID_PARAMETER */
export function requireBoundedBody({ code, body }: Command): void {
  if (body === null || body.length <= UNCHECKED_BYTES) return;
  // The decoder of a compressed registration bounds its pieces.
  if (code === RequestCode.REGISTER_BROKER && isCompressedRegistration(body)) return;
  const { maxBytes = Infinity, maxValues } = BODY_BOUNDS[REQUEST_TRAITS.get(code)?.body ?? "none"];
  if (body.length > maxBytes) throw tooLarge(`more than ${maxBytes} bytes`);
  const excess = maxValues === undefined ? undefined : jsonExcess(body, 0, body.length, maxValues);
  if (excess !== undefined) throw tooLarge(excess);
}

function tooLarge(excess: string): ResponseError {
  return new ResponseError(ResponseCode.INVALID_PARAMETER, `the body has ${excess}`);
}
