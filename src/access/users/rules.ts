// SPDX-License-Identifier: Apache-2.0
/** Finds the rule of ACL 2.0 that decides a request. [RMQ AclAuthorizationHandler] */
import {
  findWord,
  invalid,
  RESOURCE_TYPES,
  type ResourceType,
  type Rule,
} from "../../protocol/bodies/users.ts";
import { parseIp } from "../../remoting/host_address.ts";
import type { Need } from "../access.ts";
import { isInternalTopic } from "../scheme.ts";
import { coversMqttTopic, isMqttRule, mqttRuleKey } from "./mqtt_rules.ts";
import { RuleIndex, type RuleKey } from "./rule_index.ts";

const MAX_RESOURCE_LENGTH = 512;
const MAX_SOURCES = 1000;
/** Up to this many rules, a scan is faster than an index. */
const MAX_SCANNED = 16;

interface Resource {
  /** Undefined for `*`. */
  readonly type: ResourceType | undefined;
  readonly name: string;
  readonly isPrefix: boolean;
}

interface Network {
  readonly ip: Uint8Array;
  readonly prefixBits: number;
}

interface ParsedRule extends Resource {
  readonly rule: Rule;
  readonly networks: readonly Network[];
}

/** The devices of a fleet have equal rules, which are kept once. By the JSON of the rules as they were given. */
const recentSets = new Map<string, RuleSet>();
const MAX_RECENT_SETS = 256;
const MAX_SHARED_RULES = 32;

/** The rules of one user. Immutable. */
export class RuleSet {
  /** `list` as JSON; equal for equal rules, on any server. */
  readonly text: string;
  /** The rules in order of precedence. */
  readonly #parsed: readonly ParsedRule[];
  readonly #index: RuleIndex | undefined;
  /** Whether any rule lets the user send or consume. */
  readonly allowsMessages: boolean;

  /** Among rules with the same policy type and resource, the last is kept. @throws ResponseError if one is invalid */
  constructor(rules: readonly Rule[] = []) {
    const unique = new Map(rules.map(parseRule).map((one) => [one.rule.policyType + one.rule.resource, one]));
    this.#parsed = [...unique.values()].sort(byPrecedence);
    this.#index = this.#parsed.length > MAX_SCANNED ? new RuleIndex(this.#parsed.map(keyOf)) : undefined;
    this.allowsMessages = this.#parsed.some(({ type = "Topic", rule: { decision, actions } }) =>
      type === "Topic" && decision === "Allow" && actions.some((one) => ["Pub", "Sub", "All"].includes(one))
    );
    this.text = JSON.stringify(this.list, ["policyType", "resource", "actions", "sourceIps", "decision"]);
  }

  /** Like the constructor, but may return a set that exists. */
  static shared(rules: readonly Rule[]): RuleSet {
    if (rules.length > MAX_SHARED_RULES) return new RuleSet(rules);
    const key = JSON.stringify(rules);
    const set = recentSets.get(key) ?? new RuleSet(rules);
    if (recentSets.size >= MAX_RECENT_SETS) recentSets.clear();
    recentSets.set(key, set);
    return set;
  }

  /** The rules in order of precedence. */
  get list(): Rule[] {
    return this.#parsed.map(({ rule }) => rule);
  }

  /** Whether a rule allows one of the need's actions on some resource. */
  allowsSomewhere(need: Need, ip: Uint8Array): boolean {
    return this.#parsed.some((one) =>
      one.rule.decision === "Allow" && coversAction(one, need) && coversSource(one, ip)
    );
  }

  /** @param ip the caller's address; undefined finds the first rule that could match */
  deciding(need: Need, ip: Uint8Array | undefined): Rule | undefined {
    return this.#firstCovering(need, ip) ?? (need.otherwise && this.deciding(need.otherwise, ip));
  }

  #firstCovering(need: Need, ip: Uint8Array | undefined): Rule | undefined {
    const covers = (one: ParsedRule) =>
      coversResource(one, need) && coversAction(one, need) && coversSource(one, ip);
    const index = this.#index;
    if (index === undefined) return this.#parsed.find(covers)?.rule;
    const first = (name: string) => index.first(name, (position) => covers(this.#parsed[position]));
    return this.#parsed.at(Math.min(first(need.name), need.mqtt ? first(need.mqtt.topic) : Infinity))?.rule;
  }
}

