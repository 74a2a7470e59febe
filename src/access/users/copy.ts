// SPDX-License-Identifier: Apache-2.0
/**
 * Copies a master's users and rules to its slave or a proxy, and back after the loss of a disk. Only the leaves of
 * the `UserTree` that differ are fetched. Apache and older versions send their whole table.
 */
import { asArray, asInteger, asObject, type JsonObject } from "../../protocol/bodies/json_fields.ts";
import { aclFromJson, HIDDEN_PASSWORD, userFromJson } from "../../protocol/bodies/users.ts";
import type { Fields } from "../../protocol/header.ts";
import type { Json } from "../../protocol/java_json.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { refused } from "../../protocol/response_error.ts";
import { COPY_FIELD, decodeSums, IDS_FIELD, MAX_IDS, type Part, PART_FIELD } from "./copy_parts.ts";
import type { Deletion } from "./deletions.ts";
import { changeFromJson, tableFromJson, unsealed, type UserTable } from "./formats.ts";
import { PasswordCipher } from "./password_cipher.ts";
import { isSameUser, parseSecretJson, type User, userOf } from "./user.ts";
import { FAN_OUT, leafOf } from "../../base/collections/sum_tree.ts";
import type { Users } from "./users.ts";

const BRANCHES_PER_REQUEST = 16;
/** Fetched users are saved once there are this many. Smaller copies take effect as a whole. */
const SAVED_USERS = 1000;

/** The sum of the source's deletions when they were last copied. */
const copiedDeletions = new WeakMap<UserTarget, Json>();

export interface UserSource {
  /** The body of a successful response. */
  body(code: number, fields: Fields): Promise<Uint8Array | null>;
}

export type UserTarget = Pick<Users, "tree" | "deletions" | "isEdited" | "get" | "apply">;

/** @param secret signs the requests to the master */
export async function copyUsers(users: UserTarget, master: UserSource, secret: string): Promise<void> {
  const isCopied = await new Copy(users, master, secret, "mirror").run();
  if (!isCopied) {
    throw refused(
      "the master has lost its users, so the slave keeps its own; restore them with rmq user copy",
    );
  }
}

/**
 * Gives a master that has only its configured users those of a slave. Otherwise it would refuse every client,
 * and its next change would overwrite the slave's table.
 * @returns whether users were restored
 */
export async function restoreUsers(users: Users, slave: UserSource, secret: string): Promise<boolean> {
  return !users.isEdited && await new Copy(users, slave, secret, "restore").run();
}

/** The source's users of one leaf. */
interface Fetched {
  /** The own sum when they were asked for. If it differs now, a change has arrived that may be newer. */
  readonly ownSum: number;
  readonly users: readonly User[];
}

class Copy {
  readonly #own: UserTarget;
  readonly #source: UserSource;
  readonly #cipher: PasswordCipher;
  /** A restore keeps the users that the source lacks, unless it knows them as deleted. */
  readonly #mode: "mirror" | "restore";
  /** By leaf, until they are saved. */
  readonly #fetched = new Map<number, Fetched>();
  /** Undefined if the source records none: every user that it lacks then counts as deleted. */
  #deleted: readonly Deletion[] | undefined = [];
  /** A leaf was left for the next copy. */
  #hasSkipped = false;

  constructor(own: UserTarget, source: UserSource, secret: string, mode: "mirror" | "restore") {
    this.#own = own;
    this.#source = source;
    this.#cipher = new PasswordCipher([secret]);
    this.#mode = mode;
  }

