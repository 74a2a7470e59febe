// SPDX-License-Identifier: Apache-2.0
/** One user of ACL 2.0. */
import { HIDDEN_PASSWORD, invalid, type Rule, type UserInfo } from "../../protocol/bodies/users.ts";
import { MalformedError } from "../../protocol/header.ts";
import { type Json, parseJson } from "../../protocol/java_json.ts";
import type { Identity } from "../scheme.ts";
import { RuleSet } from "./rules.ts";

const MAX_TEXT_LENGTH = 256;
const OVERHEAD_BYTES = 96;

export interface User extends Identity {
  readonly username: string;
  readonly rules: RuleSet;
}

/** @throws ResponseError if the password or a rule is invalid */
export function userOf(
  { username, password = "", userType, userStatus }: UserInfo,
  rules: readonly Rule[] = [],
): User {
  if (password.trim() === "" || password === HIDDEN_PASSWORD) throw invalid("password can not be blank");
  if (Math.max(username.length, password.length) > MAX_TEXT_LENGTH) {
    throw invalid(`User names and passwords can have ${MAX_TEXT_LENGTH} characters at most.`);
  }
  const [isSuper, isDisabled] = [userType === "Super", userStatus === "disable"];
  return { username, secret: password, isSuper, isDisabled, rules: RuleSet.shared(rules) };
}

/** Describes a user without the password. */
export function infoOf({ username, isSuper, isDisabled }: User): UserInfo {
  return { userStatus: isDisabled ? "disable" : "enable", userType: isSuper ? "Super" : "Normal", username };
}

export function isSameUser(a: User, b: User | undefined): boolean {
  return a.secret === b?.secret && a.isSuper === b.isSuper && a.isDisabled === b.isDisabled &&
    a.rules.text === b.rules.text;
}

/** About what the user takes in a file or a response. */
export function bytesOf({ username, secret, rules }: User): number {
  return OVERHEAD_BYTES + username.length + secret.length + rules.text.length;
}

export function byUsername(a: User, b: User): number {
  return a.username < b.username ? -1 : 1;
}

/** Like `parseJson`, but an error never quotes the text. */
export function parseSecretJson(bytes: Uint8Array | string | null): Json {
  try {
    return parseJson(bytes ?? "");
  } catch {
    throw new MalformedError("the content is not valid JSON");
  }
}
