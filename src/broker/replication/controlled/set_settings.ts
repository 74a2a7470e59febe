// SPDX-License-Identifier: Apache-2.0
/**
 * `rmq/set_settings.json`: the set-wide keys that were changed at run time. It is a table like topics and users:
 * one row per key with its whole value, changed on the master and copied by the slaves. Each member applies a row
 * to its own configuration when the row changes, and at its start. See also `protective_keys.ts`.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../../base/loop/clock.ts";
import { messageOf } from "../../../base/message_of.ts";
import { asInteger, asObject, asText, type JsonObject } from "../../../protocol/bodies/json_fields.ts";
import type { LiveConfig } from "../../admin/admin_config.ts";
import type { CopyStep } from "../../state/copy_step.ts";
import type { JsonFile } from "../../state/json_file.ts";
import { ReplicatedTable } from "../../state/replicated_table.ts";
import { mayOpen, valueInSet } from "./protective_keys.ts";

const logger = getLogger(["rmq", "member"]);

interface Row {
  readonly value: string;
  /** Tells a repeated change from the earlier one. */
  readonly changedMs: number;
}

type Rows = ReadonlyMap<string, Row>;

export class SetSettings {
  /** Rises when a request changes the table. */
  changeCount = 0;
  readonly #table: ReplicatedTable<Rows>;
  readonly #config: LiveConfig;
  readonly #clock: Clock;

  /** Applies the saved rows over the configuration file, but not over the command line. @throws ConfigFileError */
  constructor(file: JsonFile, config: LiveConfig, clock: Clock) {
    this.#config = config;
    this.#clock = clock;
    this.#table = new ReplicatedTable<Rows>(file, {
      what: "settings",
      empty: new Map(),
      decode: rowsOf,
      encode: (settings) => ({ settings }),
      async fetch(master) {
        const table = await master.setWideSettings();
        return table && rowsOf(table);
      },
      isRequired: true,
      // Lowering the retention must work on a full disk.
      appliesUnsaved: true,
      onChange: (rows, before, isCopy) => {
        if (isCopy) this.#applyChanged(rows, before);
      },
    });
    const configured = new Map(config.values());
    for (const [key, row] of this.#table.value) {
      const value = valueInSet(key, configured.get(key) ?? "", row.value);
      if ((configured.get(key) ?? "") === value) continue;
      if (config.isOverridden(key)) {
        logger.warn("the command line overrides {key}={value}, which was set for the whole set", {
          key,
          value,
        });
        continue;
      }
      logger.warn(
        "{key}={value} was set for the whole set, and replaces the value in the configuration file; " +
          "see rmq broker config unset",
        { key, value },
      );
      this.#apply(key, value);
    }
  }

  /** The content of the file, and of the response to a slave. */
  toJson(): unknown {
    return this.#table.toJson();
  }

  get copyStep(): CopyStep {
    return this.#table.copyStep;
  }

  /**
   * Like `LiveConfig.update`. A slave keeps rows too, because its master may be one that has no such table.
   * @throws if the update fails; nothing is changed
   */
  update(changes: ReadonlyMap<string, string>, isMaster: boolean): string | undefined {
    const remark = this.#config.update(changes);
    const setWide = [...changes.keys()].filter((key) => this.#config.isSetWide(key));
    if (setWide.length === 0) return remark;
    const values = new Map(this.#config.values());
    const opening = setWide.filter((key) => mayOpen(key, values.get(key) ?? ""));
    // A slave that changed such a row would copy the master's again, and so undo the change.
    const keys = isMaster ? setWide : setWide.filter((key) => !opening.includes(key));
    const rows = new Map(this.#table.value);
    const unshared = isMaster ? [] : keys.filter((key) => rows.get(key)?.value !== values.get(key));
    for (const key of keys) {
      const changedMs = Math.max(this.#clock.nowMs(), (rows.get(key)?.changedMs ?? 0) + 1);
      rows.set(key, { value: values.get(key) ?? "", changedMs });
    }
    const remarks = [remark, this.#save(rows)];
    for (const key of opening) {
      remarks.push(
        `${key}=${values.get(key)} applies to this member only: the set shares just what it forbids.`,
      );
    }
    if (unshared.length > 0) {
      remarks.push(`Change ${unshared.join(", ")} on the master: a value set there replaces this one.`);
    }
    return remarks.filter((one) => one !== undefined).join(" ") || undefined;
  }

  /** Leaves the keys to each member's configuration file again. @returns a note for the operator */
  unset(keys: readonly string[]): string | undefined {
    const rows = new Map(this.#table.value);
    for (const key of keys) rows.delete(key);
    return this.#save(rows);
  }

  #applyChanged(rows: Rows, before: Rows): void {
    const own = new Map(this.#config.values());
    for (const [key, { value, changedMs }] of rows) {
      const old = before.get(key);
      if (old?.value === value && old.changedMs === changedMs) continue;
      this.#apply(key, valueInSet(key, own.get(key) ?? "", value));
    }
  }

  /** A key that this member's version or `configBlackList` rejects must not keep it out of the set. */
  #apply(key: string, value: string): void {
    try {
      if (!this.#config.isSetWide(key)) throw new Error("this version does not share that key");
      this.#config.update(new Map([[key, value]]));
    } catch (error) {
      logger.error("{key}={value} was set for the whole set, but can't be applied here: {problem}", {
        key,
        value,
        problem: messageOf(error),
      });
    }
  }

  /** @returns a note for the operator if the write fails */
  #save(rows: Rows): string | undefined {
    this.changeCount++;
    try {
      this.#table.replace(rows);
      return undefined;
    } catch (error) {
      return `This member may forget the change at its next start: ${messageOf(error)}.`;
    }
  }
}

function rowsOf({ settings }: JsonObject): Rows {
  return new Map(
    Object.entries(asObject(settings)).map(([key, row]) => {
      const { value, changedMs } = asObject(row);
      return [key, { value: asText(value, ""), changedMs: asInteger(changedMs, 0) }];
    }),
  );
}
