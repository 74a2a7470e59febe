// SPDX-License-Identifier: Apache-2.0
/**
 * Runs the worker, carries bytes between it and the sockets, and answers its questions. If the worker fails,
 * its connections are closed and the next connection starts another; the broker goes on.
 */
import type { Socket } from "node:net";
import { Worker } from "node:worker_threads";
import { getLogger } from "@logtape/logtape";
import { atMost } from "../../base/loop/at_most.ts";
import { eachSliced } from "../../base/loop/slices.ts";
import { BufferUsage } from "../../base/memory/client_buffers.ts";
import type { Timer } from "../../base/loop/clock.ts";
import { garbage } from "../../base/memory/garbage.ts";
import { printable } from "../../base/text/printable.ts";
import { mustDeferInput, resumeInputLater } from "../../base/loop/bulk_input.ts";
import type { Accepted } from "../../base/tls/acceptor.ts";
import type { Operations } from "../../broker/operations.ts";
import type { JmsHolder } from "../../protocol/bodies/jms_holders.ts";
import type { Connected } from "../../remoting/connected.ts";
import type { HostAddress } from "../../remoting/connection.ts";
import type { Dispatch } from "../../remoting/dispatch.ts";
import { hostAddress } from "../../remoting/host_address.ts";
import {
  batching,
  movedBuffers,
  postable,
  type ToBroker,
  type ToWorker,
  WORKER_SETTINGS,
  type WorkerSettings,
} from "../channel.ts";
import { noCounts, type PortCounts } from "../counts.ts";
import { ClientQuotas, pace } from "./client_quotas.ts";
import { LocalConnection } from "./local_connection.ts";
import { Rights } from "./rights.ts";
import { topicInfo } from "./topic_info.ts";

const logger = getLogger(["rmq", "amqp"]);

/** A socket is not read while the worker has this many of its bytes to work on. */
const MAX_UNCONSUMED_BYTES = 256 << 10;
/** How often settings are passed on and the rights of open connections are checked again. */
const REVIEW_MS = 2000;
/** How long sends and acknowledgements in flight may delay a stop. */
const DRAIN_MS = 5000;
/** How long a closed connection waits for its peer to read the last bytes. */
const LINGER_MS = 5000;
/** Well below the timeout of tools, which do without the answer of a busy worker. */
const HOLDERS_MS = 1500;

interface Client {
  readonly socket: Socket;
  readonly rights: Rights;
  readonly remote: HostAddress;
  readonly isSecure: boolean;
  readonly connectedMs: number;
  /** What the client's open frame says about it. */
  named?: Pick<Connected, "clientId" | "library">;
  readonly quotas: ClientQuotas;
  readonly requests: BufferUsage;
  readonly responses: BufferUsage;
  unconsumedBytes: number;
}

interface Running {
  readonly worker: Worker;
  /** Events that wait until the worker listens. */
  early: ToWorker[][] | undefined;
  readonly post: (event: ToWorker) => void;
  readonly local: LocalConnection;
  readonly review: Timer;
  readonly stopped: PromiseWithResolvers<void>;
}

export class Relay {
  readonly #broker: Operations;
  readonly #dispatch: Dispatch;
  readonly #program: string;
  readonly #counts: PortCounts;
  readonly #clients = new Map<number, Client>();
  /** The questions about holders that the worker has not answered. */
  readonly #calls = new Map<number, (holders: JmsHolder[]) => void>();
  #lastCall = 0;
  #running: Running | undefined;
  #lastId = 0;
  #postedSettings: object | undefined;
  #wasLending = false;

