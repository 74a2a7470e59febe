// SPDX-License-Identifier: Apache-2.0
/**
 * One client's connection to one broker set: to the master, or to a slave while there is none. It follows a change
 * of master. Sends keep their order, and a request that has been written is never repeated.
 */
import { type Clock, sleep } from "../../base/loop/clock.ts";
import { messageOf } from "../../base/message_of.ts";
import { MASTER_WAIT_MS } from "../../protocol/client_timing.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { bodyLength } from "../../remoting/codec.ts";
import type { Command, OutgoingRequest, Response } from "../../remoting/command.ts";
import type { Connection } from "../../remoting/connection.ts";
import type { Directory } from "./directory.ts";

/** How long after the loss of a master requests wait for an election. Later they fail at once, and go elsewhere. */
const SETTLING_MS = 5000;
const RETRY_MS = 100;
/** Longer than clients wait. It ends requests that a broker has dropped. */
const TIMEOUT_MS = 30_000;
/** How long a former master has to answer the requests that it has been given. */
const RETIRING_MS = 5000;
/** Beyond this, a one-way request asks for a response, so that a slow broker slows its client down. */
const MAX_UNSENT_ONEWAY_BYTES = 65_536;

export interface RelayedRequest {
  readonly request: OutgoingRequest;
  /** Only a master takes a send. */
  readonly isSend?: boolean;
  /** A slave does not know which queues are locked, so it gets this only if it acts for its master. */
  readonly isLock?: boolean;
  readonly isOneway?: boolean;
  /** How long the broker may hold it. */
  readonly holdMs?: number;
  /** Reports that the broker has been given a request which it may hold. */
  onHeld?(): void;
}

/** The proxy's own error, as opposed to a broker's response. */
export class RelayError extends ResponseError {}

export function noBroker(): RelayError {
  return new RelayError(ResponseCode.SERVICE_NOT_AVAILABLE, "the proxy knows no broker");
}

export interface LinkOptions {
  readonly clock: Clock;
  readonly directory: Pick<Directory, "get" | "refresh">;
  dial(address: string): Promise<Connection>;
  /** Called before a broker gets its first request, and when it has become master. */
  greet(broker: Connection): void;
}

interface Call extends RelayedRequest {
  readonly arrivedMs: number;
  resolve(response: Response): void;
  reject(error: RelayError): void;
}

interface BrokerLink {
  readonly address: string;
  readonly connection: Connection;
  readonly connectedMs: number;
  wasMaster: boolean;
  /** Requests without a response, except long polls. */
  unansweredCount: number;
}

export class Link {
  readonly #name: string;
  readonly #options: LinkOptions;
  #member: BrokerLink | undefined;
  #waiting: Call[] = [];
  #isReaching = false;
  #isClosed = false;
  /** Since when no master has been reached. */
  #lostMs: number | undefined;
  /** The last connection that a broker has closed. */
  #dropped: { readonly address: string; readonly atMs: number } | undefined;

  constructor(brokerName: string, options: LinkOptions) {
    this.#name = brokerName;
    this.#options = options;
  }

  /** Infinity while there is no connection. */
  get connectedMs(): number {
    return this.#member?.connectedMs ?? Infinity;
  }

  get isConnected(): boolean {
    return this.#member !== undefined;
  }

