// SPDX-License-Identifier: Apache-2.0

export interface Entry {
  readonly key: string;
  readonly value: string;
  /** Changes with every write to the key. */
  readonly revision: string;
}

/** The revision of a key that does not exist. */
export const ABSENT = "0";

/**
 * A linearizable map that all controllers of a group share. Every call settles within a few seconds. A write
 * that rejects may have taken effect, or may still do so.
 */
export interface Engine {
  /** Returns the entries of `keys` from one snapshot. A key that ends with `/` is a prefix. */
  read(keys: readonly string[]): Promise<Entry[]>;
  /** Writes if the key still has `revision`. False proves that this call wrote nothing. */
  swap(key: string, revision: string, value: string): Promise<boolean>;
  /** Returns a new lease. Leases can end early or late, so safety must not depend on them. */
  grant(ttlSeconds: number): Promise<string>;
  /** Returns false if the lease has ended. While writes would be refused, it rejects within a few calls. */
  renew(lease: string): Promise<boolean>;
  /** Writes a key that is deleted when `lease` ends. */
  put(key: string, value: string, lease: string): Promise<void>;
  revoke(lease: string): Promise<void>;
}
