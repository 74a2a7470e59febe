// SPDX-License-Identifier: Apache-2.0
/** The master's end of the stream in a controlled set: it knows each slave by its member id. */
import type { Buffer } from "node:buffer";
import type { Clock, Timer } from "../../../../base/loop/clock.ts";
import { messageOf } from "../../../../base/message_of.ts";
import { CLASSIC_STREAM, type MasterStream, type SlaveInput, type Transfer } from "../master_stream.ts";
import type { BytePipe } from "../pipe.ts";
import { type Epoch, epochAt } from "./epochs.ts";
import { encodeHistory, type Hello, SET_HEAD_BYTES, SlaveReader, writeSetHead } from "./wire.ts";

/** Every frame carries the confirmed offset. A heartbeat follows this long after it moved, in case none does. */
const ANNOUNCE_MS = 20;
/** Slaves ignore it. */
const NO_EPOCH: Epoch = { epoch: -1, startOffset: 0 };

/** A slave of a set has a replication port, but serves no one. */
export const CLOSED_STREAM: MasterStream = { ...CLASSIC_STREAM, accept: () => undefined };

/** A connected slave. */
export interface Follower extends Hello {
  /** How far it has the log; -1 before its first report. */
  readonly reportedOffset: number;
  /** Counts its reports, including those that repeat the last one. */
  readonly reportCount: number;
}

export interface SetMasterOptions {
  clock: Clock;
  store: { readonly writtenOffset: number };
  ownId: number;
  /** They don't change while a broker is master. */
  epochs: readonly Epoch[];
  /** Called when a follower reports or disconnects. */
  onChange: () => void;
}

interface Link extends Follower {
  readonly transfer: Transfer;
  reportedOffset: number;
  reportCount: number;
}

export class SetMasterStream implements MasterStream {
  readonly headBytes = SET_HEAD_BYTES;
  readonly #options: SetMasterOptions;
  readonly #links = new Map<number, Link>();
  #confirmedOffset = 0;
  #announcing: Timer | undefined;

  constructor(options: SetMasterOptions) {
    this.#options = options;
  }

  /** A live view, by member id. */
  get followers(): ReadonlyMap<number, Follower> {
    return this.#links;
  }

  /** Followers show their consumers the log up to this offset. */
  announce(confirmedOffset: number): void {
    this.#confirmedOffset = confirmedOffset;
    if (this.#links.size > 0) {
      this.#announcing ??= this.#options.clock.after(ANNOUNCE_MS, this.#sendHeartbeats);
    }
  }

  readonly #sendHeartbeats = (): void => {
    this.#announcing = undefined;
    for (const { transfer } of this.#links.values()) transfer.sendHeartbeat();
  };

  stop(): void {
    this.#announcing?.cancel();
  }

  /**
   * A heartbeat names the epoch of the last byte sent. An Apache slave that learnt of an epoch without messages
   * would refuse the next one, which starts at the same offset.
   */
  writeHead(target: Buffer, offset: number, bodyBytes: number, at: number): void {
    const epoch = epochAt(this.#options.epochs, bodyBytes > 0 ? offset : offset - 1) ?? NO_EPOCH;
    writeSetHead(target, offset, bodyBytes, at, epoch, this.#confirmedOffset);
  }

  frameLimit(offset: number): number {
    const { epochs } = this.#options;
    let limit = Infinity;
    for (let index = epochs.length - 1; index >= 0 && epochs[index].startOffset > offset; index--) {
      limit = epochs[index].startOffset;
    }
    return limit;
  }

  accept(transfer: Transfer, pipe: BytePipe): SlaveInput {
    const { store, epochs, onChange } = this.#options;
    let link: Link | undefined;
    const reader = new SlaveReader({
      onHello: (hello) => {
        if (link !== undefined) throw new Error("it repeated its handshake");
        link = this.#link(hello, transfer);
        pipe.write(encodeHistory({ epochs, endOffset: store.writtenOffset }), () => {});
      },
      onReport(offset) {
        if (link === undefined) throw new Error("it sent no handshake");
        transfer.onReport(offset);
        link.reportedOffset = transfer.provenOffset;
        link.reportCount++;
      },
    });
    return {
      onData(bytes) {
        try {
          reader.read(bytes);
        } catch (error) {
          return transfer.reject(messageOf(error));
        }
        onChange();
      },
      onClose: () => {
        if (link === undefined || this.#links.get(link.memberId) !== link) return;
        this.#links.delete(link.memberId);
        onChange();
      },
    };
  }

  /** The newer of two connections with one id counts: the older may belong to a machine that is gone. */
  #link(hello: Hello, transfer: Transfer): Link {
    const { memberId } = hello;
    const copied = "If both are running, one has a copy of the other's brokerIdentity file";
    if (memberId === this.#options.ownId) throw new Error(`it has this master's id ${memberId}. ${copied}`);
    const older = this.#links.get(memberId);
    const link = { ...hello, transfer, reportedOffset: -1, reportCount: 0 };
    this.#links.set(memberId, link);
    older?.transfer.reject(`member ${memberId} has connected again. ${copied}`);
    return link;
  }
}