  constructor(broker: Operations, dispatch: Dispatch, program: string, counts: PortCounts) {
    this.#broker = broker;
    this.#dispatch = dispatch.unguarded();
    this.#program = program;
    this.#counts = counts;
    broker.quotas.onChange(() => {
      this.#postedSettings = undefined;
      if (this.#running !== undefined) this.#postSettings(this.#running);
    });
  }

  serve(socket: Socket, { remote: { host, port }, isSecure, first }: Accepted): void {
    this.#running ??= this.#start();
    const { post } = this.#running;
    const id = ++this.#lastId;
    const remote = hostAddress(host, port);
    const rights = new Rights(this.#broker.access, remote, this.#onChecked);
    const connectedMs = this.#broker.clock.nowMs();
    const quotas = new ClientQuotas(this.#broker.quotas);
    const [requests, responses] = [new BufferUsage("requests", socket), new BufferUsage("responses", socket)];
    const client: Client = {
      socket,
      rights,
      quotas,
      remote,
      isSecure,
      connectedMs,
      requests,
      responses,
      unconsumedBytes: 0,
    };
    this.#counts.connections = this.#clients.set(id, client).size;
    const onData = (chunk: Uint8Array) => {
      garbage.onTraffic(chunk.length);
      post({ kind: "received", id, bytes: postable([chunk]) });
      client.unconsumedBytes += chunk.length;
      if (isFull(client)) {
        socket.pause();
        requests.set(client.unconsumedBytes);
      } else if (mustDeferInput(chunk)) {
        socket.pause();
        resumeLater(client);
      }
    };
    post({ kind: "opened", id, host });
    if (first.length > 0) onData(first);
    socket.on("data", onData).on("end", () => socket.destroy()).on("close", () => {
      this.#clients.delete(id);
      quotas.close();
      requests.set(0);
      responses.set(0);
      this.#counts.connections = this.#clients.size;
      post({ kind: "closed", id });
    });
  }

  *connected(): Generator<Connected> {
    for (const { socket, rights, remote, isSecure, connectedMs, named } of this.#clients.values()) {
      yield {
        protocol: "jms",
        clientId: named?.clientId,
        user: rights.user,
        remote,
        library: named?.library,
        isSecure,
        connectedMs,
        traffic: socket,
        disconnect: () => void socket.destroy(),
      };
    }
  }

  async holders(group: string, places: readonly string[]): Promise<JmsHolder[]> {
    if (this.#running === undefined) return [];
    const call = ++this.#lastCall;
    const { promise, resolve } = Promise.withResolvers<JmsHolder[]>();
    const timer = this.#broker.clock.after(HOLDERS_MS, () => resolve([]));
    this.#calls.set(call, resolve);
    this.#running.post({ kind: "findHolders", call, group, places });
    const holders = await promise;
    timer.cancel();
    this.#calls.delete(call);
    return holders;
  }

  async close(): Promise<void> {
    const running = this.#running;
    if (running === undefined) return;
    running.post({ kind: "stop" });
    await atMost(this.#broker.clock, DRAIN_MS, running.stopped.promise);
    this.#end(running);
  }

  #start(): Running {
    const worker = new Worker(new URL(this.#program), { workerData: { isAmqp: true } });
    const running: Running = {
      worker,
      early: [],
      post: batching<ToWorker>({
        postMessage: (events) => {
          if (running.early !== undefined) running.early.push(events);
          else if (this.#running === running) worker.postMessage(events, movedBuffers(events));
        },
      }),
      local: new LocalConnection(this.#dispatch, this.#broker.storeHost),
      review: this.#broker.clock.every(REVIEW_MS, () => this.#review(running)),
      stopped: Promise.withResolvers(),
    };
    const onFailure = (error: unknown) => {
      if (this.#running !== running) return;
      logger.error("the AMQP worker failed, and its connections are closed: {error}", { error });
      this.#counts.workerFailures++;
      this.#end(running);
    };
    worker.on("error", onFailure).on("exit", (code) => onFailure(`exit code ${code}`));
    worker.on("message", (events: ToBroker[]) => {
      for (const event of events) if (this.#running === running) this.#onEvent(running, event);
    });
    this.#postedSettings = undefined;
    this.#postSettings(running);
    return running;
  }

  #end(running: Running): void {
    if (this.#running !== running) return;
    this.#running = undefined;
    running.review.cancel();
    running.local.end();
    running.stopped.resolve();
    void running.worker.terminate();
    for (const { socket } of this.#clients.values()) socket.destroy();
    this.#counts.worker = noCounts();
  }

  #onEvent(running: Running, event: ToBroker): void {
    if (event.kind === "ask") return this.#answer(running, event);
    if (event.kind === "ready") {
      running.worker.postMessage(running.early!.flat());
      running.early = undefined;
      return;
    }
    if (event.kind === "taken") {
      running.local.unsentBytes -= event.byteCount;
      return;
    }
    if (event.kind === "log") return logger[event.level]("{text}", { text: printable(event.text) });
    if (event.kind === "counts") {
      this.#counts.worker = event.counts;
      return;
    }
    if (event.kind === "holders") return this.#calls.get(event.call)?.(event.holders);
    if (event.kind === "stopped") return running.stopped.resolve();
    const { id } = event;
    const client = this.#clients.get(id);
    if (client === undefined || client.socket.destroyed) return;
    const { socket } = client;
    if (event.kind === "write") {
      const byteCount = event.bytes.length;
      garbage.onTraffic(byteCount);
      socket.write(event.bytes, () => {
        // Anew, because this client reads.
        client.responses.set(0);
        client.responses.set(socket.writableLength);
        running.post({ kind: "written", id, byteCount });
      });
      client.responses.set(socket.writableLength);
    } else if (event.kind === "named") {
      client.named = event;
    } else if (event.kind === "consumed") {
      client.unconsumedBytes -= event.byteCount;
      if (isFull(client)) return;
      client.requests.set(0);
      if (socket.isPaused()) resumeLater(client);
    } else {
      socket.end();
      const linger = this.#broker.clock.after(LINGER_MS, () => socket.destroy());
      socket.once("close", () => linger.cancel());
    }
  }

  #answer({ post, local }: Running, { call, service, question }: ToBroker & { kind: "ask" }): void {
    const respond = (answer: unknown) => post({ kind: "answer", call, answer });
    if (service === "request") return local.ask(question, respond);
    if (service === "topic") return void topicInfo(this.#broker, question).then(respond);
    if (service === "pace") {
      return pace(this.#broker.quotas, this.#clients.get(question.id)?.quotas, question, respond);
    }
    if (service === "hold") {
      const client = this.#clients.get(question.id);
      const user = client?.rights.provenUser;
      return respond({ user, refusal: client?.quotas.change(user, question.holding, question.change) });
    }
    if (this.#broker.access.isSuspended) {
      this.#clients.get(question.id)?.socket.destroy();
      return respond("the connection is closed");
    }
    const rights = this.#clients.get(question.id)?.rights;
    respond(
      rights === undefined ? "the connection is closed" : rights.authorize(question.needs, question.login),
    );
  }

  #review(running: Running): void {
    this.#postSettings(running);
    if (!this.#broker.access.isEnabled) return;
    void eachSliced(this.#broker.clock, this.#clients, ([id, { socket, rights }]) => {
      // JMS clients fail over after a lost connection, but give up after a refusal.
      if (this.#broker.access.isSuspended) return void socket.destroy();
      const reason = rights.review();
      if (reason !== undefined) running.post({ kind: "revoked", id, reason });
    });
  }

  /** The worker learns of a waiver before it gets the result of the check. */
  readonly #onChecked = (): void => {
    if (this.#running !== undefined) this.#postSettings(this.#running);
  };

  #postSettings({ post }: Running): void {
    const all = this.#broker.settings();
    const mayLend = this.#broker.access.mayLend("amqp");
    if (all === this.#postedSettings && mayLend === this.#wasLending) return;
    this.#postedSettings = all;
    this.#wasLending = mayLend;
    const picked = Object.fromEntries(WORKER_SETTINGS.map((name) => [name, all[name]]));
    const { isActive, version } = this.#broker.quotas;
    const quotaVersion = isActive ? version : undefined;
    const settings = {
      ...picked,
      address: this.#broker.address(),
      clientTls: all.tls.client,
      mayLend,
      quotaVersion,
    };
    post({ kind: "settings", settings: settings as WorkerSettings });
  }
}

function isFull({ unconsumedBytes }: Client): boolean {
  return unconsumedBytes > MAX_UNCONSUMED_BYTES;
}

function resumeLater(client: Client): void {
  resumeInputLater(() => {
    if (!isFull(client)) client.socket.resume();
  });
}