/** @throws ResponseError */
export function parseResource(text: string): Resource {
  if (text === "*") return { type: undefined, name: "", isPrefix: true };
  const [, word, name, star] = /^(\w+):(?=.)(.*?)(\*?)$/.exec(text) ?? [];
  const type = findWord(RESOURCE_TYPES, word);
  if (type === undefined || text.length > MAX_RESOURCE_LENGTH) throw invalid("The resource is null.");
  return { type, name, isPrefix: star !== "" };
}

export function formatResource({ type, name, isPrefix }: Resource): string {
  return type === undefined ? "*" : `${type}:${name}${isPrefix ? "*" : ""}`;
}

function keyOf(resource: Resource): RuleKey {
  return isMqttRule(resource) ? mqttRuleKey(resource) : resource;
}

function parseRule(rule: Rule): ParsedRule {
  const resource = parseResource(rule.resource);
  if (rule.actions.length === 0) throw invalid("The actions is empty.");
  if (rule.sourceIps.length > MAX_SOURCES) throw invalid(`A rule can have ${MAX_SOURCES} addresses at most.`);
  const networks = rule.sourceIps.map(parseNetwork);
  return { ...resource, networks, rule: { ...rule, resource: formatResource(resource) } };
}

function parseNetwork(text: string): Network {
  const [, address = "", bits] = /^([^/]{2,64})(?:\/(\d{1,3}))?$/.exec(text.trim()) ?? [];
  const ip = parseIp(address);
  if (ip === undefined || Number(bits) > ip.length * 8) throw invalid("The source ip is invalid.");
  return { ip, prefixBits: Number(bits ?? ip.length * 8) };
}

/**
 * Custom before Default, a type before `*`, an MQTT topic before a whole topic, a name before a prefix, a longer
 * prefix before a shorter one.
 */
function byPrecedence(a: ParsedRule, b: ParsedRule): number {
  const last = (test: (one: ParsedRule) => boolean) => Number(test(a)) - Number(test(b));
  return last(({ rule }) => rule.policyType === "Default") || last(({ type }) => type === undefined) ||
    last((one) => !isMqttRule(one)) || last(({ isPrefix }) => isPrefix) ||
    (a.isPrefix ? b.name.length - a.name.length : 0) ||
    (a.rule.resource < b.rule.resource ? -1 : 1);
}

function coversResource(resource: Resource, need: Need): boolean {
  if (isMqttRule(resource)) return coversMqttTopic(resource, need);
  const { type, name, isPrefix } = resource;
  return (type ?? need.type) === need.type && (isPrefix ? need.name.startsWith(name) : need.name === name);
}

function coversAction({ rule, isPrefix }: ParsedRule, need: Need): boolean {
  const excludesMessages = isPrefix && rule.decision === "Allow" && isInternalTopic(need);
  return need.actions.some((action) => {
    if (excludesMessages && (action === "Pub" || action === "Sub")) return false;
    return rule.actions.includes(action) || rule.actions.includes("All");
  });
}

function coversSource({ networks }: ParsedRule, ip: Uint8Array | undefined): boolean {
  return networks.length === 0 || ip === undefined || networks.some((network) => contains(network, ip));
}

function contains({ ip: base, prefixBits }: Network, ip: Uint8Array): boolean {
  return base.length === ip.length && base.every((byte, at) => {
    const comparedBits = Math.min(Math.max(prefixBits - at * 8, 0), 8);
    return (byte ^ ip[at]) >> 8 - comparedBits === 0;
  });
}
