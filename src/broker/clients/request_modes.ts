// SPDX-License-Identifier: Apache-2.0
/**
 * The request mode (pull or pop) per group and topic, in `config/messageRequestMode.json`. A change is
 * durable when the call returns. [RMQ MessageRequestModeManager]
 *
 * rmq adds the push consumers that started before their group became orderly. They work through a response in
 * parallel for as long as they run, and nothing in their requests tells a server that has restarted. An
 * entry without a client stands for a group that was auto-created before its topic, and may still become orderly.
 * It also adds the subscriptions of groups whose members differ (`subscription_table.ts`).
 */
import { getLogger } from "@logtape/logtape";
import { asArray, asInteger, asObject, type JsonObject } from "../../protocol/bodies/json_fields.ts";
import {
  type GroupRequestMode,
  requestModesFromJson,
  requestModesToJson,
} from "../../protocol/bodies/request_mode.ts";
import { subscriptionDataFromJson } from "../../protocol/bodies/subscription_data.ts";
import { type Json, stringifyJson } from "../../protocol/java_json.ts";
import { MAX_CLIENT_ID_LENGTH } from "../../protocol/headers/pop.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { JsonFile } from "../state/json_file.ts";
import { ReplicatedTable, type TableDefinition } from "../state/replicated_table.ts";
import type { SavedSubscriptions } from "./group_subscriptions.ts";

const logger = getLogger(["rmq", "broker"]);

/** Only existing groups and topics are accepted, but there can be many pairs. */
const MAX_ENTRIES = 100_000;

const MAX_UNORDERED_CLIENTS = 1000;
/** A younger entry is not evicted, so that more clients than fit do not rewrite the file at each pop. */
const MIN_KEPT_MS = 24 * 3_600_000;
const AFTER_ERROR_MS = 60_000;
const NO_CLIENT = "";

interface Modes {
  /** By `keyOf`. */
  readonly byPair: ReadonlyMap<string, GroupRequestMode>;
  /** When each was noted, by `group@clientId`; oldest first. */
  readonly unorderedClients: ReadonlyMap<string, number>;
  readonly mixedGroups: ReadonlyMap<string, SavedSubscriptions>;
}

const DEFINITION: TableDefinition<Modes> = {
  what: "message request modes",
  empty: { byPair: new Map(), unorderedClients: new Map(), mixedGroups: new Map() },
  decode: modesFromJson,
  encode: ({ byPair, unorderedClients, mixedGroups }) => ({
    ...requestModesToJson(byPair.values()),
    ...unorderedClients.size > 0 && { unorderedClients },
    ...mixedGroups.size > 0 && { mixedGroups: mixedGroupsToJson(mixedGroups) },
  }),
  fetch: async (master) => modesFromJson(await master.messageRequestModes()),
};

export class RequestModes extends ReplicatedTable<Modes> {
  #failedMs = -Infinity;

  /** @throws ConfigFileError */
  constructor(file: JsonFile) {
    super(file, DEFINITION);
  }

  get(topic: string, consumerGroup: string): GroupRequestMode | undefined {
    return this.value.byPair.get(keyOf({ topic, consumerGroup }));
  }

  /** @throws ResponseError if the write fails; the table is then unchanged */
  set(mode: GroupRequestMode): void {
    const byPair = new Map(this.value.byPair).set(keyOf(mode), mode);
    if (byPair.size > this.value.byPair.size && byPair.size > MAX_ENTRIES) {
      throw new ResponseError(
        ResponseCode.SYSTEM_ERROR,
        `too many request modes: the limit is ${MAX_ENTRIES}`,
      );
    }
    this.replace({ ...this.value, byPair });
  }

  get mixedGroups(): Modes["mixedGroups"] {
    return this.value.mixedGroups;
  }

  /** @throws ResponseError if the write fails */
  setMixedGroups(mixedGroups: Modes["mixedGroups"]): void {
    const [before, after] = [this.mixedGroups, mixedGroups].map((one) =>
      stringifyJson(mixedGroupsToJson(one))
    );
    if (after !== before) this.replace({ ...this.value, mixedGroups });
  }

  /** Whether a client of an orderly group keeps the order only if it gets one message at a time. */
  isUnordered(group: string, clientId: string): boolean {
    const { unorderedClients } = this.value;
    return unorderedClients.size > 0 && unorderedClients.has(`${group}@${clientId}`);
  }

  /** Whether the group was auto-created for a consumer that started before its topic. */
  isEarly(group: string): boolean {
    return this.isUnordered(group, NO_CLIENT);
  }

  noteEarly(group: string, nowMs: number): void {
    this.noteUnordered(group, NO_CLIENT, nowMs);
  }

  /** Never throws: the client's server knows this until it restarts. */
  noteUnordered(group: string, clientId: string, nowMs: number): void {
    if (clientId.length > MAX_CLIENT_ID_LENGTH) return;
    if (this.isUnordered(group, clientId) || nowMs - this.#failedMs < AFTER_ERROR_MS) return;
    const known = this.value.unorderedClients;
    const isFull = known.size >= MAX_UNORDERED_CLIENTS;
    if (isFull && nowMs - known.values().next().value! < MIN_KEPT_MS) return;
    const unorderedClients = new Map([...known].slice(isFull ? 1 : 0)).set(`${group}@${clientId}`, nowMs);
    try {
      this.replace({ ...this.value, unorderedClients });
    } catch (error) {
      this.#failedMs = nowMs;
      logger.warn("{clientId} of {group} may lose the order after a restart: {error}", {
        clientId,
        group,
        error,
      });
    }
  }
}

function modesFromJson(json: JsonObject): Modes {
  const clients = Object.entries(asObject(json.unorderedClients))
    .map(([key, notedMs]) => [key, asInteger(notedMs, 0)] as const);
  return {
    byPair: new Map([...requestModesFromJson(json)].map((mode) => [keyOf(mode), mode])),
    unorderedClients: new Map(clients.sort(([, one], [, other]) => one - other)),
    mixedGroups: new Map(
      Object.entries(asObject(json.mixedGroups)).map((
        [group, saved],
      ) => [group, subscriptionsFromJson(saved)]),
    ),
  };
}

function mixedGroupsToJson(groups: Modes["mixedGroups"]): Map<string, unknown> {
  return new Map([...groups].map(([group, { sets, sinceMs }]) => [group, {
    sets: sets.map((set) =>
      set.map(({ topic, subString, expressionType }) => ({ topic, subString, expressionType }))
    ),
    sinceMs,
  }]));
}

function subscriptionsFromJson(json: Json): SavedSubscriptions {
  const { sets, sinceMs } = asObject(json);
  return {
    sets: asArray(sets).map((set) => asArray(set).map((data) => subscriptionDataFromJson(data, 0))),
    sinceMs: new Map(Object.entries(asObject(sinceMs)).map(([topic, ms]) => [topic, asInteger(ms, 0)])),
  };
}

function keyOf({ topic, consumerGroup }: { topic: string; consumerGroup: string }): string {
  return `${topic}@${consumerGroup}`;
}
