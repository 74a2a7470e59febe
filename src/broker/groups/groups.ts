// SPDX-License-Identifier: Apache-2.0
/**
 * The consumer group table (`config/subscriptionGroup.json`) and the rules for creating groups.
 *
 * An administrator's change is durable when the call returns. If the write fails, the call throws and nothing
 * changes. Auto-created groups are written in a batch shortly afterwards, because the next lookup would
 * recreate them.
 */
import { getLogger } from "@logtape/logtape";
import { join } from "node:path";
import type { Clock } from "../../base/clock.ts";
import { DataVersion } from "../../protocol/bodies/data_version.ts";
import { storedTable } from "../../protocol/bodies/json_fields.ts";
import {
  FORBIDDEN_READ,
  type GroupConfig,
  groupConfig,
  type GroupTable,
  groupTableFromJson,
  groupTableToJson,
} from "../../protocol/bodies/subscription_group.ts";
import type { Files } from "../../store/files/files.ts";
import { alterAttributes, GROUP_ATTRIBUTES } from "../topics/attributes.ts";
import { JsonFile } from "../files/json_file.ts";
import { groupNameProblem, isBrokerGroup, isLightName } from "../../protocol/topic_name.ts";

const logger = getLogger(["rmq", "broker"]);

export interface GroupsOptions {
  readonly files: Files;
  /** The store's `config` directory. */
  readonly directory: string;
  readonly clock: Clock;
  readonly settings: () => GroupsSettings;
  /** Whether names that start with `%LMQ%` are light groups, which need no configuration. */
  readonly lightQueues?: boolean;
  /** Auto-creation stops at this many groups, because clients choose the names. */
  readonly maxAutoCreated?: number;
}

export interface GroupsSettings {
  readonly autoCreateGroup: boolean;
  /** Whether `CID_RMQ_SYS_` groups are auto-created even without `autoCreateGroup`. */
  readonly createSystemGroups: boolean;
}

const MAX_AUTO_CREATED = 100_000;

/** Groups of tools and of the broker itself, which every table has. [RMQ SubscriptionGroupManager.init] */
const BUILT_IN_GROUPS = [
  "TOOLS_CONSUMER",
  "FILTERSRV_CONSUMER",
  "SELF_TEST_C_GROUP",
  "CID_ONS-HTTP-PROXY",
  "CID_ONSAPI_PULL",
  "CID_ONSAPI_PERMISSION",
  "CID_ONSAPI_OWNER",
  "CID_RMQ_SYS_TRANS",
] as const;

export class Groups {
  readonly #options: GroupsOptions;
  readonly #file: JsonFile;
  readonly #groups = new Map<string, GroupConfig>();
  readonly #forbidden = new Map<string, Map<string, number>>();
  #dataVersion: DataVersion;

  private constructor(options: GroupsOptions) {
    this.#options = options;
    const { files, clock, directory } = options;
    this.#file = new JsonFile(files, clock, join(directory, "subscriptionGroup.json"));
    this.#dataVersion = DataVersion.initial(clock.nowMs());
    for (const name of BUILT_IN_GROUPS) this.#groups.set(name, groupConfig(name));
  }

