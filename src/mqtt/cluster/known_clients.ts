// SPDX-License-Identifier: Apache-2.0
/**
 * The client ids that may have a session on another master. While that master is absent, only these clients wait for
 * it. It lists its ids when it is reached, and it asks every master it can reach before it creates a session.
 */
import { Buffer } from "node:buffer";
import { decodeHashes, encodeHashes, hashOf } from "../hashes.ts";
import { HashIndex } from "../sessions/hash_index.ts";

/** A master creates the sessions of the ids that it assigns without asking. */
export const ASSIGNED_ID_PREFIX = "auto-";
/** The list is fetched again after this many new ids, or one for every 16 characters of the list. */
const MIN_NOTED_COUNT = 10_000;
const LIST_LENGTH_PER_NOTED = 16;

export class KnownClients {
  /** The hashes in base64; undefined while any id may have a session there. */
  #list: string | undefined;
  /** Built when it is first needed. */
  #index: HashIndex | undefined;
  /** The hashes that the list may lack, each with the `#refreshCount` at which it was noted. */
  readonly #noted = new Map<number, number>();
  #refreshCount = 0;
  #isRefreshing = false;
  readonly #fetchList: () => Promise<string>;

  /** @param saved a result of `toSaved` */
  constructor(fetchList: () => Promise<string>, saved: string | undefined) {
    this.#fetchList = fetchList;
    this.#list = saved;
  }

  mayHave(clientId: string): boolean {
    if (this.#list === undefined || clientId.startsWith(ASSIGNED_ID_PREFIX)) return true;
    this.#index ??= new HashIndex([Buffer.from(this.#list, "base64")]);
    return this.#noted.has(hashOf(clientId)) || this.#index.has(hashOf(clientId));
  }

  /** The other master has this session, or is about to create it. */
  note(clientId: string): void {
    if (this.#list === undefined && !this.#isRefreshing) return;
    this.#noted.set(hashOf(clientId), this.#refreshCount);
    if (this.#hasManyNoted) void this.refresh();
  }

  get #hasManyNoted(): boolean {
    return this.#noted.size > Math.max(MIN_NOTED_COUNT, (this.#list?.length ?? 0) / LIST_LENGTH_PER_NOTED);
  }

  /** Never rejects. */
  async refresh(): Promise<void> {
    if (this.#isRefreshing) return;
    this.#isRefreshing = true;
    const count = ++this.#refreshCount;
    try {
      this.#list = await this.#fetchList();
      for (const [hash, notedAt] of this.#noted) if (notedAt < count) this.#noted.delete(hash);
    } catch {
      if (this.#hasManyNoted) this.#list = undefined;
      if (this.#list === undefined) this.#noted.clear();
    }
    this.#index = undefined;
    this.#isRefreshing = false;
  }

  toSaved(): string | undefined {
    return this.#list === undefined
      ? undefined
      : encodeHashes([...decodeHashes(this.#list), ...this.#noted.keys()]);
  }
}
