// SPDX-License-Identifier: Apache-2.0
/**
 * A small table that is saved as one JSON file, and that slaves copy whole. Topics, groups, users and offsets have
 * their own code, because they are large or follow Apache's formats.
 */
import type { JsonObject } from "../../protocol/bodies/json_fields.ts";
import { stringifyJson } from "../../protocol/java_json.ts";
import type { MasterApi } from "../../requests/master_api.ts";
import type { CopyStep } from "./copy_step.ts";
import type { JsonFile } from "./json_file.ts";

export interface TableDefinition<T> {
  /** The table's name in log lines. */
  readonly what: string;
  /** The value while there is no file. */
  readonly empty: T;
  /** @throws MalformedError */
  decode(json: JsonObject): T;
  encode(value: T): unknown;
  /** Asks another member of the set for its table; undefined if this broker keeps its own. */
  fetch(source: MasterApi): Promise<T | undefined>;
  /** Whether a member stays out of the in-sync set until it has this table. */
  readonly isRequired?: boolean;
  /** Whether a change takes effect although its write fails. Otherwise it is durable first. */
  readonly appliesUnsaved?: boolean;
  /** Called after each change of the value; `isCopy` if it came from another member. */
  onChange?(value: T, before: T, isCopy: boolean): void;
}

export class ReplicatedTable<T> {
  readonly copyStep: CopyStep;
  readonly #file: JsonFile;
  readonly #definition: TableDefinition<T>;
  #value: T;
  #isSaved = true;

  /** @throws ConfigFileError */
  constructor(file: JsonFile, definition: TableDefinition<T>) {
    this.#file = file;
    this.#definition = definition;
    this.#value = file.load(definition.decode) ?? definition.empty;
    const { what, isRequired = false } = definition;
    this.copyStep = { what, kind: "table", isRequired, copy: (master) => this.#copy(master) };
  }

  get value(): T {
    return this.#value;
  }

  /** The content of the file, and of the response to a slave. */
  toJson(): unknown {
    return this.#definition.encode(this.#value);
  }

  /** Durable on return. @throws ResponseError if the write fails */
  replace(value: T): void {
    this.#change(value, false);
  }

  async #copy(source: MasterApi): Promise<void> {
    const value = await this.#definition.fetch(source);
    if (value === undefined) return;
    const isSame = stringifyJson(this.#definition.encode(value)) === stringifyJson(this.toJson());
    if (!isSame || !this.#isSaved) this.#change(value, true);
  }

  #change(value: T, isCopy: boolean): void {
    const { appliesUnsaved = false, encode } = this.#definition;
    if (appliesUnsaved) {
      this.#use(value, isCopy);
      this.#isSaved = false;
    }
    this.#file.write(encode(value));
    this.#isSaved = true;
    if (!appliesUnsaved) this.#use(value, isCopy);
  }

  #use(value: T, isCopy: boolean): void {
    const before = this.#value;
    this.#value = value;
    this.#definition.onChange?.(value, before, isCopy);
  }
}
