// SPDX-License-Identifier: Apache-2.0
/** A small object of a tier with a positive number for each topic. */
import { Buffer } from "node:buffer";
import { MissingObjectError, type ObjectStore } from "../../base/objects/object_store.ts";

export type TopicNumbers = ReadonlyMap<string, number>;

export function noteText(numbers: TopicNumbers): string {
  return JSON.stringify([...numbers].sort(([a], [b]) => a < b ? -1 : 1));
}

export class NoteObject {
  readonly #objects: ObjectStore;
  readonly #key: string;
  #savedText: string | undefined;

  constructor(objects: ObjectStore, key: string) {
    this.#objects = objects;
    this.#key = key;
  }

  get isLoaded(): boolean {
    return this.#savedText !== undefined;
  }

  /** Empty if there is no object. @throws errors of the object store, or if the object is damaged */
  async load(): Promise<TopicNumbers> {
    const text = await this.#objects.get(this.#key).then(String, (error) => {
      if (error instanceof MissingObjectError) return "[]";
      throw error;
    });
    const numbers = this.#parse(text);
    this.#savedText = text;
    return numbers;
  }

  /** Writes only after a load and a change. @throws errors of the object store */
  async save(numbers: TopicNumbers): Promise<void> {
    const text = noteText(numbers);
    if (!this.isLoaded || text === this.#savedText) return;
    await this.#objects.put(this.#key, Buffer.from(text));
    this.#savedText = text;
  }

  #parse(text: string): TopicNumbers {
    try {
      const noted = new Map<string, number>(JSON.parse(text));
      if ([...noted].every(([topic, number]) => typeof topic === "string" && number > 0)) return noted;
    } catch {
      // Reported below.
    }
    throw new Error(
      `${this.#objects.name}/${this.#key} is damaged; check the topics' retentions, then delete it`,
    );
  }
}
