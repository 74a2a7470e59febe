// SPDX-License-Identifier: Apache-2.0
/**
 * A client that has waited in vain for the master of its session gets a provisional one. The older session goes on
 * collecting, and has all that the provisional one has once its master has copied the others' logs. So the client
 * returns to the older session, unless that lacks one of its subscriptions: then the two are merged.
 */
import { getLogger } from "@logtape/logtape";
import { messageOf } from "../../base/message_of.ts";
import { printable } from "../../base/text/printable.ts";
import { decodeHashes, encodeHashes, hashOf } from "../hashes.ts";
import type { Restoration } from "../sessions/restoration.ts";
import type { Session } from "../sessions/session.ts";
import type { Sessions } from "../sessions/sessions.ts";
import { MqttError } from "../wire/reasons.ts";
import type { Peer } from "./peer.ts";
import { type MovedClient, UNKNOWN_QUESTION } from "./questions.ts";

const logger = getLogger(["rmq", "mqtt"]);

export interface ProvisionalSessionsContext {
  readonly sessions: Sessions;
  readonly restoration: Restoration;
}

export class ProvisionalSessions {
  readonly #context: ProvisionalSessionsContext;

  constructor(context: ProvisionalSessionsContext) {
    this.#context = context;
  }

  /** Marks a session that has just begun. @param absent the masters that may have an older one */
  begin(clientId: string, absent: readonly string[]): void {
    const { sessions } = this.#context;
    const session = sessions.table.get(clientId);
    if (absent.length > 0 && session?.isKept) sessions.setAbsentOwners(session, absent);
  }

  /**
   * Ends those of the sessions that a master has older ones for, and makes the others ordinary. Call it before they
   * are compared with that master's, because the later connection wins a comparison.
   * @returns undefined if none is provisional. Rejects if the master does not answer
   */
  settle(peer: Peer, sessions: readonly Session[]): Promise<void> | undefined {
    const open = sessions.filter((session) => isProvisional(session, peer));
    return open.length === 0 ? undefined : this.#settle(peer, open);
  }

  async #settle(peer: Peer, open: readonly Session[]): Promise<void> {
    const { sessions } = this.#context;
    const clients = open.map(({ clientId, username, connectedMs = 0 }) => ({
      clientId,
      username,
      connectedMs,
    }));
    const answers = await peer.ask("moved", { clients }).catch((error) =>
      messageOf(error) === UNKNOWN_QUESTION ? [] : Promise.reject(error)
    );
    open.forEach((session, index) => {
      const older = answers[index];
      if (sessions.table.get(session.clientId) !== session || !isProvisional(session, peer)) return;
      if (older && mayReturnTo(new Set(decodeHashes(older)), session)) this.#end(session, peer.name);
      else if (session.absentOwners?.includes(peer.name)) this.#makeOrdinary(session, peer.name);
    });
  }

  #makeOrdinary(session: Session, master: string): void {
    this.#context.sessions.setAbsentOwners(session, session.absentOwners!.filter((name) => name !== master));
  }

  /** Publishes the will, because the client may not connect again. */
  #end(session: Session, master: string): void {
    const { sessions } = this.#context;
    logger.info("MQTT client {clientId} returns to its older session on {master}", {
      clientId: printable(session.clientId),
      master,
    });
    session.client?.close(new MqttError("session_taken_over", `its older session on ${master} is back`));
    if (sessions.table.get(session.clientId) === session) sessions.end(session);
  }

  /** Answers the question "moved" for one client. */
  onMoved({ clientId, username, connectedMs }: MovedClient, master: string): string | null {
    const { restoration, sessions } = this.#context;
    restoration.restore(clientId);
    const session = sessions.table.get(clientId);
    if (!session?.isKept || session.username !== username || session.move !== undefined) return null;
    const leadMs = connectedMs - (session.connectedMs ?? 0);
    const awaitsMaster = session.absentOwners?.includes(master);
    if (leadMs < 0 || ((awaitsMaster || session.mayHaveOlder) && leadMs === 0)) return null;
    // Both began while the masters were apart. This one must not end too.
    if (awaitsMaster) this.#makeOrdinary(session, master);
    return sessions.awaitReturn(session) ? encodeHashes(subscriptionHashesOf(session)) : null;
  }
}

/** Whether the master may have an older session of the client. */
function isProvisional(
  { absentOwners, mayHaveOlder, isKept, move }: Session,
  { name, isNew }: Peer,
): boolean {
  if (move !== undefined) return false;
  return absentOwners?.includes(name) || (isNew && mayHaveOlder && isKept);
}

/** The older session repeats what the provisional one has delivered or received, which QoS 2 forbids. */
function mayReturnTo(olderHashes: ReadonlySet<number>, session: Session): boolean {
  const usesQos2 = session.received?.size ||
    [...session.subscriptions.values()].some(({ options }) => options.qos === 2);
  return !usesQos2 && subscriptionHashesOf(session).every((hash) => olderHashes.has(hash));
}

function subscriptionHashesOf({ subscriptions, memberships }: Session): number[] {
  return [...subscriptions.values(), ...memberships?.values() ?? []].map(({ text, options }) =>
    hashOf(JSON.stringify([text, options.qos, options.id, options.noLocal, options.retainAsPublished]))
  );
}
