// SPDX-License-Identifier: Apache-2.0
/** The changes of topics and groups that masters ask of the home, and what each does to the rows. */
import { randomBytes } from "node:crypto";
import type { SignedRequest } from "../../catalog/questions.ts";
import type { RowChanges, RowTree } from "../../catalog/rows.ts";
import { TOPIC_ATTRIBUTES } from "../../protocol/attributes.ts";
import { groupConfigFromJson, groupConfigToJson } from "../../protocol/bodies/subscription_group.ts";
import { topicConfig } from "../../protocol/bodies/topic_config.ts";
import { DEDUP_WINDOW, dedupWindowMs } from "../../protocol/dedup.ts";
import { parseJson, stringifyJson } from "../../protocol/java_json.ts";
import { refused } from "../../protocol/response_error.ts";
import { RESERVE_TIME, retentionMsOf } from "../../protocol/retention.ts";
import { alteredGroup } from "../groups/groups.ts";
import { alterAttributes, requireFitAttributes } from "../topics/attributes.ts";
import {
  effectiveChanges,
  groupKey,
  type GroupRow,
  maySpread,
  type Pairs,
  parseKey,
  parseRow,
  REVISION,
  type SetQueues,
  topicKey,
  type TopicRow,
} from "./definitions.ts";

export interface TopicPut {
  readonly topic: string;
  readonly queues: SetQueues;
  /** `+name` and `-name`. */
  readonly changes: Pairs;
  /** The topic as the set has it. Without an id, the set asks for the row to cover its messages. */
  readonly held: { readonly id: string | undefined; readonly attributes: Pairs } | undefined;
}

export interface GroupPut {
  /** JSON. Its attributes are changes. */
  readonly config: string;
  /** The attributes that the set has for the group. */
  readonly held: Pairs | undefined;
}

export type Decision =
  | { readonly action: "putTopics"; readonly topics: readonly TopicPut[] }
  | {
    readonly action: "createTopic";
    readonly topic: string;
    readonly attributes: Pairs;
    readonly queues: SetQueues;
    /** What the client has asked for. A set's template may allow fewer. */
    readonly queueCount: number;
    /** The client can't turn to another set, so this one is added to an existing row if `maySpread` allows. */
    readonly joins?: boolean;
  }
  | {
    readonly action: "dropTopics";
    readonly topics: readonly { readonly topic: string; readonly id: string | undefined }[];
    readonly onAllSets: boolean;
  }
  | { readonly action: "putGroups"; readonly groups: readonly GroupPut[] }
  | { readonly action: "dropGroups"; readonly groups: readonly string[]; readonly onAllSets: boolean }
  | { readonly action: "dropSet" };

/** Without a request to show, a master states whether it has checked the client's rights. */
export type Origin = SignedRequest | "checked" | "unchecked";

export type DefinitionChange = {
  readonly kind: "definitionChange";
  /** The set that asks. */
  readonly set: string;
  readonly origin: Origin;
  readonly decision: Decision;
};

/** What name servers know of the cluster's sets. */
export interface Sets {
  /** Includes those that are away. */
  all(): Promise<readonly string[]>;
  /** The writable sets that create topics for producers, with the queue counts of their templates. */
  creators(): Promise<readonly { readonly set: string; readonly queueCount: number }[]>;
}

/**
 * Asks name servers where that is needed, and returns the decision proper. The caller runs that and saves its result
 * in one turn, so that no other change comes between. It throws ResponseError.
 */
