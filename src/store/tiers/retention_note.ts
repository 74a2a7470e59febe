// SPDX-License-Identifier: Apache-2.0
/**
 * The object `retentions`: the topics' retentions, as the tier last knew them. A broker may start without them: with
 * a new disk, a lost table or an old backup. So a retention that got shorter while the broker was not looking is
 * *lost*, and holds for the tier until an operator sets the topic's retention or deletes the topic.
 */
import { getLogger } from "@logtape/logtape";
import type { ObjectStore } from "../../base/objects/object_store.ts";
import type { KeepRules, RetentionRules } from "../types.ts";
import { RETENTIONS_KEY } from "./format.ts";
import { NoteObject, noteText, type TopicNumbers } from "./note_object.ts";

const logger = getLogger(["rmq", "store"]);

const MAX_NAMED = 10;

export interface RetentionNoteOptions {
  readonly objects: ObjectStore;
  /** For topics without their own. Infinity keeps them forever. */
  readonly retentionMs: number;
  readonly retention: { readonly rules: RetentionRules; readonly keep: KeepRules };
}

export class RetentionNote {
  readonly #options: RetentionNoteOptions;
  /** By topic: the noted retention, and what the rules said instead. */
  readonly #lost = new Map<string, { ms: number; foundMs: number | undefined; deletedBefore: number }>();
  #longestLostMs = 0;
  readonly #object: NoteObject;

  constructor(options: RetentionNoteOptions) {
    this.#options = options;
    this.#object = new NoteObject(options.objects, RETENTIONS_KEY);
  }

  msOf(topic: string): number | undefined {
    return this.#lost.get(topic)?.ms ?? this.#options.retention.rules.keptMsOf(topic);
  }

  get longestMs(): number {
    return Math.max(this.#longestLostMs, this.#options.retention.rules.longestMs());
  }

  get lost(): TopicNumbers {
    return new Map(Array.from(this.#lost, ([topic, { ms }]) => [topic, ms]));
  }

  /** What `save` would write. */
  get text(): string {
    return noteText(this.#all);
  }

  get #all(): TopicNumbers {
    return new Map([...this.#options.retention.rules.all(), ...this.lost]);
  }

  /** Call before anything is taken for expired. @throws errors of the object store */
  async load(): Promise<void> {
    if (this.#object.isLoaded) return;
    const { objects, retention, retentionMs } = this.#options;
    for (const [topic, ms] of await this.#object.load()) {
      const foundMs = retention.rules.keptMsOf(topic);
      if (ms <= (foundMs ?? retentionMs)) continue;
      this.#lost.set(topic, { ms, foundMs, deletedBefore: retention.keep.deletedBefore(topic) });
    }
    this.review();
    if (this.#lost.size === 0) return;
    logger.warn(
      "{place} has a longer retention for {count} topics than this broker's tables. Their messages are kept that " +
        "long until you set their retention: {names}",
      {
        place: `${objects.name}/${RETENTIONS_KEY}`,
        count: this.#lost.size,
        names: [...this.#lost.keys()].slice(0, MAX_NAMED).join(", "),
      },
    );
  }

  /** Forgets the lost retentions that have been set again, or whose topic has been deleted. */
  review(): void {
    const { rules, keep } = this.#options.retention;
    this.#longestLostMs = 0;
    for (const [topic, { ms, foundMs, deletedBefore }] of this.#lost) {
      const isDecided = rules.keptMsOf(topic) !== foundMs || keep.deletedBefore(topic) > deletedBefore;
      if (isDecided) this.#lost.delete(topic);
      else this.#longestLostMs = Math.max(this.#longestLostMs, ms);
    }
  }

  /** Writes only after a change. @throws errors of the object store */
  save(): Promise<void> {
    return this.#object.save(this.#all);
  }
}
