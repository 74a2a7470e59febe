// SPDX-License-Identifier: Apache-2.0
/** The slave's end of the stream in a controlled set: it compares epochs first, and learns what is confirmed. */
import { Buffer } from "node:buffer";
import type { Clock } from "../../../../base/loop/clock.ts";
import { compareWithMaster } from "../comparison.ts";
import type { BytePipe, PipeListener } from "../pipe.ts";
import type { Attempt, SlaveStream, StreamOpening } from "../slave_stream.ts";
import type { ReplicaLog } from "../types.ts";
import { type ComparedLog, findDivergence } from "./divergence.ts";
import { type Epoch, epochAt, type EpochHistory, type EpochStore, isOrdered } from "./epochs.ts";
import { decodeHistory, encodeHello, encodeReport, type Hello, SET_HEAD } from "./wire.ts";

const HANDSHAKE_TIMEOUT_MS = 5000;

export interface SetSlaveOptions {
  store: ReplicaLog & ComparedLog & { confirm(offset: number): void };
  clock: Clock;
  epochs: EpochStore;
  hello: Hello;
  /** The epoch of the master to follow, according to the controller. */
  masterEpoch: () => number;
  /** Asks the master for its replication address. Rejects unless it serves as master. */
  haAddress: () => Promise<string>;
  /** The master does not have the log from `offset` on. Nothing is copied until that part is gone. */
  onDiverged: (cut: { offset: number; epoch: number }) => void;
  /** Called once for each connection. */
  onCaughtUp: () => void;
}

export class SetSlaveStream implements SlaveStream {
  readonly head = SET_HEAD;
  readonly encodeReport = encodeReport;
  readonly #options: SetSlaveOptions;
  #master: EpochHistory | undefined;
  #confirmedOffset = 0;
  #hasCaughtUp = false;
  /** A cut that the epochs don't explain must be found twice: the master may have restarted meanwhile. */
  #surprise: number | undefined;

  constructor(options: SetSlaveOptions) {
    this.#options = options;
  }

  /** Whether the log has all that the master had when the last connection began. */
  get hasCaughtUp(): boolean {
    return this.#hasCaughtUp;
  }

  async open(attempt: Attempt): Promise<StreamOpening> {
    const { clock, hello, haAddress } = this.#options;
    this.#hasCaughtUp = false;
    const pipe = new GreetedPipe(await attempt.connect(await haAddress()));
    try {
      const master = await pipe.greet(hello, clock);
      const opening = await this.#compare(attempt, master);
      attempt.check();
      if (!opening.fits) {
        pipe.close();
        return opening;
      }
      this.#adopt(master.epochs.filter(({ startOffset }) => startOffset <= opening.startOffset));
      this.#master = master;
      return { ...opening, pipe };
    } catch (error) {
      pipe.close();
      throw error;
    }
  }

  /** An epoch is saved before its first byte, so no byte is ever taken for one of an earlier epoch. */
  onHead(head: Buffer, endOffset: number): void {
    this.#confirmedOffset = Math.min(SET_HEAD.confirmedOf(head), endOffset);
    const { entries } = this.#options.epochs;
    const epoch = SET_HEAD.epochOf(head);
    if (epoch <= (entries.at(-1)?.epoch ?? -1)) return;
    const earlier = [...entries, ...this.#master!.epochs.slice(entries.length)];
    const known = [
      ...earlier.filter((entry) => entry.epoch < epoch),
      { epoch, startOffset: SET_HEAD.epochStartOf(head) },
    ];
    if (!isOrdered(known)) throw new Error(`the master's epoch ${epoch} starts before its previous one`);
    this.#adopt(known);
  }

  onWritten(): void {
    const { store, onCaughtUp } = this.#options;
    store.confirm(this.#confirmedOffset);
    if (this.#hasCaughtUp || store.writtenOffset < this.#master!.endOffset) return;
    this.#hasCaughtUp = true;
    onCaughtUp();
  }

  async #compare(attempt: Attempt, master: EpochHistory): Promise<StreamOpening> {
    const { store, epochs, masterEpoch, onDiverged } = this.#options;
    const { probe } = attempt;
    const lastEpoch = master.epochs.at(-1)?.epoch ?? -1;
    // Otherwise a late word about an epoch in between could make this member cut acknowledged messages.
    if (lastEpoch > masterEpoch()) {
      throw new Error(`it is in epoch ${lastEpoch}, which is not known here yet`);
    }
    attempt.check();
    const { minPhysicalOffset, writtenOffset: ownEnd } = store;
    if (ownEnd === minPhysicalOffset) {
      return await compareWithMaster({ store, probe, startAtLastFile: false, wasRefused: false });
    }
    const { minOffset } = await probe.range();
    const record = (offset: number) => probe.record(offset).finally(() => attempt.check());
    attempt.check();
    const found = await findDivergence(store, epochs.entries, { ...master, minOffset, record });
    attempt.check();
    if ("problem" in found) return { fits: false, ...found };
    const { offset, isSurprise } = found;
    const isCertain = !isSurprise || offset === this.#surprise;
    this.#surprise = isSurprise ? offset : undefined;
    if (offset === ownEnd) return { fits: true, startOffset: ownEnd, masterEnd: master.endOffset };
    if (isCertain) onDiverged({ offset, epoch: epochAt(epochs.entries, offset)?.epoch ?? 0 });
    throw new Error(`the logs differ from offset ${offset} on`);
  }

  #adopt(entries: readonly Epoch[]): void {
    this.#options.epochs.replace(entries);
  }
}

/** A pipe that is read for the master's history first, and handed to its final listener afterwards. */
class GreetedPipe implements BytePipe {
  readonly remote: string;
  readonly localPort: number | undefined;
  readonly #pipe: BytePipe;
  #listener: PipeListener | undefined;
  #closeReason: string | undefined;

  constructor(pipe: BytePipe) {
    this.#pipe = pipe;
    this.remote = pipe.remote;
    this.localPort = pipe.localPort;
    pipe.listen({
      onData: (bytes) => this.#listener?.onData(bytes),
      onClose: (reason) => {
        this.#closeReason = reason;
        this.#listener?.onClose(reason);
      },
    });
  }

  /** A master sends nothing more until it has the first report. */
  async greet(hello: Hello, clock: Clock): Promise<EpochHistory> {
    const { promise, resolve, reject } = Promise.withResolvers<EpochHistory>();
    const timer = clock.after(HANDSHAKE_TIMEOUT_MS, () => reject(new Error("it did not send its epochs")));
    let received = Buffer.alloc(0);
    this.listen({
      onData(bytes) {
        received = Buffer.concat([received, bytes]);
        try {
          const history = decodeHistory(received);
          if (history !== undefined) resolve(history);
        } catch (error) {
          reject(error);
        }
      },
      onClose: (reason) => reject(new Error(`the connection ended before the epochs were sent: ${reason}`)),
    });
    this.write(encodeHello(hello), () => {});
    try {
      return await promise;
    } finally {
      timer.cancel();
      this.#listener = undefined;
    }
  }

  listen(listener: PipeListener): void {
    this.#listener = listener;
    const reason = this.#closeReason;
    if (reason !== undefined) queueMicrotask(() => listener.onClose(reason));
  }

  write(bytes: Buffer, onTaken: () => void): void {
    this.#pipe.write(bytes, onTaken);
  }

  pause(): void {
    this.#pipe.pause();
  }

  resume(): void {
    this.#pipe.resume();
  }

  close(): void {
    this.#pipe.close();
  }
}