  /** Loads the table, which overrides the defaults of built-in groups. @throws ConfigFileError */
  static open(options: GroupsOptions): Groups {
    const groups = new Groups(options);
    const loaded = groups.#file.load((object) => {
      storedTable(object, "subscriptionGroupTable");
      return groupTableFromJson(object);
    });
    if (loaded === undefined) return groups;
    for (const [name, config] of loaded.groups) groups.#groups.set(name, config);
    for (const [name, topics] of loaded.forbidden) groups.#forbidden.set(name, new Map(topics));
    groups.#dataVersion = loaded.dataVersion;
    return groups;
  }

  get dataVersion(): DataVersion {
    return this.#dataVersion;
  }

  /** Live views of the groups and their forbidden topics. */
  get table(): GroupTable {
    return { dataVersion: this.#dataVersion, groups: this.#groups, forbidden: this.#forbidden };
  }

  get(group: string): GroupConfig | undefined {
    return this.#groups.get(group) ?? this.#light(group);
  }

  has(group: string): boolean {
    return this.get(group) !== undefined;
  }

  /** Light groups have no entries in the table. [RMQ LmqSubscriptionGroupManager] */
  #light(group: string): GroupConfig | undefined {
    return this.#options.lightQueues && isLightName(group) ? groupConfig(group) : undefined;
  }

  /** Like `get`, but auto-creates the group if allowed. For consumer requests. */
  find(group: string): GroupConfig | undefined {
    return this.get(group) ?? this.#autoCreate(group);
  }

  /**
   * Creates or replaces groups atomically. Attribute names carry their sign (`+name`, `-name`); other
   * attributes stay.
   * @throws ResponseError if an attribute is invalid or the write fails
   */
  update(...requested: readonly GroupConfig[]): void {
    const configs = requested.map((wanted) => {
      const current = this.#groups.get(wanted.groupName);
      return {
        ...wanted,
        attributes: alterAttributes(GROUP_ATTRIBUTES, current?.attributes, wanted.attributes),
      };
    });
    if (configs.length === 0) return;
    const before = configs.map((config) => this.#groups.get(config.groupName));
    this.#change(
      () => configs.forEach((config) => this.#groups.set(config.groupName, config)),
      () => configs.forEach((config, i) => restore(this.#groups, config.groupName, before[i])),
    );
    for (const [i, { groupName, ...config }] of configs.entries()) {
      const done = before[i] === undefined ? "created" : "changed";
      logger.info("{done} the group {groupName}: {config}", { done, groupName, config });
    }
  }

  /** Removes a group and its forbidden topics. False if it does not exist. @throws ResponseError */
  delete(group: string): boolean {
    const config = this.#groups.get(group);
    if (config === undefined) return false;
    const forbidden = this.#forbidden.get(group);
    const remove = () => {
      this.#groups.delete(group);
      this.#forbidden.delete(group);
    };
    this.#change(remove, () => {
      this.#groups.set(group, config);
      restore(this.#forbidden, group, forbidden);
    });
    logger.info("deleted the group {group}", { group });
    return true;
  }

  isReadForbidden(group: string, topic: string): boolean {
    if (this.#forbidden.size === 0) return false;
    return ((this.#forbidden.get(group)?.get(topic) ?? 0) & FORBIDDEN_READ) !== 0;
  }

  /** @throws ResponseError if the write fails */
  setReadForbidden(group: string, topic: string, isForbidden: boolean): void {
    if (this.isReadForbidden(group, topic) === isForbidden) return;
    const before = this.#forbidden.get(group);
    const topics = new Map(before);
    const bits = (topics.get(topic) ?? 0) ^ FORBIDDEN_READ;
    if (bits === 0) topics.delete(topic);
    else topics.set(topic, bits);
    this.#change(
      () => restore(this.#forbidden, group, topics.size === 0 ? undefined : topics),
      () => restore(this.#forbidden, group, before),
    );
  }

  /** Adopts another broker's table and version, keeping built-in groups. The write is deferred. */
  adopt({ dataVersion, groups, forbidden }: GroupTable): void {
    if (dataVersion.equals(this.#dataVersion)) return;
    const builtIn = BUILT_IN_GROUPS.map((name) => [name, this.#groups.get(name)!] as const);
    this.#groups.clear();
    for (const [name, config] of [...builtIn, ...groups]) this.#groups.set(name, config);
    this.#forbidden.clear();
    for (const [name, topics] of forbidden) this.#forbidden.set(name, new Map(topics));
    this.#dataVersion = dataVersion;
    this.#writeSoon();
  }

  /** Whether every broker has the group. */
  static isBuiltIn(group: string): boolean {
    return (BUILT_IN_GROUPS as readonly string[]).includes(group);
  }

  /** Writes pending changes. @throws ResponseError if the write fails */
  flush(): Promise<void> {
    return this.#file.flush();
  }

  #autoCreate(group: string): GroupConfig | undefined {
    const { settings, maxAutoCreated = MAX_AUTO_CREATED } = this.#options;
    const { autoCreateGroup, createSystemGroups } = settings();
    if (!autoCreateGroup && !(createSystemGroups && isBrokerGroup(group))) return undefined;
    if (groupNameProblem(group) !== undefined) return undefined;
    if (this.#groups.size >= maxAutoCreated) {
      logger.warn(
        "not auto-creating group {group}: there are {count} groups already. Delete unused groups or create " +
          "it manually, and check for a client that keeps generating new names",
        { group, count: this.#groups.size },
      );
      return undefined;
    }
    const config = groupConfig(group);
    this.#groups.set(group, config);
    this.#dataVersion = this.#dataVersion.next(this.#options.clock.nowMs());
    this.#writeSoon();
    logger.info("auto-created the group {group}", { group });
    return config;
  }

  #writeSoon(): void {
    this.#file.writeSoon(() => groupTableToJson(this.table));
  }

  #change(apply: () => void, undo: () => void): void {
    const before = this.#dataVersion;
    apply();
    this.#dataVersion = before.next(this.#options.clock.nowMs());
    try {
      this.#file.write(groupTableToJson(this.table));
    } catch (error) {
      undo();
      this.#dataVersion = before;
      throw error;
    }
  }
}

function restore<V>(map: Map<string, V>, key: string, value: V | undefined): void {
  if (value === undefined) map.delete(key);
  else map.set(key, value);
}