  /** Resolves with the broker's response, whatever its code. Rejects with RelayError. */
  ask(relayed: RelayedRequest): Promise<Response> {
    return new Promise((resolve, reject) => {
      const call = { ...relayed, arrivedMs: this.#options.clock.monotonicMs(), resolve, reject };
      if (this.#waiting.length === 0 && this.#takes(call)) return this.#write(call);
      this.#waiting.push(call);
      void this.#reach();
    });
  }

  /**
   * Moves to a new master without waiting for a request. A broker that has dropped the client, as an operator does
   * with one that hangs, gets it back only once it has been heard again.
   * @param reconnects also replaces a lost connection
   * @param heardMs when the client's last request came
   */
  follow(reconnects: boolean, heardMs: number): void {
    const { master, slave } = this.#options.directory.get(this.#name) ?? {};
    const member = this.#member;
    const dropped = this.#dropped;
    const hasMoved = master !== undefined && (master !== member?.address || !member.wasMaster);
    const staysOut = dropped !== undefined && dropped.address === (master ?? slave) &&
      heardMs <= dropped.atMs;
    if (member === undefined ? reconnects && !staysOut : hasMoved) void this.#reach();
  }

  /** What has been written is still sent. */
  close(): void {
    this.#isClosed = true;
    this.#member?.connection.close();
  }

  #takes({ isSend, isLock }: Call): boolean {
    if (this.#member === undefined) return false;
    const { master, enableActingMaster } = this.#options.directory.get(this.#name) ?? {};
    const needsMaster = isSend || (isLock && !enableActingMaster);
    // A restarted name server may list the slaves before their master.
    return master === undefined ? !needsMaster || this.#member.wasMaster : master === this.#member.address;
  }

  #write(call: Call): void {
    const member = this.#member!;
    const { connection } = member;
    const { request, holdMs = 0 } = call;
    const fail = (error: unknown) => {
      // Clients take SERVICE_NOT_AVAILABLE to mean that a message is not stored.
      const code = call.isSend ? ResponseCode.SYSTEM_ERROR : ResponseCode.SERVICE_NOT_AVAILABLE;
      call.reject(new RelayError(code, `the proxy has no response from ${this.#name}: ${messageOf(error)}`));
    };
    if (call.isOneway && connection.unsentBytes + bodyLength(request.body) <= MAX_UNSENT_ONEWAY_BYTES) {
      try {
        connection.notify(request);
        return call.resolve({ code: ResponseCode.SUCCESS });
      } catch (error) {
        return fail(error);
      }
    }
    const answered = connection.request(request, holdMs + TIMEOUT_MS)
      .then((answer) => call.resolve(responseOf(answer)), fail);
    if (holdMs > 0) return call.onHeld?.();
    member.unansweredCount++;
    void answered.then(() => {
      if (--member.unansweredCount === 0 && member !== this.#member) connection.close();
    });
  }

  /** Tries to connect until no request waits. Never rejects. */
  async #reach(): Promise<void> {
    if (this.#isReaching) return;
    this.#isReaching = true;
    const { clock, directory } = this.#options;
    for (;;) {
      const problem = await this.#connect().then(() => "it has no master", messageOf);
      if (this.#member?.wasMaster && directory.get(this.#name)?.master === this.#member.address) {
        this.#lostMs = undefined;
      } else this.#lostMs ??= clock.monotonicMs();
      this.#serveWaiting(problem);
      if (this.#waiting.length === 0) break;
      void directory.refresh();
      await sleep(clock, RETRY_MS);
    }
    this.#isReaching = false;
  }

  #serveWaiting(problem: string): void {
    const nowMs = this.#options.clock.monotonicMs();
    const mayElect = this.#options.directory.get(this.#name)?.slave !== undefined;
    const isPatient = mayElect && !this.#isClosed && nowMs - (this.#lostMs ?? nowMs) < SETTLING_MS;
    for (const call of this.#waiting.splice(0)) {
      const isInTime = nowMs - call.arrivedMs < MASTER_WAIT_MS;
      if (this.#takes(call)) this.#write(call);
      else if (isPatient && isInTime) this.#waiting.push(call);
      else {
        const remark = `the proxy can't reach ${this.#name}: ${problem}`;
        call.reject(new RelayError(ResponseCode.SERVICE_NOT_AVAILABLE, remark));
      }
    }
  }

  async #connect(): Promise<void> {
    const { clock, directory, dial, greet } = this.#options;
    if (this.#isClosed) throw new Error("the client has left");
    const { master, slave } = directory.get(this.#name) ?? {};
    const address = master ?? this.#member?.address ?? slave;
    if (address === undefined) throw new Error("the name servers don't list it");
    if (address === this.#member?.address) {
      if (master === undefined || this.#member.wasMaster) return;
      this.#member.wasMaster = true;
      return greet(this.#member.connection);
    }
    const connection = await dial(address);
    if (this.#isClosed) return connection.close();
    const former = this.#member;
    const wasMaster = master !== undefined;
    const member = { address, connection, connectedMs: clock.monotonicMs(), wasMaster, unansweredCount: 0 };
    this.#member = member;
    connection.onClose(() => {
      if (this.#member !== member) return;
      this.#member = undefined;
      this.#dropped = { address, atMs: clock.monotonicMs() };
    });
    greet(connection);
    if (former !== undefined) this.#retire(former);
  }

  #retire({ connection, unansweredCount }: BrokerLink): void {
    if (unansweredCount === 0) return connection.close();
    const timer = this.#options.clock.after(RETIRING_MS, () => connection.close());
    connection.onClose(() => timer.cancel());
  }
}

export function responseOf({ code, remark, fields, body }: Command): Response {
  return { code, remark: remark ?? undefined, fields: fields ?? undefined, body: body ?? undefined };
}
