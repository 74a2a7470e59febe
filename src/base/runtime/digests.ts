// SPDX-License-Identifier: Apache-2.0
/** Each function writes a digest of `content` to the start of `digest`. On Bun they allocate nothing. */
import { createHash } from "node:crypto";

type DigestInto = (content: Uint8Array, digest: Uint8Array) => void;

const bun = (globalThis as { Bun?: Record<"SHA1" | "MD5", { hash: DigestInto }> }).Bun;

export const sha1Into: DigestInto = bun === undefined
  ? (content, digest) => digest.set(createHash("sha1").update(content).digest())
  : (content, digest) => bun.SHA1.hash(content, digest);

export const md5Into: DigestInto = bun === undefined
  ? (content, digest) => digest.set(createHash("md5").update(content).digest())
  : (content, digest) => bun.MD5.hash(content, digest);
