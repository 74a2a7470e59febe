// SPDX-License-Identifier: Apache-2.0
/**
 * Admits pulls to the fast path. Every signature is verified; only a connection's rights to a topic and a group are
 * remembered. A pull that is not admitted here takes the ordinary path, which gives the reason.
 */
import type { FastPeer, FastRequest } from "../../remoting/fast_path.ts";
import type { PullScan } from "../../remoting/pull_scan.ts";
import type { AccessControl } from "../control.ts";
import { FastRights } from "./fast_rights.ts";
import type { FrameVerifier } from "./frame_verifier.ts";
import type { NeedsTable } from "./needs.ts";

/** Per connection. */
const MAX_TOPICS = 64;

/** All that the rights to pull a topic depend on. */
interface Permit {
  readonly code: number;
  readonly username: string;
  readonly consumerGroup: string;
  readonly sysFlag: number;
  readonly verifier: FrameVerifier;
}

export class SignedPulls {
  readonly #rights: FastRights;
  readonly #needs: NeedsTable;
  /** By connection and topic. */
  #permits = new WeakMap<FastPeer, Map<string, Permit>>();

  constructor(control: AccessControl, needs: NeedsTable) {
    this.#rights = new FastRights(control);
    this.#needs = needs;
  }

  clear(): void {
    this.#permits = new WeakMap();
    this.#rights.clear();
  }

  admits(request: FastRequest, pull: PullScan): boolean {
    const { username, query: { topic, consumerGroup, sysFlag } } = pull;
    const layout = pull.signedLayout();
    if (username === undefined || layout === undefined) return false;
    let permit = this.#permits.get(request.peer)?.get(topic);
    if (
      permit?.code !== request.code || permit.username !== username ||
      permit.consumerGroup !== consumerGroup || permit.sysFlag !== sysFlag
    ) permit = this.#newPermit(request, username, pull);
    request.user = username;
    return permit !== undefined && permit.verifier.verifies(request, layout);
  }

  #newPermit(request: FastRequest, username: string, { query }: PullScan): Permit | undefined {
    const { code, peer } = request;
    const { topic, consumerGroup, sysFlag } = query;
    const needs = this.#needs.get(code)?.({ topic, consumerGroup, sysFlag: String(sysFlag) }, null);
    const verifier = needs && this.#rights.authorize(request, username, topic, needs);
    if (verifier === undefined) return undefined;
    let permits = this.#permits.get(peer);
    if (permits === undefined || permits.size >= MAX_TOPICS) {
      permits = new Map();
      this.#permits.set(peer, permits);
    }
    const permit = { code, username, consumerGroup, sysFlag, verifier };
    permits.set(topic, permit);
    return permit;
  }
}
