// SPDX-License-Identifier: Apache-2.0
/**
 * What a remoting peer's requests say about it. rmq's own headers claim to be Java's, the one language that every
 * server knows, so the first request of each connection names rmq in its remark, which Apache ignores.
 */
import { VERSION } from "../base/version.ts";
import type { Library } from "../protocol/bodies/connected_clients.ts";
import { LANGUAGES } from "../protocol/language.ts";
import { releaseOf } from "../protocol/version.ts";
import { namedLibrary } from "./connected.ts";
import type { Request } from "./request.ts";

const OWN_PREFIX = "rmq/";
export const OWN_REMARK = OWN_PREFIX + VERSION;

/** The remark with which a proxy introduces an rmq client to a broker. */
export function remarkOf({ version }: Library): string {
  return OWN_PREFIX + (version ?? "");
}

export class Introduction {
  /** Set if the peer is rmq. */
  ownLibrary: Library | undefined;
  /** The user that the last admitted request named. */
  username: string | undefined;
  #language = -1;
  #version = 0;

  onRequest({ command: { language, version, remark, fields }, isAdmitted }: Request): void {
    this.#language = language;
    this.#version = version;
    if (remark?.startsWith(OWN_PREFIX)) {
      this.ownLibrary = namedLibrary("rmq", remark.slice(OWN_PREFIX.length));
    }
    if (isAdmitted) this.username = fields?.AccessKey;
  }

  /** Only Java clients send their release. The others send the number of some protocol version. */
  get library(): Library | undefined {
    const name = LANGUAGES[this.#language];
    return this.ownLibrary ??
      (name && namedLibrary(name, name === "JAVA" ? releaseOf(this.#version) : undefined));
  }
}
