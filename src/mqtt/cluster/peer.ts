// SPDX-License-Identifier: Apache-2.0
/** Another master of the cluster: reads its log without end, and asks it questions. */
import { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import { atMost } from "../../base/loop/at_most.ts";
import { messageOf } from "../../base/message_of.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Command } from "../../remoting/command.ts";
import { formatAddress } from "../../remoting/connection.ts";
import { ConnectError } from "../../remoting/errors.ts";
import { maxRowBytes } from "../broker_view.ts";
import { isEnforcing } from "../rights.ts";
import type { PeerRow } from "../sessions/changes.ts";
import { NO_BYTES } from "../wire/framer.ts";
import { MqttError } from "../wire/reasons.ts";
import { Copier, type CopierContext } from "./copier.ts";
import type { OwnFilters } from "./filter_list.ts";
import { KnownClients } from "./known_clients.ts";
import {
  type FilterListPosition,
  type OwnedKey,
  type Ownership,
  type QuestionHeader,
  type Questions,
  READ_WAIT_MS,
  type ReadAnswer,
  type ReadQuestion,
} from "./questions.ts";
import { fetchRetained, type RetainedFetchContext } from "./retained_transfer.ts";

const logger = getLogger(["rmq", "mqtt"]);

const TIMEOUT_MS = 5000;
/** The timeout of questions that wait until the other master has restored or rewritten its state. */
const SLOW_TIMEOUT_MS = 60_000;
const RETRY_MS = 500;
/** The retry interval for Apache's brokers and `rmq` 0.1.0. */
const UNSUPPORTED_RETRY_MS = 30_000;
/** A master that is absent for this long may never return, so shares merge without it. */
const LONG_ABSENCE_MS = 3_600_000;
const KEYS_PER_QUESTION = 1000;
/** After this many reads in a row that new filters have outdated, one asks for all messages, which none outdates. */
const MAX_OUTDATED_READS = 2;

export interface PeerContext extends CopierContext, Pick<RetainedFetchContext, "sendLateRetained"> {
  readonly ownFilters: OwnFilters;
  readonly willChecks: { outdatedAmong(records: Uint8Array, origin: Peer): Promise<Set<number>> };
  /** See `ReadQuestion.sinceMs`. */
  readonly subscribedSinceMs: number;
  readonly owners: { onReached(peer: Peer): Promise<void> };
}

interface CatchUp {
  readonly done: PromiseWithResolvers<void>;
  /** Unknown until a later read is answered. */
  endOffset?: number;
}

export class Peer {
  readonly copier: Copier;
  readonly clients: KnownClients;
  /** When the master became absent, by the monotonic clock; undefined while it answers. */
  absentSinceMs: number | undefined;
  /** Whether this master has never compared its sessions with it. */
  isNew: boolean;
  /** Whether the last attempt has failed. */
  isDown = false;
  /** Whether its host has refused the last connection, so that its process is not running. */
  hasStopped = false;
  /** Set while its retained messages are fetched. Never rejects. */
  fetchingRetained: Promise<void> | undefined;
  /** Undefined until a name server lists it. */
  address: string | undefined;
  /** See `ReadAnswer.masters`. */
  masters: readonly string[] = [];
  readonly #context: PeerContext;
  readonly #ownAddress: string;
  #isStopped = false;
  #isSupported = true;
  /** Whether the sessions were compared since it was last absent. */
  #isCompared = false;
  #catchUps: CatchUp[] = [];
  /** The read that the next `catchUp` can rely on is not asked yet. */
  #nextCatchUp: CatchUp | undefined;
  /** Ends the wait for an answer or for the next attempt. */
  #interrupt = () => {};
  #isWaiting = false;
  /** Undefined until it has shown that it can filter. */
  #knownFilters: FilterListPosition | undefined;
  /** The `OwnFilters.version` of the read in progress; undefined if that asks for all messages. */
  #filtersVersion: number | undefined;
  #outdatedCount = 0;
  #sought: { key: OwnedKey; resolve(ownership: Ownership | undefined): void }[] = [];
  #isSeeking = false;
  /** See `ReadQuestion.sinceMs`. */
  readonly #sinceMs: number;

  /** @param forgottenMs the other master may have been read up to this time, and forgotten */
  constructor(context: PeerContext, readonly name: string, row?: PeerRow, forgottenMs = 0) {
    this.#context = context;
    this.isNew = row === undefined;
    this.#sinceMs = Math.max(context.subscribedSinceMs, forgottenMs);
    this.#ownAddress = formatAddress({
      host: context.settings().advertisedHost,
      port: context.storeHost.port,
    });
    // A store that runs elsewhere may be a restored backup, which must not act in the cluster of its original.
    this.address = row?.ownAddress === this.#ownAddress ? row.address : undefined;
    this.copier = new Copier(context, row);
    this.clients = new KnownClients(() => this.ask("clients", {}, SLOW_TIMEOUT_MS), row?.clientHashes);
    this.absentSinceMs = context.clock.monotonicMs();
  }

  /** Whether the master may have sessions and shares. */
  get hasPort(): boolean {
    return this.#isSupported && this.copier.row?.hasPort === true;
  }

  /** Like `hasPort`, but also true while the first answer is on the way. */
  get mayHavePort(): boolean {
    return this.hasPort || (this.copier.row === undefined && !this.isDown);
  }

  get isLongAbsent(): boolean {
    return this.#context.clock.monotonicMs() - (this.absentSinceMs ?? Infinity) >= LONG_ABSENCE_MS;
  }

  async follow(): Promise<void> {
    while (!this.#isStopped) {
      const { promise: interrupted, resolve } = Promise.withResolvers<undefined>();
      this.#interrupt = () => resolve(undefined);
      try {
        await this.#read(interrupted);
      } catch (error) {
        this.#filtersVersion = undefined;
        this.#onFailure(error);
        await atMost(this.#context.clock, this.#isSupported ? RETRY_MS : UNSUPPORTED_RETRY_MS, interrupted);
      }
    }
  }

  stop(): void {
    this.#isStopped = true;
    this.#interrupt();
    this.#endCatchUps(Infinity);
  }

  /** Call it when the master is listed for the first time, or another member of its set is master now. */
  moveTo(address: string): void {
    this.address = address;
    this.isDown = false;
    this.#interrupt();
  }

  /** Call it when the master has asked a question: it then understands this master's too. */
  onAsked(): void {
    if (this.#isSupported) return;
    this.#isSupported = true;
    this.#interrupt();
  }

  /** @param topic undefined for all */
  onSubscribed(topic: string | undefined): void {
    const { ignored } = this.copier;
    const { size } = ignored;
    if (topic === undefined) ignored.clear();
    else ignored.delete(topic);
    if (ignored.size < size || this.#hasNewFilters) this.#interrupt();
  }

  get #hasNewFilters(): boolean {
    return this.#filtersVersion !== undefined && this.#filtersVersion !== this.#context.ownFilters.version;
  }

  /** Resolves once all that the master has acknowledged so far is copied, or it fails to answer. */
  catchUp(): Promise<void> | undefined {
    if (this.isDown || this.#isStopped) return undefined;
    if (this.#nextCatchUp === undefined) {
      this.#nextCatchUp = { done: Promise.withResolvers() };
      this.#catchUps.push(this.#nextCatchUp);
      if (this.#isWaiting) this.#interrupt();
    }
    return this.#nextCatchUp.done.promise;
  }

  async #read(interrupted: Promise<undefined>): Promise<void> {
    const { copier, name, address } = this;
    const { store, clock, counts, ownFilters, willChecks, filters: { tree } } = this.#context;
    const { row } = copier;
    const known = this.#outdatedCount < MAX_OUTDATED_READS ? this.#knownFilters : undefined;
    const filters = known && ownFilters.updateFor(known);
    const waits = this.#catchUps.length === 0 && this.absentSinceMs === undefined;
    const question: Omit<ReadQuestion, keyof QuestionHeader> = {
      ask: "read",
      position: row && { runMs: row.runMs, offset: row.offset, mark: row.mark },
      sinceMs: this.#sinceMs,
      hasSubscribers: tree.size > 0,
      ignored: [...copier.ignored],
      unreadable: row?.unreadable ?? [],
      waits,
      fetchesRetained: true,
      subscribed: copier.subscribed,
      hasKeptSessions: counts.keptSessions > 0,
      unsafeOffset: copier.unsafeOffset,
      filters,
    };
    this.#filtersVersion = filters && ownFilters.version;
    const catchUps = [...this.#catchUps];
    this.#nextCatchUp = undefined;
    this.#isWaiting = waits;
    const ignoredCount = copier.ignored.size;
    const timeoutMs = row === undefined ? SLOW_TIMEOUT_MS : READ_WAIT_MS + TIMEOUT_MS;
    const response = await Promise.race([interrupted, this.#request(question, timeoutMs)]);
    this.#isWaiting = false;
    const records = response?.body ?? NO_BYTES;
    const outdatedWills = await willChecks.outdatedAmong(records, this);
    if (this.#hasNewFilters) return void this.#outdatedCount++;
    const isCurrent = copier.row?.offset === row?.offset && copier.ignored.size === ignoredCount &&
      this.address === address && !this.#isStopped;
    const beginsTooLate = row === undefined && !question.hasSubscribers && tree.size > 0;
    if (response === undefined || !isCurrent || beginsTooLate) return;
    const answer: ReadAnswer = JSON.parse(response.fields!.answer);
    this.#filtersVersion = undefined;
    this.#outdatedCount = 0;
    this.#knownFilters = answer.knownFilters;
    this.masters = answer.masters ?? this.masters;
    if (store.refusal !== undefined) {
      // The messages wait there, and the other master is not absent for that.
      this.#onPresent();
      this.#endCatchUps(Infinity);
      return await atMost(clock, RETRY_MS, interrupted);
    }
    copier.apply(
      { name, address: address!, ownAddress: this.#ownAddress },
      answer,
      records,
      outdatedWills,
    );
    // The end moves back when the other master becomes unreadable.
    for (const catchUp of catchUps) {
      catchUp.endOffset = Math.min(catchUp.endOffset ?? Infinity, answer.endOffset);
    }
    if (answer.runMs !== row?.runMs) this.#isCompared = false;
    this.#onPresent();
    this.#compareOnce();
    // A master of 0.2.0, which knows no filters, has no pages either.
    if (copier.row?.hasMoreRetained && answer.knownFilters) this.fetchingRetained ??= this.#fetchRetained();
    this.#endCatchUps(answer.nextOffset);
  }

  async #fetchRetained(): Promise<void> {
    try {
      await fetchRetained(this.#context, async (page) => {
        const answer = await this.ask("retained", { page }, SLOW_TIMEOUT_MS);
        // A subscription would get a message twice if the log brought it after this page.
        await this.catchUp();
        if (this.#isStopped) throw new Error("this master is stopping");
        return answer;
      });
      if (!this.#isStopped) this.copier.amendRow({ hasMoreRetained: undefined });
    } catch (error) {
      const problem = new MqttError("server_unavailable", messageOf(error));
      if (!this.#isStopped) {
        this.#context.counts.refuse(`the retained messages of ${this.name} are incomplete`, problem);
      }
    }
    this.fetchingRetained = undefined;
  }

  #endCatchUps(offset: number): void {
    const isDone = ({ endOffset = Infinity }: CatchUp) => endOffset <= offset;
    const ended = this.#catchUps.filter(isDone);
    if (ended.length === 0) return;
    // A subscription follows, which must not get older messages after a restart.
    this.copier.saveIfMoved();
    this.#catchUps = this.#catchUps.filter((catchUp) => !isDone(catchUp));
    if (offset === Infinity) this.#nextCatchUp = undefined;
    for (const { done } of ended) done.resolve();
  }

  #onPresent(): void {
    if (this.absentSinceMs !== undefined) {
      logger.info("MQTT gets the messages of {name}", { name: this.name });
    }
    this.absentSinceMs = undefined;
    this.isDown = false;
    this.hasStopped = false;
    this.#isSupported = true;
  }

  #compareOnce(): void {
    if (this.#isCompared || !this.hasPort) return;
    this.#isCompared = true;
    void this.clients.refresh();
    this.#context.owners.onReached(this).then(() => {
      this.isNew = false;
    }, () => {
      this.#isCompared = false;
    });
  }

  #onFailure(error: unknown): void {
    if (!this.isDown && !this.#isStopped) {
      logger.warn("MQTT subscribers get no messages of {name} ({address}) until it answers: {problem}", {
        name: this.name,
        address: this.address ?? "no address",
        problem: messageOf(error),
      });
    }
    if (this.absentSinceMs === undefined && !this.#isStopped) this.#saveClients();
    this.isDown = true;
    this.hasStopped = error instanceof ConnectError &&
      (error.cause as { code?: string }).code === "ECONNREFUSED";
    this.#isCompared = false;
    this.absentSinceMs ??= this.#context.clock.monotonicMs();
    this.#endCatchUps(Infinity);
  }

  /** Saves the known client ids, for a restart of this master while the other is absent. */
  #saveClients(): void {
    const clientHashes = this.clients.toSaved();
    if (clientHashes !== undefined && clientHashes.length < maxRowBytes(this.#context)) {
      this.copier.amendRow({ clientHashes });
    }
  }

  /** Undefined if the master does not answer. The keys of clients that connect together share a question. */
  find(key: OwnedKey): Promise<Ownership | undefined> {
    return new Promise((resolve) => {
      this.#sought.push({ key, resolve });
      if (!this.#isSeeking) void this.#seek();
    });
  }

  async #seek(): Promise<void> {
    this.#isSeeking = true;
    while (this.#sought.length > 0) {
      const sought = this.#sought.splice(0, KEYS_PER_QUESTION);
      const ownerships = await this.askIfPresent("find", { keys: sought.map(({ key }) => key) });
      sought.forEach(({ resolve }, index) => resolve(ownerships?.[index]));
    }
    this.#isSeeking = false;
  }

  /** Undefined if it is down or fails to answer, after which it is down. */
  async askIfPresent<Ask extends keyof Questions>(
    ask: Ask,
    question: Questions[Ask]["question"],
  ): Promise<Questions[Ask]["answer"] | undefined> {
    if (this.isDown) return undefined;
    try {
      return await this.ask(ask, question);
    } catch (error) {
      this.#onFailure(error);
      this.#interrupt();
      return undefined;
    }
  }

  async ask<Ask extends keyof Questions>(
    ask: Ask,
    question: Questions[Ask]["question"],
    timeoutMs = TIMEOUT_MS,
  ): Promise<Questions[Ask]["answer"]> {
    const { body } = await this.#request({ ask, ...question }, timeoutMs);
    return JSON.parse(new TextDecoder().decode(body!));
  }

  async #request(question: object, timeoutMs: number): Promise<Pick<Command, "fields" | "body">> {
    const first = await this.#requestPiece(question, timeoutMs);
    const pieces = [first.body!];
    for (let last = first; last.fields?.restId !== undefined;) {
      last = await this.#requestPiece({ ask: "rest", restId: last.fields.restId }, timeoutMs);
      pieces.push(last.body!);
    }
    return pieces.length === 1 ? first : { fields: first.fields, body: Buffer.concat(pieces) };
  }

  async #requestPiece(question: object, timeoutMs: number): Promise<Command> {
    const { mqttMaster, settings } = this.#context;
    if (this.address === undefined) throw new Error("no name server lists it");
    const header: QuestionHeader = {
      cluster: settings().clusterName,
      from: settings().brokerName,
      to: this.name,
      isEnforcing: isEnforcing(this.#context),
      takesPieces: true,
    };
    const body = Buffer.from(JSON.stringify({ ...question, ...header }));
    const response = await mqttMaster.client.request(this.address, {
      code: RequestCode.ASK_MQTT_MASTER,
      body,
    }, timeoutMs);
    if (response.code === ResponseCode.SUCCESS) return response;
    this.#isSupported = response.code !== ResponseCode.REQUEST_CODE_NOT_SUPPORTED;
    throw new Error(response.remark ?? `code ${response.code}`);
  }
}
