// SPDX-License-Identifier: Apache-2.0
/**
 * The master side of replication: serves the log to slaves and tracks their acknowledgements.
 *
 * Quorum rules are the caller's concern. A slave that reports more than the master has receives nothing and
 * never counts. [RMQ DefaultHAService]
 */
import { getLogger } from "@logtape/logtape";
import type { Timer } from "../../../base/loop/clock.ts";
import type { BytePipe, Network, PipeServer } from "./pipe.ts";
import { checkPeriodMs, type KeepAliveIntervals } from "./keep_alive.ts";
import { SlaveConnection, type TransferOptions } from "./slave_connection.ts";
import { tcpNetwork } from "./tcp.ts";
import type { SlaveState } from "./types.ts";

const logger = getLogger(["rmq", "replication"]);

/** More than any real replica set needs. Each connection may cost two buffers. */
const MAX_CONNECTIONS = 64;

export interface ReplicationMasterOptions extends TransferOptions, KeepAliveIntervals {
  host: string;
  /** 0 picks a free port; see `ReplicationMaster.port`. */
  port: number;
  network?: Network | undefined;
}

export class ReplicationMaster {
  readonly #options: ReplicationMasterOptions;
  /** The end of the log at startup. No send waits for earlier bytes. */
  readonly #initialEnd: number;
  readonly #connections = new Set<SlaveConnection>();
  readonly #listeners: (() => void)[] = [];
  #server: PipeServer | undefined;
  #timer: Timer | undefined;
  #isClosed = false;

  /** @throws the system error, such as `EADDRINUSE`, if the port is unavailable */
  static async listen(options: ReplicationMasterOptions): Promise<ReplicationMaster> {
    const master = new ReplicationMaster(options);
    const { network = tcpNetwork, host, port } = options;
    master.#server = await network.listen(host, port, (pipe) => master.#onPipe(pipe));
    return master;
  }

  private constructor(options: ReplicationMasterOptions) {
    this.#options = options;
    this.#initialEnd = options.store.maxPhysicalOffset;
    const { store, clock } = options;
    if (options.sends === "WRITTEN") store.onWritten(() => this.#push());
    else store.onWatermark(() => this.#push());
    this.#timer = clock.every(checkPeriodMs(options), () => {
      for (const connection of this.#connections) connection.keepAlive(options);
    });
  }

  get port(): number {
    return this.#server!.port;
  }

  /** The connected slaves in connection order, including those that have not reported yet. */
  slaves(): SlaveState[] {
    return [...this.#connections].map((connection) => connection.state);
  }

  /**
   * The offset that at least `count` connected slaves have acknowledged; -1 with fewer slaves. It can
   * decrease when a slave disconnects, so callers must remember the maximum.
   */
  ackedBy(count: number): number {
    if (count === 1) {
      let most = -1;
      for (const { provenOffset } of this.#connections) if (provenOffset > most) most = provenOffset;
      return most;
    }
    const proven = [...this.#connections].map(({ provenOffset }) => provenOffset);
    return proven.sort((a, b) => b - a)[count - 1] ?? -1;
  }

  /** How many connected slaves lag by less than `maxGapBytes`. */
  inSyncCount(): number {
    let count = 0;
    for (const connection of this.#connections) if (connection.isInSync) count++;
    return count;
  }

  /** Calls `listener` when a slave acknowledges more, connects or disconnects. */
  onAcked(listener: () => void): void {
    this.#listeners.push(listener);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    for (const connection of [...this.#connections]) connection.close();
    await this.#server?.close();
  }

  #push(): void {
    for (const connection of this.#connections) connection.push();
  }

  #onPipe(pipe: BytePipe): void {
    if (this.#isClosed) return pipe.close();
    if (this.#connections.size >= MAX_CONNECTIONS) {
      logger.error(
        "rejected slave {address}: {count} are connected already. Check what else connects to haListenPort",
        { address: pipe.remote, count: this.#connections.size },
      );
      return pipe.close();
    }
    const connection = new SlaveConnection(this.#options, this.#initialEnd, pipe, () => this.#notify());
    if (!connection.isAccepted) return pipe.close();
    this.#connections.add(connection);
    pipe.listen({
      onData: (bytes) => connection.onData(bytes),
      onClose: (reason) => {
        connection.onClosed();
        this.#connections.delete(connection);
        if (this.#isClosed) return;
        logger.info("slave {address} disconnected: {reason}", { address: connection.address, reason });
        this.#notify();
      },
    });
  }

  #notify(): void {
    for (const listener of this.#listeners) listener();
  }
}