  /** @returns false if the source has nothing but its configured users, and they must not replace the own */
  async run(): Promise<boolean> {
    const branchSums = this.#own.tree.branchSums.slice();
    const first = await this.#ask("summary");
    if (asObject(first).part === undefined) return this.#takeWhole(await this.#tableOf(first), branchSums);
    const { isEdited, deletionSum, sums } = this.#opened(first);
    if (!this.#accepts(isEdited === true)) return false;
    const hasNewDeletions = deletionSum !== (copiedDeletions.get(this.#own) ?? 0);
    if (hasNewDeletions) {
      this.#deleted = changeFromJson((await this.#part("deletions")).change, undefined).deleted;
    }
    const branches = decodeSums(sums, FAN_OUT).flatMap((sum, id) => sum === branchSums[id] ? [] : [id]);
    while (branches.length > 0) await this.#fetchBranches(branches.splice(0, BRANCHES_PER_REQUEST));
    // An incomplete table must not look edited: missing users would count as deleted.
    this.#save(isEdited === true);
    if (!this.#hasSkipped) copiedDeletions.set(this.#own, deletionSum);
    return true;
  }

  #accepts(isEdited: boolean): boolean {
    return isEdited || (this.#mode === "mirror" && !this.#own.isEdited);
  }

  async #fetchBranches(branches: readonly number[]): Promise<void> {
    const { leafSums } = this.#own.tree;
    const sums = decodeSums((await this.#part("leaves", branches)).sums, branches.length * FAN_OUT);
    const leaves = sums.flatMap((sum, at) => {
      const id = branches[Math.floor(at / FAN_OUT)] * FAN_OUT + at % FAN_OUT;
      return sum === leafSums[id] ? [] : [id];
    });
    while (leaves.length > 0) {
      const ids = leaves.slice(0, MAX_IDS);
      const ownSums = ids.map((id) => leafSums[id]);
      const { count, change } = await this.#part("users", ids);
      const byLeaf = Map.groupBy(changeFromJson(change, undefined).users, ({ username }) => leafOf(username));
      const served = leaves.splice(0, Math.min(asInteger(count, 0), ids.length));
      if (served.length === 0) throw refused("the copy of the users is malformed");
      served.forEach((id, at) => this.#fetched.set(id, { ownSum: ownSums[at], users: byLeaf.get(id) ?? [] }));
      const userCount = [...this.#fetched.values()].reduce((sum, { users }) => sum + users.length, 0);
      if (userCount >= SAVED_USERS) this.#save(false);
    }
  }

  /** @param branchSums the own ones, when the table was asked for */
  #takeWhole({ users, isEdited, deleted }: UserTable, branchSums: Float64Array): boolean {
    if (!this.#accepts(isEdited)) return false;
    const { tree } = this.#own;
    if (branchSums.some((sum, id) => sum !== tree.branchSums[id])) return true;
    const byLeaf = Map.groupBy(users, ({ username }) => leafOf(username));
    for (const id of [...byLeaf.keys(), ...Array.from(tree.values(), ({ username }) => leafOf(username))]) {
      this.#fetched.set(id, { ownSum: tree.leafSums[id], users: byLeaf.get(id) ?? [] });
    }
    this.#deleted = deleted ?? (isEdited && this.#mode === "mirror" ? undefined : []);
    this.#save(isEdited);
    return true;
  }

  #save(isEdited: boolean): void {
    const own = this.#own;
    const current = [...this.#fetched].filter(([id, { ownSum }]) => ownSum === own.tree.leafSums[id]);
    this.#hasSkipped ||= current.length < this.#fetched.size;
    this.#fetched.clear();
    const users = current.flatMap(([, { users }]) => users).filter((one) =>
      !isSameUser(one, own.get(one.username))
    );
    const missing = current.flatMap(([id, { users }]) =>
      own.tree.leaf(id).filter(({ username }) => !users.some((one) => one.username === username))
    );
    const known = this.#deleted ?? missing.map(({ username, isSuper }): Deletion => [username, isSuper]);
    const removed = missing.map(({ username }) => username)
      .filter((name) => this.#mode === "mirror" || known.some(([deleted]) => deleted === name));
    const gone = new Set(removed);
    const deleted = known.filter(([name]) => !own.deletions.has(name) && (gone.has(name) || !own.get(name)));
    const isNews = users.length + removed.length + deleted.length > 0 || (isEdited && !own.isEdited);
    if (isNews) own.apply({ users, removed, deleted, isEdited });
  }

  async #tableOf(listed: Json): Promise<UserTable> {
    if (!Array.isArray(listed)) return tableFromJson(listed, this.#cipher);
    const infos = listed.map(userFromJson);
    if (infos.every(({ password = HIDDEN_PASSWORD }) => password === HIDDEN_PASSWORD)) {
      throw refused("innerClientAuthenticationCredentials do not name a super user of that broker");
    }
    const acls = asArray(await this.#json(RequestCode.AUTH_LIST_ACL, {})).map((acl) => aclFromJson(acl));
    const rules = new Map(acls.map((acl) => [acl.username, acl.rules]));
    return {
      users: infos.map((info) => userOf(info, rules.get(info.username))),
      isEdited: true,
      deleted: undefined,
    };
  }

  async #part(part: Part, ids?: readonly number[]): Promise<JsonObject> {
    return this.#opened(await this.#ask(part, ids));
  }

  #opened(response: Json): JsonObject {
    return asObject(unsealed(String(asObject(response).part), this.#cipher));
  }

  #ask(part: Part, ids?: readonly number[]): Promise<Json> {
    const fields = { [COPY_FIELD]: "true", [PART_FIELD]: part, ...ids && { [IDS_FIELD]: ids.join() } };
    return this.#json(RequestCode.AUTH_LIST_USERS, fields);
  }

  async #json(code: number, fields: Fields): Promise<Json> {
    const body = await this.#source.body(code, fields);
    return body === null ? [] : parseSecretJson(body);
  }
}
