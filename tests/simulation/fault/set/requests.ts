// SPDX-License-Identifier: Apache-2.0
/** Requests between simulated processes. They can be late or lost, also after they have taken effect. */
import type { PeerClient } from "../../../../src/broker/replication/controlled/log_follower.ts";
import type { HeartbeatClient } from "../../../../src/broker/replication/controlled/heartbeats.ts";
import type { Command, OutgoingRequest } from "../../../../src/remoting/command.ts";
import type { Dispatch } from "../../../../src/remoting/dispatch.ts";
import { RemotingIoError } from "../../../../src/remoting/errors.ts";
import type { ManualClock } from "../../../harness/manual_clock.ts";
import { bodyBytes, MemoryConnection } from "../../../harness/memory_connection.ts";
import type { Process } from "./process.ts";

export interface Links {
  /** Whether packets from one host reach another. */
  passes(from: string, to: string): boolean;
  /** Infinity loses the request or its answer. */
  delayMs(code: number): number;
  /** Lets a test change a request on its way. */
  edit(request: OutgoingRequest): OutgoingRequest;
  /** Lets a test change the body of an answer from `host`. */
  editAnswer(host: string, body: Uint8Array): Uint8Array;
}

interface Server {
  readonly process: Process;
  readonly dispatch: Dispatch;
}

interface Stream {
  readonly client: Process;
  readonly server: Process;
  readonly near: MemoryConnection;
  readonly far: MemoryConnection;
}

export class Requests {
  readonly #time: ManualClock;
  readonly #links: Links;
  readonly #servers = new Map<string, Server>();
  readonly #streams = new Set<Stream>();

  constructor(time: ManualClock, links: Links) {
    this.#time = time;
    this.#links = links;
  }

  /** @returns a function that stops listening */
  listen(address: string, process: Process, dispatch: Dispatch): () => void {
    this.#servers.set(address, { process, dispatch });
    return () => void this.#servers.delete(address);
  }

  /** With `isSilent` the machine is gone, and no peer sees a connection end. */
  onDeath(process: Process, isSilent: boolean): void {
    for (const stream of this.#streams) {
      const { client, server, near, far } = stream;
      // A restarted server answers the next heartbeat with a reset.
      if (server === process) client.run(() => near.close());
      if (client !== process) continue;
      this.#streams.delete(stream);
      if (!isSilent) this.#deliver(client, server, 0, () => far.close());
    }
  }

  clientOf(process: Process): PeerClient & HeartbeatClient {
    const failures = new Set<(reason: string) => void>();
    let isClosed = false;
    return {
      request: (address, request, timeoutMs) =>
        new Promise((resolve, reject) => {
          const fail = (reason: string) => (end(), reject(new RemotingIoError(reason)));
          const end = () => (timer.cancel(), failures.delete(fail));
          const timer = process.after(timeoutMs, () => fail("no answer"));
          failures.add(fail);
          if (isClosed) fail("the client is closed");
          else {this.#ask(
              process,
              address,
              request,
              (answer) => answer ? (end(), resolve(answer)) : fail("refused"),
            );}
        }),
      connection: async (address) => {
        const server = this.#servers.get(address);
        const isOpen = server !== undefined && !server.process.isDead && !isClosed &&
          this.#links.passes(process.host, server.process.host) &&
          this.#links.passes(server.process.host, process.host);
        if (!isOpen) throw new RemotingIoError("no connection");
        return this.#connect(process, server);
      },
      close() {
        isClosed = true;
        for (const fail of failures) process.run(() => fail("the client was closed"));
      },
    };
  }

  #ask(from: Process, address: string, request: OutgoingRequest, done: (answer?: Command) => void): void {
    if (from.isDead) return;
    const [host] = address.split(":");
    const delayMs = this.#links.delayMs(request.code);
    if (delayMs === Infinity || !this.#links.passes(from.host, host)) return;
    this.#time.after(delayMs, () => {
      const server = this.#servers.get(address);
      if (server === undefined || server.process.isDead) return from.run(done);
      server.process.run(async () => {
        const onRequest = () => this.#links.passes(host, from.host) ? { code: 0 } : undefined;
        const response = await new MemoryConnection({ onRequest }).ask(
          server.dispatch,
          this.#links.edit(request),
        );
        const body = bodyBytes(response);
        const answer = {
          fields: null,
          remark: null,
          ...response,
          body: body.length > 0 ? this.#links.editAnswer(host, body) : null,
        } as Command;
        if (server.process.isDead) return;
        this.#deliver(server.process, from, this.#links.delayMs(request.code), () => done(answer));
      });
    });
  }

  #connect(client: Process, { process: server, dispatch }: Server): MemoryConnection {
    const stream = { client, server, near: new MemoryConnection(), far: new MemoryConnection() };
    const { near, far } = stream;
    near.notify = (request) => {
      if (!client.isDead) this.#deliver(client, server, 0, () => void far.tell(dispatch, request));
    };
    near.request = (request) =>
      new Promise((resolve) => {
        near.notify(request);
        const isOpen = this.#links.passes(client.host, server.host);
        if (isOpen) server.run(() => this.#deliver(server, client, 0, () => resolve({ code: 0 } as Command)));
      });
    far.request = (_, timeoutMs) =>
      new Promise((resolve, reject) => {
        server.after(timeoutMs, () => reject(new RemotingIoError("no answer")));
        this.#deliver(server, client, 0, () =>
          this.#deliver(client, server, 0, () =>
            resolve({ code: 3 } as Command)));
      });
    near.onClose(() => {
      if (this.#streams.delete(stream)) this.#deliver(client, server, 0, () => far.close());
    });
    far.onClose(() => client.run(() => near.close()));
    this.#streams.add(stream);
    return near;
  }

  #deliver(from: Process, to: Process, delayMs: number, event: () => void): void {
    if (delayMs < Infinity && this.#links.passes(from.host, to.host)) {
      this.#time.after(delayMs, () => to.run(event));
    }
  }
}
