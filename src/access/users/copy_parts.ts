// SPDX-License-Identifier: Apache-2.0
/** What a server tells a super user who copies its users. Everything is encrypted with that user's password. */
import { Buffer } from "node:buffer";
import type { Fields } from "../../protocol/header.ts";
import { refused } from "../../protocol/response_error.ts";
import { encodeChange, encodeTable } from "./formats.ts";
import { PasswordCipher } from "./password_cipher.ts";
import { bytesOf, type User } from "./user.ts";
import { FAN_OUT } from "../../base/collections/sum_tree.ts";
import { NO_CHANGE, type Users } from "./users.ts";

/** Asks AUTH_LIST_USERS for a copy. Apache ignores it, and an older rmq responds with the whole table. */
export const COPY_FIELD = "encryptedTable";
/** With `COPY_FIELD`: one `Part` instead of the whole table. */
export const PART_FIELD = "part";
/** With `PART_FIELD`: the branches or leaves, separated by commas. */
export const IDS_FIELD = "ids";
export const MAX_IDS = FAN_OUT;

/**
 * - `summary`: `isEdited`, `deletionSum`, and the `sums` of all branches
 * - `leaves`: the `sums` of the leaves of some branches
 * - `users`: a `change` with the users of some leaves, and the `count` of those that it had room for
 * - `deletions`: a `change` with the deleted names
 */
export type Part = "summary" | "leaves" | "users" | "deletions";

/** The size of the users in one response, unless a single leaf has more. */
const PAGE_BYTES = 256 << 10;

/** @throws ResponseError */
export function copyOf(users: Users, fields: Fields, secret: string): Uint8Array {
  const cipher = new PasswordCipher([secret]);
  const part = fields[PART_FIELD];
  if (part !== undefined) {
    return Buffer.from(JSON.stringify({ part: cipher.encrypt(encodePart(users, part, idsIn(fields))) }));
  }
  if (!users.isSmall) {
    throw refused("there are too many users to copy them in one piece; upgrade this server");
  }
  return encodeTable(users.table, cipher);
}

function encodePart({ tree, deletions, isEdited }: Users, part: string, ids: readonly number[]): string {
  switch (part) {
    case "summary":
      return JSON.stringify({ isEdited, deletionSum: deletions.sum, sums: encodeSums([tree.branchSums]) });
    case "leaves":
      return JSON.stringify({
        sums: encodeSums(ids.map((id) => tree.leafSums.subarray(id * FAN_OUT, (id + 1) * FAN_OUT))),
      });
    case "users": {
      const leaves = firstPage(ids.map((id) => tree.leaf(id)));
      return `{"count":${leaves.length},"change":${encodeChange({ ...NO_CHANGE, users: leaves.flat() })}}`;
    }
    case "deletions":
      return `{"change":${encodeChange({ ...NO_CHANGE, deleted: deletions.list })}}`;
    default:
      throw refused(`the part "${part.slice(0, 64)}" of the users is unknown`);
  }
}

function firstPage(leaves: readonly (readonly User[])[]): (readonly User[])[] {
  let byteCount = 0;
  const endAt = leaves.findIndex((leaf) => {
    byteCount += leaf.reduce((sum, user) => sum + bytesOf(user), 0);
    return byteCount > PAGE_BYTES;
  });
  return leaves.slice(0, endAt < 0 ? undefined : Math.max(1, endAt));
}

function idsIn(fields: Fields): number[] {
  const ids = fields[IDS_FIELD]?.split(",", MAX_IDS + 1).map(Number) ?? [];
  if (ids.length <= MAX_IDS && ids.every((id) => Number.isInteger(id) && id >= 0)) return ids;
  throw refused(`${IDS_FIELD} must be up to ${MAX_IDS} whole numbers`);
}

export function encodeSums(runs: readonly Float64Array[]): string {
  const bytes = Buffer.alloc(runs.length * FAN_OUT * 8);
  runs.forEach((sums, run) => sums.forEach((sum, at) => bytes.writeDoubleBE(sum, (run * FAN_OUT + at) * 8)));
  return bytes.toString("base64");
}

/** @throws ResponseError unless there are `count` of them */
export function decodeSums(text: unknown, count: number): number[] {
  const bytes = Buffer.from(String(text), "base64");
  if (bytes.length !== count * 8) throw refused("the copy of the users is malformed");
  return Array.from({ length: count }, (_, at) => bytes.readDoubleBE(at * 8));
}
