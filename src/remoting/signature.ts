// SPDX-License-Identifier: Apache-2.0
/** Request signing for ACL 1.0 and 2.0. [RMQ AclClientRPCHook, AclSigner] */
import { Buffer } from "node:buffer";
import { createHmac, timingSafeEqual } from "node:crypto";
import type { Fields } from "../protocol/header.ts";
import type { Command, OutgoingRequest } from "./command.ts";

export interface Credentials {
  readonly accessKey: string;
  readonly secretKey: string;
}

/** Adds the access key and signature to a request. */
export type Signer = (request: OutgoingRequest) => OutgoingRequest;

export function signerOf({ accessKey, secretKey }: Credentials): Signer {
  return (request) => {
    const fields: Record<string, string> = { ...request.fields, AccessKey: accessKey };
    return { ...request, fields: { ...fields, Signature: signatureOf(fields, request.body, secretKey) } };
  };
}

/** For relayed fields: a signature is valid with any request code, so its reader can act as the signer. */
export function withoutCredentials(fields: Fields | null): Fields {
  const { AccessKey: _key, SecurityToken: _token, Signature: _signature, ...others } = fields ?? {};
  return others;
}

/** Compares in constant time. */
export function isSignedWith({ fields, body }: Command, secretKey: string): boolean {
  if (fields?.Signature === undefined) return false;
  const given = Buffer.from(fields.Signature);
  const matches = (signed: Fields) => {
    const expected = Buffer.from(signatureOf(signed, body, secretKey));
    return given.length === expected.length && timingSafeEqual(given, expected);
  };
  if (matches(fields)) return true;
  // Some clients leave these out: Java 4.x the first, Go the second. Neither affects any right.
  return ["_UNIQUE_KEY_QUERY", "SecurityToken"].some((key) =>
    key in fields && matches({ ...fields, [key]: "" })
  );
}

function signatureOf(fields: Fields, body: Uint8Array | null | undefined, secretKey: string): string {
  let content = "";
  // Sign the values only, sorted by key in UTF-16 order like Java's TreeMap.
  for (const key of Object.keys(fields).sort()) if (key !== "Signature") content += fields[key] ?? "";
  const hmac = createHmac("sha1", secretKey).update(content);
  if (body) hmac.update(body);
  return hmac.digest("base64");
}
