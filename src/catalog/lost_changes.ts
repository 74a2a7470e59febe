// SPDX-License-Identifier: Apache-2.0
/**
 * Describes what a copy of the catalog has, unlike the one that replaces it in a recovery. The state at which the two
 * parted is gone, so a difference may also come from a change of the other copy.
 */
import { copyUsers, type UserSource } from "../access/users/copy.ts";
import { MAX_DELETIONS } from "../access/users/deletions.ts";
import type { UserChange } from "../access/users/formats.ts";
import type { User } from "../access/users/user.ts";
import type { Users } from "../access/users/users.ts";
import { describeQuota, type QuotaTable } from "../protocol/bodies/quotas.ts";
import type { RowChanges, RowTree } from "./rows.ts";

/** Deleted users come first. Only the users that differ are fetched. */
export async function lostUserChanges(own: Users, other: UserSource, secret: string): Promise<string[]> {
  const deletions: string[] = [];
  const changes: string[] = [];
  const additions: string[] = [];
  const mayForgetDeletions = own.deletions.list.length >= MAX_DELETIONS;
  const describe = ({ users, removed, deleted }: UserChange) => {
    for (const user of users) {
      const { username } = user;
      const known = own.get(username);
      if (known !== undefined) {
        for (const text of differencesOf(known, user)) changes.push(`user ${username}: ${text}`);
      } else if (own.deletions.has(username)) deletions.push(`user ${username}: deleted`);
      else if (mayForgetDeletions) changes.push(`user ${username}: absent`);
    }
    const deletedByOther = new Set(deleted.map(([name]) => name));
    for (const name of removed) if (!deletedByOther.has(name)) additions.push(`user ${name}: present`);
  };
  const { tree, deletions: ownDeletions } = own;
  const preview = { tree, deletions: ownDeletions, isEdited: false, get: own.get.bind(own), apply: describe };
  await copyUsers(preview, other, secret);
  return [deletions, changes, additions].flatMap((texts) => texts.sort());
}

function differencesOf(own: User, other: User): string[] {
  const texts: string[] = [];
  if (own.isDisabled !== other.isDisabled) texts.push(own.isDisabled ? "disabled" : "enabled");
  if (own.isSuper !== other.isSuper) texts.push(own.isSuper ? "a super user" : "not a super user");
  if (own.secret !== other.secret) texts.push("another password");
  const [ownRules, otherRules] = [rulesOf(own), rulesOf(other)];
  for (const rule of otherRules) if (!ownRules.has(rule)) texts.push(`without the rule ${rule}`);
  for (const rule of ownRules) if (!otherRules.has(rule)) texts.push(`with the rule ${rule}`);
  return texts;
}

function rulesOf({ rules }: User): Set<string> {
  return new Set(rules.list.map(({ decision, actions, resource, sourceIps, policyType }) => {
    const from = sourceIps.length > 0 ? ` from ${sourceIps.join(",")}` : "";
    return `${decision} ${actions.join(",")} on ${resource}${from}${
      policyType === "Default" ? " by default" : ""
    }`;
  }));
}

export function lostQuotaChanges(own: QuotaTable, other: QuotaTable): string[] {
  const [ownLimits, otherLimits] = [limitsByQuota(own), limitsByQuota(other)];
  return [...new Set([...ownLimits.keys(), ...otherLimits.keys()])]
    .filter((quota) => ownLimits.get(quota) !== otherLimits.get(quota))
    .map((quota) => `${quota}: ${ownLimits.get(quota) ?? "absent"}`).sort();
}

function limitsByQuota({ quotas }: QuotaTable): Map<string, string> {
  return new Map(quotas.map((quota) => [
    describeQuota(quota),
    Object.entries(quota.limits).map((pair) => pair.join("=")).join(" "),
  ]));
}

/** @param changes what would make `own` equal to the other copy */
export function lostRowChanges(own: RowTree, changes: RowChanges): string[] {
  return Array.from(changes, ([key, text]) => {
    if (own.get(key) === undefined) return `${key}: absent`;
    return `${key}: ${text === undefined ? "present" : "other settings or sets"}`;
  }).sort();
}
