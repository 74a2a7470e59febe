// SPDX-License-Identifier: Apache-2.0
/** GET_RESET_EFFECT, only in rmq: what a reset of offsets would do. It changes nothing. */
import { bool, header, text } from "../header.ts";
import { encodeJson, parseJsonObject } from "../java_json.ts";
import { asArray, asInteger } from "./json_fields.ts";

/** The flags are those of `resetExtras`. */
export const resetEffectRequest = header({
  consumerGroup: text,
  topic: text,
  keepsPending: bool,
  passesRetries: bool,
});

/** The new offset by queue id. */
export type ResetTargets = ReadonlyMap<number, number>;

export interface ResetEffect {
  /** Finished messages that the group gets again. */
  readonly replayed: number;
  /** Unfinished messages that the group will not get, including `skippedRetries`. */
  readonly skipped: number;
  /** The skipped messages that are in retry topics. */
  readonly skippedRetries: number;
}

export function encodeResetTargets(targets: ResetTargets): Uint8Array {
  return encodeJson({ targets: [...targets] });
}

/** @throws MalformedError if it is not a JSON object */
export function decodeResetTargets(body: Uint8Array | null): ResetTargets {
  const pairs = asArray(parseJsonObject(body).targets).map(asArray);
  return new Map(pairs.map(([queueId, offset]) => [asInteger(queueId, 0), asInteger(offset, 0)]));
}
