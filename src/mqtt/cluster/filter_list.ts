// SPDX-License-Identifier: Apache-2.0
/**
 * A master tells the others its filters, so that they send only the messages that it needs. A fleet has a filter for
 * each device, so a filter is a hash, and a list only grows: each read carries what the other master lacks. A filter
 * that has ended stays until the list is replaced, and costs only needless messages.
 */
import { randomUUID } from "node:crypto";
import type { Clock } from "../../base/loop/clock.ts";
import { eachSliced } from "../../base/loop/slices.ts";
import type { Filters } from "../delivery/filters.ts";
import { decodeHashes, encodeHashes, hashOf } from "../hashes.ts";
import { MAX_PATTERNS, patternOf } from "../sessions/wildcard_patterns.ts";
import type { FilterListPosition, FilterUpdate } from "./questions.ts";

/** A whole list must fit a frame. */
const MAX_HASHES = 2_000_000;
/** A list is replaced once it has this many more ended filters than current ones. */
const MAX_ENDED_SURPLUS = 1000;

class FilterList {
  readonly id = randomUUID();
  readonly hashes: number[] = [];
  readonly patterns = new Set<string>();
  readonly #known = new Set<number>();

  /** @returns whether the list has grown */
  add(filter: string): boolean {
    const oldSize = this.hashes.length + this.patterns.size;
    const hash = hashOf(filter);
    const pattern = patternOf(filter);
    if (!this.#known.has(hash)) this.hashes.push(hash);
    this.#known.add(hash);
    if (pattern !== undefined) this.patterns.add(pattern);
    return this.hashes.length + this.patterns.size > oldSize;
  }
}

/** This master's filters. */
export class OwnFilters {
  /** An answer may lack messages if this has changed since its question. */
  version = 0;
  readonly #context: { readonly clock: Clock; readonly filters: Filters };
  /** Undefined until another master can use it. */
  #list: FilterList | undefined;
  /** Replaces `#list` once it is complete. */
  #nextList: FilterList | undefined;

  constructor(context: { readonly clock: Clock; readonly filters: Filters }) {
    this.#context = context;
  }

  onAdded(filter: string): void {
    this.#nextList?.add(filter);
    if (this.#list?.add(filter)) this.version++;
  }

  /** Undefined if the other master must send all messages. */
  updateFor(known: FilterListPosition): FilterUpdate | undefined {
    const list = this.#list;
    const maxCount = this.#context.filters.tree.size * 2 + MAX_ENDED_SURPLUS;
    if (list === undefined || list.hashes.length > maxCount) void this.#replaceList();
    if (list === undefined || list.hashes.length > MAX_HASHES || list.patterns.size > MAX_PATTERNS) {
      return undefined;
    }
    const count = known.listId === list.id ? known.count : 0;
    const hashesBase64 = encodeHashes(list.hashes.slice(count));
    return { listId: list.id, count, hashesBase64, patterns: [...list.patterns] };
  }

  async #replaceList(): Promise<void> {
    if (this.#nextList !== undefined) return;
    const { clock, filters } = this.#context;
    const list = new FilterList();
    this.#nextList = list;
    await eachSliced(clock, filters.tree.values(), ({ text }) => void list.add(text));
    this.#list = list;
    this.#nextList = undefined;
  }
}

/** The filters of a master that reads this one's log. */
export class PeerFilters {
  position: FilterListPosition = { listId: "", count: 0 };
  #hashes = new Set<number>();
  /** See `patternOf`. */
  #patterns: readonly string[] = [];

  /** @returns false if hashes are missing before the update, as after a restart of this master */
  apply({ listId, count, hashesBase64, patterns }: FilterUpdate): boolean {
    const isSameList = listId === this.position.listId;
    if (count > (isSameList ? this.position.count : 0)) return false;
    if (!isSameList) this.#hashes = new Set();
    for (const hash of decodeHashes(hashesBase64)) this.#hashes.add(hash);
    this.#patterns = patterns;
    this.position = { listId, count: this.#hashes.size };
    return true;
  }

  get isEmpty(): boolean {
    return this.#hashes.size === 0;
  }

  /** Rarely true for a topic that no filter matches. */
  mayMatch(topic: HashedTopic): boolean {
    return this.#hashes.has(topic.hash) || this.#patterns.some((pattern) => {
      const hash = topic.filterHashOf(pattern);
      return hash !== undefined && this.#hashes.has(hash);
    });
  }
}

/** The hashes of the filters that match a topic. Masters mostly have the same patterns, so each is computed once. */
export class HashedTopic {
  /** The hash of the filter without a wildcard. */
  readonly hash: number;
  readonly #byPattern: { readonly pattern: string; readonly hash: number | undefined }[] = [];

  constructor(readonly topic: string) {
    this.hash = hashOf(topic);
  }

  /** At most one filter with a given pattern matches a topic. Undefined if none does. */
  filterHashOf(pattern: string): number | undefined {
    const known = this.#byPattern.find((one) => one.pattern === pattern);
    if (known !== undefined) return known.hash;
    const [levels, wildcards] = [this.topic.split("/"), pattern.split("/")];
    const fits = wildcards.at(-1) === "#"
      ? levels.length >= wildcards.length - 1
      : levels.length === wildcards.length;
    const hash = fits ? hashOf(wildcards.map((wildcard, at) => wildcard || levels[at]).join("/")) : undefined;
    this.#byPattern.push({ pattern, hash });
    return hash;
  }
}
