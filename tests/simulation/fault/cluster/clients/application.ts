// SPDX-License-Identifier: Apache-2.0
/** What a member of a group gives the client of its protocol. */
import type { World } from "../world.ts";

export const LEASE_MS = 6000;

export interface Application {
  readonly world: World;
  readonly group: string;
  readonly clientId: string;
  readonly user: string | undefined;
  /**
   * @param ack called after a success; it must reject unless the broker confirms it
   * @returns whether the handler has succeeded
   */
  handle(body: Uint8Array | string, ack?: () => Promise<unknown>): Promise<boolean>;
}

export interface Consuming {
  /** Rejects if the client gives up. The application then exits. */
  readonly outcome: Promise<unknown>;
  stop(): Promise<unknown>;
}
