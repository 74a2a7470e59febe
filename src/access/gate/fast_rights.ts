// SPDX-License-Identifier: Apache-2.0
/** Decides whether a user's requests for a topic may take a fast path over a connection. */
import { isCopyTopic } from "../../protocol/message/retry_topic.ts";
import type { FastRequest } from "../../remoting/fast_path.ts";
import type { Need } from "../access.ts";
import type { AccessControl } from "../control.ts";
import { FrameVerifier } from "./frame_verifier.ts";

export class FastRights {
  readonly #control: AccessControl;
  /** One verifier for each secret. */
  readonly #verifiers = new Map<string, FrameVerifier>();

  constructor(control: AccessControl) {
    this.#control = control;
  }

  clear(): void {
    this.#verifiers.clear();
  }

  /** The verifier of the user's signatures. Undefined leaves the request to the ordinary path. */
  authorize(
    { code, peer }: FastRequest,
    username: string,
    topic: string,
    needs: readonly Need[],
  ): FrameVerifier | undefined {
    // The first request of a connection takes the ordinary path, which limits guessing.
    const secret = this.#control.provenSecret(peer.remote, username);
    // The rights to a copy depend on its properties.
    if (secret === undefined || isCopyTopic(topic)) return undefined;
    const caller = { username, source: peer.remote, request: String(code) };
    if (!needs.every((need) => this.#control.wouldAllow(caller, need))) return undefined;
    if (!this.#verifiers.has(secret)) this.#verifiers.set(secret, new FrameVerifier(secret));
    return this.#verifiers.get(secret);
  }
}
