// SPDX-License-Identifier: Apache-2.0
/** Requests for the users and rules of ACL 2.0. */
import { asArray } from "../protocol/bodies/json_fields.ts";
import {
  type Acl,
  aclFromJson,
  aclToJson,
  PAGE_COUNT_FIELD,
  PAGE_FIELD,
  type PolicyType,
  subjectOf,
  userFromJson,
  type UserInfo,
} from "../protocol/bodies/users.ts";
import { encodeJson, type Json, parseJson } from "../protocol/java_json.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { type AdminPeer, ask } from "../requests/ask.ts";

export async function createUser(server: AdminPeer, user: UserInfo): Promise<void> {
  await ask(server, RequestCode.AUTH_CREATE_USER, { username: user.username }, encodeJson(user));
}

export async function updateUser(server: AdminPeer, user: UserInfo): Promise<void> {
  await ask(server, RequestCode.AUTH_UPDATE_USER, { username: user.username }, encodeJson(user));
}

/** Also deletes the user's rules. An unknown user is not an error. */
export async function deleteUser(server: AdminPeer, username: string): Promise<void> {
  await ask(server, RequestCode.AUTH_DELETE_USER, { username });
}

/** The result includes the password if a super user asks. */
export async function getUser(server: AdminPeer, username: string): Promise<UserInfo | undefined> {
  const { body } = await ask(server, RequestCode.AUTH_GET_USER, { username });
  return body === null ? undefined : userFromJson(parseJson(body));
}

/** The result includes passwords if a super user asks. */
export function listUsers(server: AdminPeer): Promise<UserInfo[]> {
  return findUsers(server, () => true, Infinity);
}

/** Like `listUsers`, but asks for no further page once it has `enoughCount`. */
export async function findUsers(
  server: AdminPeer,
  matches: (username: string) => boolean,
  enoughCount: number,
): Promise<UserInfo[]> {
  const found: UserInfo[] = [];
  for await (const page of pagesOf(server, RequestCode.AUTH_LIST_USERS)) {
    for (const user of page.map(userFromJson)) if (matches(user.username)) found.push(user);
    if (found.length >= enoughCount) break;
  }
  return found.sort((a, b) => a.username < b.username ? -1 : 1);
}

async function* pagesOf(server: AdminPeer, code: number): AsyncGenerator<Json[]> {
  for (let page = 0, pageCount = 1; page < pageCount; page++) {
    const { body, fields } = await ask(server, code, { [PAGE_FIELD]: String(page) });
    pageCount = Number(fields?.[PAGE_COUNT_FIELD] ?? 1);
    yield asArray(body && parseJson(body));
  }
}

/** Adds rules. Each replaces the user's rule with the same policy type and resource. */
export async function putRules(server: AdminPeer, acl: Acl): Promise<void> {
  const json = aclToJson(acl);
  await ask(server, RequestCode.AUTH_CREATE_ACL, { subject: json.subject }, encodeJson(json));
}

/** Deletes the rule for `resource`, or without it all rules of the user. */
export async function deleteRules(
  server: AdminPeer,
  username: string,
  resource?: string,
  policyType: PolicyType = "Custom",
): Promise<void> {
  const rule = resource === undefined ? {} : { resource, policyType };
  await ask(server, RequestCode.AUTH_DELETE_ACL, { subject: subjectOf(username), ...rule });
}

/** @throws ResponseError if the user is unknown */
export async function getAcl(server: AdminPeer, username: string): Promise<Acl> {
  const { body } = await ask(server, RequestCode.AUTH_GET_ACL, { subject: subjectOf(username) });
  return body === null ? { username, rules: [] } : aclFromJson(parseJson(body));
}

/** The users that have rules. */
export async function listAcls(server: AdminPeer): Promise<Acl[]> {
  const pages: Acl[][] = [];
  for await (const page of pagesOf(server, RequestCode.AUTH_LIST_ACL)) {
    pages.push(page.map((acl) => aclFromJson(acl)));
  }
  return pages.flat();
}
