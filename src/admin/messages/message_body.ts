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

/** Ways to show a body that is not UTF-8. */
export const BODY_ENCODINGS = ["gbk", "hex"] as const;
export type BodyEncoding = typeof BODY_ENCODINGS[number];

const HEX_LINE_BYTES = 16;

/** A body as GBK text, or as a hex dump with offsets. */
export function decodedBody(
  message: { body: Uint8Array; sysFlag: number },
  encoding: BodyEncoding,
  maxBytes = Infinity,
): string {
  const bytes = Buffer.from((plainBody(message) ?? message.body).subarray(0, maxBytes));
  // GB 18030 includes GBK and GB 2312.
  if (encoding === "gbk") return new TextDecoder("gb18030").decode(bytes);
  return Array.from({ length: Math.ceil(bytes.length / HEX_LINE_BYTES) }, (_, index) => {
    const offset = index * HEX_LINE_BYTES;
    const line = bytes.subarray(offset, offset + HEX_LINE_BYTES);
    const pairs = line.toString("hex").match(/../g)!.join(" ").padEnd(3 * HEX_LINE_BYTES);
    return `${offset.toString(16).padStart(6, "0")}  ${pairs} ${
      line.toString("latin1").replace(/[^ -~]/g, ".")
    }`;
  }).join("\n");
}

/** The decompressed body; undefined if it cannot be decompressed. */
export function plainBody(message: { body: Uint8Array; sysFlag: number }): Uint8Array | undefined {
  return plainBodyOf(message).body;
}

export { formatHost } from "../../base/net/hosts.ts";
