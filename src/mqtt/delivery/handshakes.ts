// SPDX-License-Identifier: Apache-2.0
/**
 * Saves the steps of QoS 2 deliveries to kept sessions. A PUBLISH or PUBREL leaves only once the log has its step, so
 * whichever broker continues the session repeats the same packet with the same id, and the client knows it.
 */
import { messageOf } from "../../base/message_of.ts";
import { atEndOfTurn } from "../../base/loop/turn.ts";
import type { Confirmations } from "../confirmations.ts";
import type { Change, SessionRow } from "../sessions/changes.ts";
import type { Journal } from "../sessions/journal.ts";
import type { Output } from "../wire/output.ts";
import { MqttError } from "../wire/reasons.ts";

interface HandshakeSession {
  readonly clientId: string;
  toRow(): SessionRow;
}

/** A connection whose last packet waits for its step. */
export interface WaitingConnection {
  readonly output: Output;
  readonly isOpen: boolean;
  close(error: MqttError): void;
}

export interface HandshakesContext {
  readonly journal: Pick<Journal, "writeAll" | "hasGaps">;
  readonly confirmations: Confirmations;
  readonly sessions: { readonly table: ReadonlyMap<string, HandshakeSession> };
}

export class Handshakes {
  readonly #context: HandshakesContext;
  #steps = new Map<HandshakeSession, Change[]>();
  #waiting = new Set<WaitingConnection>();

  constructor(context: HandshakesContext) {
    this.#context = context;
  }

  /** The steps of a turn share a record. */
  add(session: HandshakeSession, step: Change, waiting?: WaitingConnection): void {
    if (this.#steps.size === 0) atEndOfTurn("write", this.flush);
    const steps = this.#steps.get(session);
    if (steps === undefined) this.#steps.set(session, [step]);
    else steps.push(step);
    if (waiting === undefined || this.#waiting.has(waiting)) return;
    this.#waiting.add(waiting);
    waiting.output.withhold();
  }

  readonly flush = (): void => {
    const { journal, confirmations, sessions } = this.#context;
    const changes = [...this.#steps]
      .filter(([session]) => sessions.table.get(session.clientId) === session)
      // The row that the steps refer to may be among the lost records.
      .flatMap(([session, steps]): Change[] => journal.hasGaps ? [["session", session.toRow()]] : steps);
    const waiting = [...this.#waiting];
    this.#steps = new Map();
    this.#waiting = new Set();
    const fail = (error: unknown) => {
      const refusal = new MqttError("server_busy", `a QoS 2 delivery can't be saved: ${messageOf(error)}`);
      for (const connection of waiting) connection.close(refusal);
    };
    const error = journal.writeAll(changes);
    if (error !== undefined) return fail(error);
    if (waiting.length === 0) return;
    confirmations.add({
      get isWanted() {
        return waiting.some(({ isOpen }) => isOpen);
      },
      confirm: () => waiting.forEach(({ output, isOpen }) => isOpen && output.release()),
      fail,
    });
  };
}
