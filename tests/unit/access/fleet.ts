// SPDX-License-Identifier: Apache-2.0
/** Many users with the same rule, and copies of them without a network. */
import { copyUsers, type UserSource } from "../../../src/access/users/copy.ts";
import { copyOf } from "../../../src/access/users/copy_parts.ts";
import { userOf } from "../../../src/access/users/user.ts";
import { NO_CHANGE, type Users } from "../../../src/access/users/users.ts";
import { allow } from "./closed_broker.ts";

const SECRET = "the secret of the copy";
const BATCH = 10_000;

export const deviceAt = (index: number) => `device-${String(index).padStart(7, "0")}`;

export function device(index: number, password = `password-${index}`.padEnd(32, "x")) {
  return userOf({ username: deviceAt(index), password }, [allow("Topic:devices/%c/*", "Pub", "Sub")]);
}

export function addFleet(users: Users, size: number): Users {
  for (let from = 0; from < size; from += BATCH) {
    const batch = Array.from({ length: Math.min(BATCH, size - from) }, (_, at) => device(from + at));
    users.apply({ ...NO_CHANGE, users: batch, isEdited: true });
  }
  return users;
}

/** @param onResponse called before the copy gets each response */
export function copyFleet(to: Users, from: Users, onResponse: (byteCount: number) => void = () => {}) {
  const source: UserSource = {
    body(_, fields) {
      const body = copyOf(from, fields, SECRET);
      onResponse(body.length);
      return Promise.resolve(body);
    },
  };
  return copyUsers(to, source, SECRET);
}
