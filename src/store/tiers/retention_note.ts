// SPDX-License-Identifier: Apache-2.0
/**
 * The object `retentions`: the topics' retentions, as the tier last knew them. A broker may start without them: with
 * a new disk, a lost table or an old backup. So a retention that got shorter while the broker was not looking is
 * *lost*, and still holds for the tier.
 */
import { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { MissingObjectError, type ObjectStore } from "../../base/objects/object_store.ts";
import type { RetentionRules } from "../types.ts";
import { RETENTIONS_KEY } from "./format.ts";

const logger = getLogger(["rmq", "store"]);

/** An operator's time to set lost retentions again. Each start begins it anew. */
const LOST_FOR_MS = 7 * 86_400_000;
const MAX_NAMED = 10;

export interface RetentionNoteOptions {
  readonly objects: ObjectStore;
  readonly clock: Clock;
  /** For topics without their own. Infinity keeps them forever. */
  readonly retentionMs: number;
  readonly rules: () => RetentionRules;
}

export class RetentionNote {
  readonly #options: RetentionNoteOptions;
  /** By topic: the noted retention, and what the rules said instead. */
  readonly #lost = new Map<string, { ms: number; foundMs: number | undefined }>();
  #longestLostMs = 0;
  #lostUntilMs = -Infinity;
  /** Undefined until it is loaded. */
  #savedText: string | undefined;

  constructor(options: RetentionNoteOptions) {
    this.#options = options;
  }

  msOf(topic: string): number | undefined {
    return this.#lost.get(topic)?.ms ?? this.#options.rules().keptMsOf(topic);
  }

  get longestMs(): number {
    return Math.max(this.#longestLostMs, this.#options.rules().longestMs());
  }

  /** What `save` would write. */
  get text(): string {
    const all = new Map(this.#options.rules().all());
    for (const [topic, { ms }] of this.#lost) all.set(topic, ms);
    return JSON.stringify([...all].sort(([a], [b]) => a < b ? -1 : 1));
  }

  /** Call before anything is taken for expired. @throws errors of the object store */
  async load(): Promise<void> {
    if (this.#savedText !== undefined) return;
    const { objects, clock, rules, retentionMs } = this.#options;
    const text = await objects.get(RETENTIONS_KEY).then(String, (error) => {
      if (error instanceof MissingObjectError) return "[]";
      throw error;
    });
    for (const [topic, ms] of parse(text, objects)) {
      const foundMs = rules().keptMsOf(topic);
      if (ms > (foundMs ?? retentionMs)) this.#lost.set(topic, { ms, foundMs });
    }
    this.#savedText = text;
    this.#lostUntilMs = clock.monotonicMs() + LOST_FOR_MS;
    this.review();
    if (this.#lost.size === 0) return;
    logger.warn(
      "{place} has a longer retention for {count} topics than this broker's tables. Unless the tables come from " +
        "another broker now, set it again within 7 days, or their older messages are deleted: {names}",
      {
        place: `${objects.name}/${RETENTIONS_KEY}`,
        count: this.#lost.size,
        names: [...this.#lost.keys()].slice(0, MAX_NAMED).join(", "),
      },
    );
  }

  /** Forgets the lost retentions that have been set again, or whose time is over. */
  review(): void {
    const { clock, rules } = this.#options;
    if (clock.monotonicMs() >= this.#lostUntilMs) this.#lost.clear();
    this.#longestLostMs = 0;
    for (const [topic, { ms, foundMs }] of this.#lost) {
      if (rules().keptMsOf(topic) !== foundMs) this.#lost.delete(topic);
      else this.#longestLostMs = Math.max(this.#longestLostMs, ms);
    }
  }

  /** Writes only after a change. @throws errors of the object store */
  async save(): Promise<void> {
    const { text } = this;
    if (this.#savedText === undefined || text === this.#savedText) return;
    await this.#options.objects.put(RETENTIONS_KEY, Buffer.from(text));
    this.#savedText = text;
  }
}

function parse(text: string, objects: ObjectStore): Map<string, number> {
  try {
    const noted = new Map<string, number>(JSON.parse(text));
    if ([...noted].every(([topic, ms]) => typeof topic === "string" && ms > 0)) return noted;
  } catch {
    // Reported below.
  }
  throw new Error(
    `${objects.name}/${RETENTIONS_KEY} is damaged; check the topics' retentions, then delete it`,
  );
}
