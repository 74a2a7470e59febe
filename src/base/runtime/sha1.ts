// SPDX-License-Identifier: Apache-2.0
import { createHash } from "node:crypto";

type Sha1Into = (content: Uint8Array, digest: Uint8Array) => void;

const native = (globalThis as { Bun?: { SHA1: { hash: Sha1Into } } }).Bun?.SHA1;

/** Writes the SHA-1 of `content` to the start of `digest`. On Bun it allocates nothing. */
export const sha1Into: Sha1Into = native === undefined
  ? (content, digest) => digest.set(createHash("sha1").update(content).digest())
  : (content, digest) => native.hash(content, digest);
