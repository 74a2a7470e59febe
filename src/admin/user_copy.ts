// SPDX-License-Identifier: Apache-2.0
/** Copies users with their rules from one server to others. */
import { HIDDEN_PASSWORD, type Rule, type UserInfo } from "../protocol/bodies/users.ts";
import type { AdminPeer } from "../requests/ask.ts";
import { createUser, deleteRules, getAcl, getUser, listUsers, putRules, updateUser } from "./users.ts";

export type UsersWithRules = ReadonlyMap<UserInfo, readonly Rule[]>;

/** @throws Error unless the caller is a super user */
export async function readUsers(source: AdminPeer): Promise<UsersWithRules> {
  const users = new Map<UserInfo, readonly Rule[]>();
  for (const user of await listUsers(source)) {
    if (user.password === HIDDEN_PASSWORD) throw new Error("only a super user can copy users.");
    users.set(user, (await getAcl(source, user.username)).rules);
  }
  return users;
}

/** Overwrites users of the same name, and keeps the others. */
export async function writeUsers(server: AdminPeer, users: UsersWithRules): Promise<void> {
  for (const [user, rules] of users) await overwrite(server, user, rules);
}

/** Adds rules before it deletes any, so that running clients keep the rights that stay. */
async function overwrite(server: AdminPeer, user: UserInfo, rules: readonly Rule[]): Promise<void> {
  const { username } = user;
  await (await getUser(server, username) === undefined ? createUser : updateUser)(server, user);
  if (rules.length > 0) await putRules(server, { username, rules });
  for (const { resource, policyType } of (await getAcl(server, username)).rules) {
    const stays = rules.some((rule) => rule.resource === resource && rule.policyType === policyType);
    if (!stays) await deleteRules(server, username, resource, policyType);
  }
}
