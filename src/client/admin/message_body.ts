// SPDX-License-Identifier: Apache-2.0
/** Message bodies and hosts in printable form. */
import { Buffer } from "node:buffer";
import { plainBodyOf } from "../../protocol/plain_body.ts";

/** Text, or Base64 if the body is binary or cannot be decompressed. */
export type ReadableBody = { body: string } | { bodyBase64: string; isCompressed?: true };

/** Decodes a stored body, decompressing it if possible. */
export function readBody(message: { body: Uint8Array; sysFlag: number }): ReadableBody {
  const plain = plainBody(message);
  if (plain === undefined) {
    return { bodyBase64: Buffer.from(message.body).toString("base64"), isCompressed: true };
  }
  try {
    return { body: new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(plain) };
  } catch {
    return { bodyBase64: Buffer.from(plain).toString("base64") };
  }
}

/** The decompressed body; undefined if it cannot be decompressed. */
export function plainBody(message: { body: Uint8Array; sysFlag: number }): Uint8Array | undefined {
  return plainBodyOf(message).body;
}

export { formatHost } from "../../base/hosts.ts";
