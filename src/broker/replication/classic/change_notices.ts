// SPDX-License-Identifier: Apache-2.0
/**
 * A classic slave copies its master's tables periodically. To copy a change at once, it also keeps one request
 * waiting at the master, which answers it at the next change and holds the change's response back until the slave
 * asks again. Unlike in a controlled set, a slave that is slow or away never fails a change: the response
 * names it, for the tools to warn of.
 */
import { getLogger } from "@logtape/logtape";
import { atMost } from "../../../base/loop/at_most.ts";
import type { Clock, Timer } from "../../../base/loop/clock.ts";
import type { MasterApi } from "../../../requests/master_api.ts";
import { copyingSlave, tableChanges, UNCONFIRMED_SLAVES_FIELD } from "../../../protocol/headers/member.ts";
import { IS_RESET_FIELD } from "../../../protocol/headers/offset.ts";
import { RequestCode } from "../../../protocol/request_code.ts";
import { codesWith, isPreview } from "../../../protocol/request_traits.ts";
import { ResponseCode } from "../../../protocol/response_code.ts";
import type { Response } from "../../../remoting/command.ts";
import type { Connection } from "../../../remoting/connection.ts";
import type { Dispatch } from "../../../remoting/dispatch.ts";
import { type Handler, LATER, type Request } from "../../../remoting/request.ts";
import { HeldRequests } from "../tables/held_requests.ts";

const logger = getLogger(["rmq", "broker"]);

/** Well below the timeout of the slave's request. */
const HOLD_MS = 5000;
const RETRY_MS = 2000;
/** Any caller can claim to be a slave. */
const MAX_SLAVES = 64;
const MAX_ADDRESS_LENGTH = 300;

interface Listener {
  /** Undefined for a slave that does not state it. */
  address: string | undefined;
  copiedCount: number;
  /** The slave could not save everything up to `copiedCount`. */
  hasFailed: boolean;
  /** The slave missed a deadline, and is not waited for until it asks again. */
  isLate: boolean;
  /** Settles at its next request, or when it is gone. */
  next: PromiseWithResolvers<void>;
}

export interface NoticeOptions {
  clock: Clock;
  /** How long a response waits for slaves. */
  waitMs: number;
  /** The addresses of the slaves that the master has saved, also of one that is offline. */
  knownSlaves: () => readonly string[];
  onSlaveConnected: () => void;
}

/** The master's side. */
export class ChangeNotices {
  readonly #options: NoticeOptions;
  readonly #clock: Clock;
  readonly #held: HeldRequests<Connection>;
  readonly #listeners = new Map<Connection, Listener>();
  /** The last address of every slave since the start, by id. The saved list drops one while another is online. */
  readonly #addresses = new Map<number, string>();
  #changeCount = 0;
  /** The slaves that the last change missed. */
  #unconfirmed = "";

  constructor(options: NoticeOptions) {
    this.#options = options;
    this.#clock = options.clock;
    this.#held = new HeldRequests(options.clock, HOLD_MS);
  }

  serve(dispatch: Dispatch): void {
    dispatch.wrap([RequestCode.EXCHANGE_BROKER_HA_INFO], (handler) => (request) => {
      const { tableChangeCount } = tableChanges.decode(request.fields);
      return tableChangeCount === undefined ? handler(request) : this.#hold(request, tableChangeCount);
    });
    dispatch.wrap(
      codesWith("changes", "tables", "offsets", "queues"),
      (handler) => (request) => this.#change(handler, request),
    );
    dispatch.wrap(
      [RequestCode.UPDATE_CONSUMER_OFFSET],
      (handler) => (request) =>
        request.fields?.[IS_RESET_FIELD] === undefined ? handler(request) : this.#change(handler, request),
    );
  }

