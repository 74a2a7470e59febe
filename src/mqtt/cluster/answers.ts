// SPDX-License-Identifier: Apache-2.0
/** Answers the questions of other masters. */
import { Buffer } from "node:buffer";
import { parseJsonObject } from "../../protocol/java_json.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { refused } from "../../protocol/response_error.ts";
import type { Response } from "../../remoting/command.ts";
import type { Request } from "../../remoting/request.ts";
import { type Broker, STATE_TOPIC } from "../broker_view.ts";
import { isEnforcing } from "../rights.ts";
import type { State } from "../state.ts";
import { mayRead } from "../permissions.ts";
import { type BrokerRun, LogSource } from "./log_source.ts";
import { LongAnswers } from "./long_answers.ts";
import {
  type Question,
  type QuestionHeader,
  type ReadQuestion,
  type RestQuestion,
  UNKNOWN_QUESTION,
} from "./questions.ts";
import { RetainedPages } from "./retained_transfer.ts";
import type { UncopiedLog } from "./uncopied_log.ts";

/** The MQTT server of this master. */
export interface MqttHost {
  readonly address: string;
  /** Loads the server, also without clients: those of the asking master may come here when that one is absent. */
  state(): Promise<State>;
}

export class PeerAnswers {
  readonly #broker: Broker;
  readonly #host: MqttHost | undefined;
  readonly #uncopied: UncopiedLog | undefined;
  readonly #source: LogSource;
  readonly #longAnswers: LongAnswers;
  readonly #retainedPages = new RetainedPages();
  /** See `ReadQuestion.subscribed`. */
  readonly #subscribed = new Set<string>();
  /** Undefined until the MQTT server is loaded. */
  #peers: State["peers"] | undefined;

  constructor(broker: Broker, run: BrokerRun, host: MqttHost | undefined, uncopied?: UncopiedLog) {
    this.#broker = broker;
    this.#uncopied = uncopied;
    this.#host = host;
    this.#longAnswers = new LongAnswers(broker.clock);
    const announceRetained = async () => await (await host?.state())?.retained.announceAll();
    this.#source = new LogSource(broker, run, announceRetained);
  }

  async answer(request: Request): Promise<Response> {
    const question = parseJsonObject(request.body) as unknown as Question | ReadQuestion | RestQuestion;
    if (typeof question.from !== "string") throw refused("the question does not name its master");
    const { brokerName, clusterName } = this.#broker.settings();
    if (question.to !== brokerName || question.cluster !== clusterName) {
      throw refused(`this is ${brokerName} of the cluster ${clusterName}`);
    }
    this.#requireSameEnforcement(question);
    // Reads must not wait for the sessions.
    void this.#host?.state().then((state) => {
      this.#peers = state?.peers;
      this.#peers?.onAskedBy(question.from);
    }, () => {});
    request.release();
    if (question.ask === "rest") return this.#longAnswers.next(question.restId);
    if (question.ask !== "read") {
      const answer = await this.#answerOf(question, await this.#host?.state());
      return this.#respond(question, Buffer.from(JSON.stringify(answer)));
    }
    for (const topic of question.subscribed ?? []) {
      if (this.#broker.topics.get(topic) !== undefined) this.#subscribed.add(topic);
    }
    const { records, ...read } = await this.#source.read(question);
    // A dry run may have begun while the read waited.
    this.#requireSameEnforcement(question);
    this.#uncopied?.onRead(question, read.fromOffset);
    const masters = this.#peers?.all.filter(({ hasPort }) => hasPort).map(({ name }) => name);
    const answer = JSON.stringify({ ...read, hasPort: this.#host !== undefined, masters });
    return this.#respond(question, Buffer.concat(records), { answer });
  }

  /**
   * For a master without a port. Subscribers on other masters have copies, and so need nothing here.
   * @returns undefined if the log has sessions from a run with a port, whose messages must stay
   */
  firstNeededOffsets(): ReadonlyMap<string, number> | undefined {
    const { store, topics } = this.#broker;
    if (store.maxOffset(STATE_TOPIC, 0) > 0) return undefined;
    for (const topic of this.#subscribed) if (topics.get(topic) === undefined) this.#subscribed.delete(topic);
    return new Map(Array.from(this.#subscribed, (topic) => [topic, Infinity]));
  }

  #respond({ from, ask, takesPieces }: Question | ReadQuestion, body: Buffer, fields = {}): Response {
    return takesPieces
      ? this.#longAnswers.respond(`${ask} ${from}`, body, fields)
      : { code: ResponseCode.SUCCESS, fields, body };
  }

  /**
   * Copies and retained messages outlast the check of any client, and a master stores what it reads. So a master that
   * serves strangers would let them read and write the topics of one that does not, even if it signed for none.
   */
  #requireSameEnforcement(question: QuestionHeader): void {
    const own = isEnforcing(this.#broker);
    if ((question.isEnforcing ?? own) === own) return;
    const [strict, open] = own ? [question.to, question.from] : [question.from, question.to];
    throw refused(
      `${strict} enforces access control, and ${open} has none or is in a dry run (accessDryRun)`,
    );
  }

  async #answerOf(question: Question, state: State | undefined): Promise<unknown> {
    switch (question.ask) {
      case "find": {
        state?.owners.onNamedBy(question.from, question.keys);
        // The asking master may have its answer from the taker of a session before that session leaves here.
        const wereHere = question.keys.map((key) => state?.departures.isLeaving && state.owners.isHere(key));
        // What the client has published on its last master then precedes what it publishes on its next.
        await state?.peers.catchUp();
        return question.keys.map((key, index) =>
          wereHere[index] ? "has" : state?.owners.ownershipOf(key, question.from) ?? "none"
        );
      }
      case "compare":
        state?.owners.onNamedBy(question.from, question.held.map(([key]) => key));
        return state?.owners.compare(question.held, question.from) ?? [];
      case "admit":
        if (state === undefined) throw refused("this master has no MQTT port");
        return { address: this.#host!.address, ticket: state.tickets.issue(question.guest) };
      case "enrol":
        if (state === undefined) throw refused("this master has no MQTT port");
        await state.shareMoves.enrol(question.members);
        return null;
      case "rewind":
        if (state === undefined) throw refused("this master has no MQTT port");
        await state.shareMoves.rewind(question.name, question.position);
        return null;
      case "dismiss":
        state?.owners.dismiss(question.clientId);
        return null;
      case "clients":
        await state?.restored;
        if (!state?.restoration.isDone) throw refused("this master has no MQTT sessions now");
        return await state.owners.clientHashes();
      case "connected":
        return question.clientIds.map((clientId) => state?.sessions.table.get(clientId)?.connectedMs ?? null);
      case "moved":
        return question.clients.map((client) =>
          state?.provisionalSessions.onMoved(client, question.from) ?? null
        );
      case "retained":
        if (state === undefined) throw refused("this master has no MQTT port");
        if (!mayRead(state, undefined)) throw refused("the broker is not readable (brokerPermission)");
        return this.#retainedPages.pageFor(
          question.from,
          question.page,
          state.retained,
          question.takesPieces,
        );
      case "subscribed":
        return state?.filters.namedAmong(question.topics) ?? [];
      case "adopt":
        if (state === undefined) throw refused("this master has no MQTT port");
        return await state.arrivals.answer(question.from, question);
      default:
        throw refused(UNKNOWN_QUESTION);
    }
  }

  async close(): Promise<void> {
    await this.#source.close();
    this.#longAnswers.close();
  }
}
