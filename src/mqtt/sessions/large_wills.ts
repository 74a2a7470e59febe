// SPDX-License-Identifier: Apache-2.0
/** Bounds the memory of large wills, which outlive their connections if they are delayed. */
import type { MemoryBudget } from "../../base/memory/memory_budget.ts";
import { MqttError } from "../wire/reasons.ts";
import type { WillRow } from "./changes.ts";
import type { Session } from "./session.ts";

const SMALL_BYTES = 256;
/** Smaller wills count with the sessions, so a fleet's usual ones are never refused for the large ones. */
const LARGE_BYTES = 16 << 10;
const MAX_TOTAL_BYTES = 32 << 20;

export class LargeWills {
  /** Sessions whose will was large when they were noted. It may be published or withdrawn by now. */
  readonly #sessions = new Set<Session>();
  /** The size of wills that are not large, but too long to count as part of a session, when they were noted. */
  readonly #medium = new Map<Session, number>();
  mediumBytes = 0;

  /** @param will replaces that of the client's session @throws MqttError */
  requireRoom(clientId: string, will: WillRow | undefined, { bytesFor }: MemoryBudget): void {
    let totalBytes = largeBytesOf(will);
    if (totalBytes === 0) return;
    for (const session of this.#sessions) {
      const bytes = largeBytesOf(session.will);
      if (bytes === 0) this.#sessions.delete(session);
      else if (session.clientId !== clientId) totalBytes += bytes;
    }
    const maxBytes = Math.min(MAX_TOTAL_BYTES, bytesFor.mqttWills);
    if (totalBytes <= maxBytes) return;
    throw new MqttError(
      "quota_exceeded",
      `wills above ${LARGE_BYTES} bytes may use ${maxBytes} in total`,
    );
  }

  /** Whether a will takes more memory than the last one of its session. */
  isLonger(will: WillRow | undefined, session: Session | undefined): boolean {
    return bytesOf(will) > ((session && this.#medium.get(session)) ?? SMALL_BYTES);
  }

  note(session: Session): void {
    this.forget(session);
    const bytes = bytesOf(session.will);
    if (bytes > LARGE_BYTES) this.#sessions.add(session);
    else if (bytes > SMALL_BYTES) {
      this.#medium.set(session, bytes);
      this.mediumBytes += bytes;
    }
  }

  forget(session: Session): void {
    this.#sessions.delete(session);
    this.mediumBytes -= this.#medium.get(session) ?? 0;
    this.#medium.delete(session);
  }
}

function bytesOf(will: WillRow | undefined): number {
  return will === undefined ? 0 : will.payloadBase64.length + will.properties.length;
}

function largeBytesOf(will: WillRow | undefined): number {
  const bytes = bytesOf(will);
  return bytes > LARGE_BYTES ? bytes : 0;
}