export async function prepare(
  tree: RowTree,
  { set, decision }: Pick<DefinitionChange, "set" | "decision">,
  sets: Sets,
): Promise<() => RowChanges> {
  const draft = new Draft(tree);
  const deciding = (decide: () => void) => () => {
    decide();
    return draft.changes;
  };
  switch (decision.action) {
    case "putTopics":
      return deciding(() => decision.topics.forEach((put) => putTopic(draft, put)));
    case "createTopic": {
      const others = (await sets.creators()).filter((one) => one.set !== set);
      const { topic, attributes, queues } = decision;
      const ofOthers = others.map(({ set, queueCount }) => {
        const count = Math.min(queueCount, decision.queueCount);
        return { ...queues, set, readQueueNums: count, writeQueueNums: count };
      });
      return deciding(() => {
        const row = draft.topic(topic);
        if (row === undefined) {
          draft.set(topicKey(topic), { id: randomId(), attributes, sets: [queues, ...ofOthers] });
        } else if (decision.joins && maySpread(topic, row) && !row.sets.some((one) => one.set === set)) {
          const joinedSets = [...new Set(row.joinedSets).add(set)];
          draft.set(topicKey(topic), { ...row, sets: [...row.sets, queues], joinedSets });
        }
      });
    }
    case "dropTopics":
      return deciding(() => {
        for (const { topic, id } of decision.topics) dropTopic(draft, set, topic, id, decision.onAllSets);
      });
    case "putGroups":
      return deciding(() => decision.groups.forEach((put) => putGroup(draft, set, put)));
    case "dropGroups": {
      const keepers = decision.onAllSets ? [] : await sets.all();
      return deciding(() => {
        for (const group of decision.groups) dropGroup(draft, set, group, keepers);
        if (decision.onAllSets) dropFromTopics(draft, tree, new Set(decision.groups));
      });
    }
    case "dropSet": {
      const keepers = (await sets.all()).filter((one) => one !== set);
      return deciding(() => dropSet(draft, set, tree, keepers));
    }
  }
}

/** The rows as they will be. */
class Draft {
  readonly changes = new Map<string, string | undefined>();
  readonly #tree: RowTree;

  constructor(tree: RowTree) {
    this.#tree = tree;
  }