  /** Resolves once the slaves have the current tables, or the wait for them is over. */
  async confirmTables(): Promise<void> {
    if (this.#listeners.size > 0) await this.#whenCopied({ code: ResponseCode.SUCCESS });
  }

  /** Ends the warnings for a slave that is gone for good. */
  forget(address: string): void {
    for (const [id, known] of this.#addresses) if (known === address) this.#addresses.delete(id);
  }

  #change(handler: Handler, request: Request): ReturnType<Handler> {
    const outcome = handler(request);
    if (isPreview(request.command.code, request.fields?.dryRun)) return outcome;
    const hasSlaves = this.#listeners.size > 0 || this.#slaves().size > 0;
    return outcome === LATER || !hasSlaves ? outcome : this.#whenCopied(outcome);
  }

  #slaves(): Set<string> {
    return new Set([...this.#options.knownSlaves(), ...this.#addresses.values()]);
  }

  async #whenCopied(outcome: Response | Promise<Response>): Promise<Response> {
    const response = await outcome;
    if (response.code !== ResponseCode.SUCCESS) return response;
    const count = ++this.#changeCount;
    const listeners = [...this.#listeners.values()];
    this.#held.answerAll();
    const isAwaited = (listener: Listener) => listener.copiedCount < count && !listener.isLate;
    const copies = listeners.map(async (listener) => {
      while (isAwaited(listener)) await listener.next.promise;
    });
    await atMost(this.#clock, this.#options.waitMs, Promise.all(copies));
    for (const listener of listeners.filter(isAwaited)) giveUp(listener);
    const unconfirmed = this.#unconfirmedOf([...listeners, ...this.#listeners.values()], count);
    if (unconfirmed === "") return response;
    return { ...response, fields: { ...response.fields, [UNCONFIRMED_SLAVES_FIELD]: unconfirmed } };
  }

  /** Also logs them, because JMS clients and Apache's tools show no warning. */
  #unconfirmedOf(listeners: readonly Listener[], count: number): string {
    const slaves = this.#slaves();
    for (const { address = "", copiedCount, hasFailed } of listeners) {
      if (copiedCount >= count && !hasFailed) slaves.delete(address);
    }
    const unconfirmed = [...slaves].sort().join(";");
    if (unconfirmed !== "" && unconfirmed !== this.#unconfirmed) {
      logger.warn(
        "changes of topics, groups, users, offsets and durable subscriptions are not confirmed by the slave " +
          "{unconfirmed}. If it is promoted before it has copied from this master, they are lost",
        { unconfirmed },
      );
    }
    this.#unconfirmed = unconfirmed;
    return unconfirmed;
  }

  #hold(request: Request, copiedCount: number): Response | typeof LATER {
    const { slaveId, slaveAddress, hasFailed = false } = copyingSlave.decode(request.fields);
    const known = this.#listeners.get(request.connection);
    const listener = known ?? this.#add(request.connection);
    if (known === undefined) this.#identify(listener, slaveId, slaveAddress);
    listener.hasFailed = hasFailed;
    this.#held.answer(request.connection);
    // A count that came over another connection may be that of this master's previous run.
    listener.copiedCount = known === undefined ? -1 : copiedCount;
    listener.isLate = false;
    listener.next.resolve();
    listener.next = Promise.withResolvers();
    const notice = () => ({
      code: ResponseCode.SUCCESS,
      fields: tableChanges.encode({ tableChangeCount: this.#changeCount }),
    });
    if (listener.copiedCount !== this.#changeCount) return notice();
    return this.#held.hold(request.connection, request, notice);
  }

  #identify(listener: Listener, id: number | undefined, address: string | undefined): void {
    if (id === undefined || address === undefined || address.length > MAX_ADDRESS_LENGTH) return;
    listener.address = address;
    if (this.#addresses.has(id) || this.#addresses.size < MAX_SLAVES) this.#addresses.set(id, address);
    this.#options.onSlaveConnected();
  }

  #add(connection: Connection): Listener {
    const listener: Listener = {
      address: undefined,
      copiedCount: -1,
      hasFailed: false,
      isLate: false,
      next: Promise.withResolvers(),
    };
    this.#listeners.set(connection, listener);
    connection.onClose(() => {
      this.#listeners.delete(connection);
      this.#held.answer(connection);
      giveUp(listener);
    });
    return listener;
  }
}

function giveUp(listener: Listener): void {
  listener.isLate = true;
  listener.next.resolve();
}

export interface ListeningOptions {
  clock: Clock;
  /** Undefined while the slave may not copy. */
  master: () => MasterApi | undefined;
  brokerId: number;
  ownAddress: () => string;
  /** Runs a round of copies that begins after the call. @returns whether it has brought all that can be changed */
  copy: () => Promise<boolean>;
}

/** The slave's side. */
export class ChangeListener {
  readonly #options: ListeningOptions;
  #retrying: Timer | undefined;
  #isListening = false;
  /** A master that announces no changes is asked again only when the slave reconnects. */
  #isUnsupported = false;

  constructor(options: ListeningOptions) {
    this.#options = options;
  }

  start(): void {
    this.#retrying = this.#options.clock.every(RETRY_MS, () => {
      if (!this.#isUnsupported) void this.listen();
    });
  }

  /** The request in flight ends with the broker's client. */
  stop(): void {
    this.#retrying?.cancel();
    this.#retrying = undefined;
  }

  /** Listens for as long as the slave may copy. Never rejects. */
  async listen(): Promise<void> {
    if (this.#isListening) return;
    this.#isListening = true;
    this.#isUnsupported = false;
    try {
      const { brokerId: slaveId, ownAddress } = this.#options;
      let copiedCount = -1;
      let hasFailed = false;
      while (this.#retrying !== undefined) {
        const master = this.#options.master();
        if (master === undefined) return;
        const count = await master.nextTableChange(copiedCount, {
          slaveId,
          slaveAddress: ownAddress(),
          hasFailed,
        });
        this.#isUnsupported = count === undefined;
        if (count === undefined || this.#retrying === undefined) return;
        if (count !== copiedCount) hasFailed = !await this.#options.copy();
        copiedCount = count;
      }
    } catch {
      // The periodic copy reports what is wrong with the master.
    } finally {
      this.#isListening = false;
    }
  }
}
