// SPDX-License-Identifier: Apache-2.0
/**
 * `rmq/deleted_topics.json`: the end of the log at each topic's deletion, or a lite topic's expiry. Deleted
 * messages stay in the log until its files expire, so a slave, or a master restored from one, would rebuild their
 * queues. This table keeps them out of a recreated topic.
 */
import { getLogger } from "@logtape/logtape";
import { randomUUID } from "node:crypto";
import { nextTurn } from "../../base/loop/slices.ts";
import { deletedTopicsFromJson } from "../../protocol/bodies/deleted_topics.ts";
import { isLightName } from "../../protocol/topic_name.ts";
import { isUserTopic } from "../../protocol/topic_rules.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { JsonFile } from "../state/json_file.ts";

const logger = getLogger(["rmq", "broker"]);

export type DeletedStore =
  & Pick<
    MessageStore,
    "minPhysicalOffset" | "maxPhysicalOffset" | "writtenOffset" | "forgetBefore"
  >
  & { readonly tiers?: object | undefined };

/** Bounded because each deletion rewrites the file. */
const MAX_KEPT = 10_000;

export class DeletedTopics {
  readonly #file: JsonFile;
  readonly #store: DeletedStore;
  /** Oldest first. */
  #ends: Map<string, number>;
  #cursor = randomUUID();
  #onNoted = () => {};

  /** Reads the file. @throws ConfigFileError */
  constructor(file: JsonFile, store: DeletedStore) {
    this.#file = file;
    this.#store = store;
    this.#ends = file.load(({ ends }) => deletedTopicsFromJson(ends)) ?? new Map();
  }

  /** Topic to log offset; slaves copy this. */
  get ends(): ReadonlyMap<string, number> {
    return this.#ends;
  }

  /** Differs after each change of `ends`, other than an expiry. */
  get cursor(): string {
    return this.#cursor;
  }

  /** Records a local deletion. */
  note(topic: string): void {
    this.#ends.delete(topic);
    this.#ends.set(topic, this.#store.maxPhysicalOffset);
    this.#noteChange();
    this.#onNoted();
  }

  /** There is one listener. */
  onNoted(listener: () => void): void {
    this.#onNoted = listener;
  }

  /** Replaces the table with the replication source's, or clears it if the source sends none. */
  adopt(ends: ReadonlyMap<string, number> = new Map()): void {
    const isSame = ends.size === this.#ends.size &&
      [...ends].every(([topic, end]) => this.#ends.get(topic) === end);
    if (isSame) return;
    this.#ends = new Map(ends);
    this.#noteChange();
  }

  /** Removes deleted messages from the queues, for each deletion that the local log has reached. */
  async forgetMessages(): Promise<void> {
    for (const [topic, end] of this.#ends) {
      const { writtenOffset, minPhysicalOffset } = this.#store;
      // For an expired deletion, any offsets that a queue still has belong to later messages.
      if (end > writtenOffset || end <= minPhysicalOffset) continue;
      try {
        // Each topic costs several syncs, and a master may be waiting for this slave.
        if (this.#store.forgetBefore(topic, end)) await nextTurn();
      } catch (error) {
        logger.error("deleted messages of {topic} may reappear: {error}", { topic, error });
      }
    }
  }

  /**
   * Call when a master starts. Clamps deletions to the end of the log, which may have shrunk, so that new
   * messages never count as deleted.
   * @throws ResponseError if the write fails
   */
  async clampToLog(): Promise<void> {
    const { maxPhysicalOffset } = this.#store;
    for (const [topic, end] of this.#ends) {
      if (end <= maxPhysicalOffset) continue;
      this.#ends.set(topic, maxPhysicalOffset);
      this.#noteChange();
    }
    this.flush();
    await this.forgetMessages();
  }

  /** Writes pending changes. @throws ResponseError if the write fails */
  flush(): Promise<void> {
    return this.#file.flush();
  }

  #noteChange(): void {
    this.#cursor = randomUUID();
    this.#file.writeSoon(this.#content);
  }

  readonly #content = (): unknown => {
    const { minPhysicalOffset, tiers } = this.#store;
    for (const [topic, end] of this.#ends) {
      // A tier may have MQTT's copies of the deleted messages, which are in no queue of the topic.
      if (end <= minPhysicalOffset && (tiers === undefined || !isUserTopic(topic))) this.#ends.delete(topic);
    }
    // Lite topics go first: they expire by the thousand, and one that returns expires again.
    for (const topic of this.#ends.keys()) {
      if (this.#ends.size > MAX_KEPT && isLightName(topic)) this.#ends.delete(topic);
    }
    for (const topic of this.#ends.keys()) if (this.#ends.size > MAX_KEPT) this.#ends.delete(topic);
    return { ends: this.#ends };
  };
}
