// SPDX-License-Identifier: Apache-2.0
/** Request signing for ACL 1.0 and 2.0. [RMQ AclClientRPCHook, AclSigner] */
import { createHmac } from "node:crypto";
import type { OutgoingRequest } from "./command.ts";

export interface Credentials {
  readonly accessKey: string;
  readonly secretKey: string;
}

/** Adds the access key and signature to a request. */
export type Signer = (request: OutgoingRequest) => OutgoingRequest;

export function signerOf({ accessKey, secretKey }: Credentials): Signer {
  return (request) => {
    const fields: Record<string, string> = { ...request.fields, AccessKey: accessKey };
    const hmac = createHmac("sha1", secretKey);
    // Sign the values only, sorted by key in UTF-16 order like Java's TreeMap.
    for (const key of Object.keys(fields).sort()) hmac.update(fields[key]);
    if (request.body !== undefined) hmac.update(request.body);
    return { ...request, fields: { ...fields, Signature: hmac.digest("base64") } };
  };
}
