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
import type { PeerRow } from "../sessions/changes.ts";
import { NO_BYTES } from "../wire/framer.ts";
import { Copier, type CopierContext } from "./copier.ts";
import {
  type Envelope,
  type Holding,
  type Key,
  type Questions,
  READ_WAIT_MS,
  type ReadAnswer,
  type ReadQuestion,
} from "./questions.ts";

const logger = getLogger(["rmq", "mqtt"]);

const TIMEOUT_MS = 5000;
/** The other master first writes all its retained messages. */
const FIRST_TIMEOUT_MS = 60_000;
const RETRY_MS = 500;
/** For Apache's brokers and older versions. */
const UNSUPPORTED_RETRY_MS = 30_000;
const KEYS_PER_QUESTION = 1000;

export interface PeerContext extends CopierContext {
  /** See `ReadQuestion.sinceMs`. */
  readonly subscribedSinceMs: number;
  readonly homes: { onReached(peer: Peer): Promise<void> };
}

interface CatchUp {
  readonly done: PromiseWithResolvers<void>;
  /** Unknown until a later read is answered. */
  endOffset?: number;
}

export class Peer {
  readonly copier: Copier;
  /** By the monotonic clock; undefined while it answers. */
  absentSinceMs: number | undefined;
  /** Whether the last attempt has failed. */
  isDown = false;
  /** Undefined until a name server lists it. */
  address: string | undefined;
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
  #sought: { key: Key; resolve(holding: Holding | undefined): void }[] = [];
  #isSeeking = false;

  constructor(context: PeerContext, readonly name: string, row?: PeerRow) {
    this.#context = context;
    this.#ownAddress = formatAddress({
      host: context.settings().advertisedHost,
      port: context.storeHost.port,
    });
    // A store that runs elsewhere may be a restored backup, which must not act in the cluster of its original.
    this.address = row?.ownAddress === this.#ownAddress ? row.address : undefined;
    this.copier = new Copier(context, row);
    this.absentSinceMs = context.clock.monotonicMs();
  }

  /** Whether it may have sessions and shares. */
  get hasPort(): boolean {
    return this.#isSupported && this.copier.row?.hasPort === true;
  }

  /** Also while its first answer is on the way. */
  get mayHavePort(): boolean {
    return this.hasPort || (this.copier.row === undefined && !this.isDown);
  }

  async follow(): Promise<void> {
    while (!this.#isStopped) {
      const { promise: interrupted, resolve } = Promise.withResolvers<undefined>();
      this.#interrupt = () => resolve(undefined);
      try {
        await this.#read(interrupted);
      } catch (error) {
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

  /** It is listed for the first time, or another member of its set is master now. */
  moveTo(address: string): void {
    this.address = address;
    this.isDown = false;
    this.#interrupt();
  }

  /** It has asked a question, so it understands ours by now. */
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
    if (ignored.size < size) this.#interrupt();
  }

  /** Resolves once all that it has acknowledged so far is copied, or it fails to answer. */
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
    const { row } = copier;
    const waits = this.#catchUps.length === 0 && this.absentSinceMs === undefined;
    const question: Omit<ReadQuestion, keyof Envelope> = {
      ask: "read",
      position: row && { runMs: row.runMs, offset: row.offset, mark: row.mark },
      sinceMs: this.#context.subscribedSinceMs,
      ignored: [...copier.ignored],
      unreadable: row?.unreadable ?? [],
      waits,
    };
    const catchUps = [...this.#catchUps];
    this.#nextCatchUp = undefined;
    this.#isWaiting = waits;
    const ignoredCount = copier.ignored.size;
    const timeoutMs = row === undefined ? FIRST_TIMEOUT_MS : READ_WAIT_MS + TIMEOUT_MS;
    const response = await Promise.race([interrupted, this.#request(question, timeoutMs)]);
    this.#isWaiting = false;
    const isCurrent = copier.row === row && copier.ignored.size === ignoredCount && !this.#isStopped;
    if (response === undefined || !isCurrent) return;
    const answer: ReadAnswer = JSON.parse(response.fields!.answer);
    const { store, clock } = this.#context;
    if (store.refusal !== undefined) {
      // The messages wait there, and the other master is not absent for that.
      this.#onPresent();
      this.#endCatchUps(Infinity);
      return await atMost(clock, RETRY_MS, interrupted);
    }
    copier.apply(
      { name, address: address!, ownAddress: this.#ownAddress },
      answer,
      response.body ?? NO_BYTES,
    );
    // The end moves back when the other master becomes unreadable.
    for (const catchUp of catchUps) {
      catchUp.endOffset = Math.min(catchUp.endOffset ?? Infinity, answer.endOffset);
    }
    if (answer.runMs !== row?.runMs) this.#isCompared = false;
    this.#onPresent();
    this.#compareOnce();
    this.#endCatchUps(answer.nextOffset);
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
    this.#isSupported = true;
  }

  #compareOnce(): void {
    if (this.#isCompared || !this.hasPort) return;
    this.#isCompared = true;
    this.#context.homes.onReached(this).catch(() => {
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
    this.isDown = true;
    this.#isCompared = false;
    this.absentSinceMs ??= this.#context.clock.monotonicMs();
    this.#endCatchUps(Infinity);
  }

  /** Undefined if it does not answer. The keys of clients that connect together share a question. */
  find(key: Key): Promise<Holding | undefined> {
    return new Promise((resolve) => {
      this.#sought.push({ key, resolve });
      if (!this.#isSeeking) void this.#seek();
    });
  }

  async #seek(): Promise<void> {
    this.#isSeeking = true;
    while (this.#sought.length > 0) {
      const sought = this.#sought.splice(0, KEYS_PER_QUESTION);
      const holdings = this.isDown
        ? []
        : await this.ask("find", { keys: sought.map(({ key }) => key) }).catch((error) => {
          this.#onFailure(error);
          this.#interrupt();
          return [];
        });
      sought.forEach(({ resolve }, index) => resolve(holdings[index]));
    }
    this.#isSeeking = false;
  }

  async ask<Ask extends keyof Questions>(
    ask: Ask,
    question: Questions[Ask]["question"],
  ): Promise<Questions[Ask]["answer"]> {
    const { body } = await this.#request({ ask, ...question }, TIMEOUT_MS);
    return JSON.parse(new TextDecoder().decode(body!));
  }

  async #request(question: object, timeoutMs: number): Promise<Command> {
    const { askBroker, settings } = this.#context;
    if (this.address === undefined) throw new Error("no name server lists it");
    const envelope: Envelope = {
      cluster: settings().clusterName,
      from: settings().brokerName,
      to: this.name,
    };
    const body = Buffer.from(JSON.stringify({ ...question, ...envelope }));
    const response = await askBroker(this.address, { code: RequestCode.ASK_MQTT_MASTER, body }, timeoutMs);
    if (response.code === ResponseCode.SUCCESS) return response;
    this.#isSupported = response.code !== ResponseCode.REQUEST_CODE_NOT_SUPPORTED;
    throw new Error(response.remark ?? `code ${response.code}`);
  }
}
