// SPDX-License-Identifier: Apache-2.0
/** The part of `node:worker_threads` that the AMQP port uses. */
import { EventEmitter } from "node:events";
import { type Process, running } from "./process.ts";

const workers = new WeakMap<Process, Worker>();

function deliver(value: unknown, process: Process, port: EventEmitter): void {
  const copy = structuredClone(value);
  process.post(() => port.emit("message", copy));
}

export class Worker extends EventEmitter {
  /** What each worker runs. */
  static main: () => unknown;
  readonly parent = running();
  readonly parentPort = new EventEmitter();
  readonly #thread = this.parent.startThread();

  constructor() {
    super();
    workers.set(this.#thread, this);
    this.#thread.post(Worker.main);
  }

  postMessage(value: unknown): void {
    deliver(value, this.#thread, this.parentPort);
  }

  terminate(): void {
    this.#thread.kill();
  }
}

/** All workers share this module, so the running one is looked up at each call. */
export const parentPort = {
  on: (event: string, listener: () => void) => workers.get(running())!.parentPort.on(event, listener),
  postMessage(value: unknown): void {
    const worker = workers.get(running())!;
    deliver(value, worker.parent, worker);
  },
};