  topic(name: string): TopicRow | undefined {
    return parseRow(this.#text(topicKey(name)));
  }

  group(name: string): GroupRow | undefined {
    return parseRow(this.#text(groupKey(name)));
  }

  set(key: string, row: TopicRow | GroupRow | undefined): void {
    const text = row && JSON.stringify(row);
    if (text !== this.#text(key)) this.changes.set(key, text);
  }

  #text(key: string): string | undefined {
    return this.changes.has(key) ? this.changes.get(key) : this.#tree.get(key)?.text;
  }
}

function randomId(): string {
  return randomBytes(8).toString("hex");
}

function putTopic(draft: Draft, { topic, queues, changes, held }: TopicPut): void {
  const row = draft.topic(topic);
  const isListed = row?.sets.some(({ set }) => set === queues.set) ?? false;
  if (held?.id !== undefined && (held.id !== row?.id || !isListed)) {
    throw refused(`the topic ${topic} has been deleted, which ${queues.set} is about to learn`);
  }
  const base = (row ?? held) && new Map((row ?? held)!.attributes);
  const effective = base === undefined ? new Map(changes) : effectiveChanges(base, changes);
  const attributes = alterAttributes(TOPIC_ATTRIBUTES, base, effective);
  requireFitAttributes(topicConfig(topic, { ...queues, attributes }), effective);
  const isJoining = held !== undefined && held.id === undefined;
  const setsRetention = changes.some(([signed]) => signed.slice(1) === RESERVE_TIME);
  if (
    isJoining && !setsRetention && new Map(held.attributes).get(RESERVE_TIME) !== attributes.get(RESERVE_TIME)
  ) {
    throw refused(
      `${queues.set} keeps the messages of ${topic} for another time (${RESERVE_TIME}) than the catalog says, and ` +
        "might lose some; choose one with rmq topic update --retention",
    );
  }
  if (row !== undefined && held === undefined) requireSameOnOthers(topic, row, attributes);
  const sets = row?.sets ?? [];
  draft.set(topicKey(topic), {
    id: row?.id ?? randomId(),
    attributes: [...attributes],
    sets: isListed
      ? sets.map((one) =>
        one.set === queues.set ? { ...queues, readers: queues.readers ?? one.readers } : one
      )
      : [...sets, queues],
    joinedSets: row?.joinedSets,
  });
}

/** Tools take the addition of a set for the creation of a topic, and so warn of no effect on the sets that have it. */
function requireSameOnOthers(topic: string, row: TopicRow, after: ReadonlyMap<string, string>): void {
  const both = [new Map(row.attributes), after];
  const holders = row.sets.map(({ set }) => set).join(",");
  const refusal = (attribute: string, remedy: string) =>
    refused(`the topic ${topic} exists on ${holders} with another ${attribute}${remedy}`);
  const [msBefore = 0, msAfter = 0] = both.map((one) => retentionMsOf(one.get(RESERVE_TIME)));
  if (msAfter !== msBefore && !(msAfter > msBefore && msBefore > 0)) {
    throw refusal(
      RESERVE_TIME,
      ", and might lose messages there; change that with rmq topic update --retention",
    );
  }
  const remedy = "; change that with rmq topic update";
  const [typeBefore, typeAfter] = both.map((one) => one.get("message.type") ?? "NORMAL");
  if (typeAfter !== typeBefore) throw refusal("message.type", remedy);
  const [windowMsBefore, windowMsAfter] = both.map((one) => dedupWindowMs(one.get(DEDUP_WINDOW)));
  if (windowMsBefore !== undefined && windowMsAfter !== windowMsBefore) throw refusal(DEDUP_WINDOW, remedy);
}

/** @param id of the topic that the set deletes, which may have been recreated since */
function dropTopic(
  draft: Draft,
  set: string,
  topic: string,
  id: string | undefined,
  onAllSets: boolean,
): void {
  const row = draft.topic(topic);
  if (row === undefined || (id ?? row.id) !== row.id) return;
  const sets = onAllSets && id !== undefined ? [] : row.sets.filter((one) => one.set !== set);
  draft.set(topicKey(topic), sets.length === 0 ? undefined : { ...row, sets });
}

function putGroup(draft: Draft, set: string, put: GroupPut): void {
  const wanted = groupConfigFromJson(parseJson(put.config));
  const row = draft.group(wanted.groupName);
  const base = row ? groupConfigFromJson(parseJson(row.config)).attributes : put.held && new Map(put.held);
  // Tools send back the members that they have read.
  const { [REVISION]: _, ...unknown } = wanted.unknown;
  const attributes = base === undefined ? wanted.attributes : effectiveChanges(base, wanted.attributes);
  const config = stringifyJson(groupConfigToJson(alteredGroup(base, { ...wanted, attributes, unknown })));
  draft.set(groupKey(wanted.groupName), {
    revision: row?.config === config ? row.revision : randomId(),
    config,
    leftSets: row?.leftSets.filter((one) => one !== set) ?? [],
  });
}

/** @param keepers the row ends once these sets have all deleted the group */
function dropGroup(draft: Draft, set: string, group: string, keepers: readonly string[]): void {
  const row = draft.group(group);
  if (row === undefined) return;
  const leftSets = [...new Set([...row.leftSets, set])];
  draft.set(
    groupKey(group),
    keepers.every((one) => leftSets.includes(one)) ? undefined : { ...row, leftSets },
  );
}

/** A set that is down can't withdraw its entries, and a new group of the same name would inherit them. */
function dropFromTopics(draft: Draft, tree: RowTree, groups: ReadonlySet<string>): void {
  for (const { key, text } of tree.values()) {
    if (!parseKey(key).isTopic || !/"(popStarts|readers)"/.test(text)) continue;
    const row = parseRow<TopicRow>(text)!;
    const sets = row.sets.map((one) => ({
      ...one,
      popStarts: one.popStarts?.filter(([group]) => !groups.has(group)),
      readers: one.readers?.filter(([group]) => !groups.has(group)),
    }));
    draft.set(key, { ...row, sets });
  }
}

export function namesSet(tree: RowTree, set: string): boolean {
  return tree.values().some(({ key, text }) =>
    parseKey(key).isTopic
      ? parseRow<TopicRow>(text)!.sets.some((one) => one.set === set)
      : parseRow<GroupRow>(text)!.leftSets.includes(set)
  );
}

/** @param keepers the other sets. A group that they have all deleted ends */
function dropSet(draft: Draft, set: string, tree: RowTree, keepers: readonly string[]): void {
  for (const { key } of tree.values()) {
    const { isTopic, name } = parseKey(key);
    if (isTopic) {
      dropTopic(draft, set, name, undefined, false);
      continue;
    }
    const group = draft.group(name)!;
    const leftSets = group.leftSets.filter((one) => one !== set);
    const isEnded = keepers.length > 0 && keepers.every((one) => leftSets.includes(one));
    draft.set(key, isEnded ? undefined : { ...group, leftSets });
  }
}
