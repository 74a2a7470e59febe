// SPDX-License-Identifier: Apache-2.0
/** The users of ACL 2.0 with their rules. The cost of a change does not depend on their number. */
import { getLogger } from "@logtape/logtape";
import { messageOf } from "../../base/message_of.ts";
import { refused } from "../../protocol/response_error.ts";
import type { ChangeListener } from "../access.ts";
import { Deletions } from "./deletions.ts";
import { MAX_WHOLE_TABLE_BYTES, type UserChange, type UserTable } from "./formats.ts";
import type { PasswordCipher } from "./password_cipher.ts";
import { bytesOf, byUsername, type User } from "./user.ts";
import { UserLog, type UsersFile } from "./user_log.ts";
import { UserTree } from "./user_tree.ts";

const logger = getLogger(["rmq", "access"]);

/** Two such users still fit in the frame that copies them. */
const MAX_USER_MIB = 4;
/** The file can be twice as large, and is read in one piece. */
const MAX_TABLE_MIB = 512;
/** Up to this size, rewriting the file takes no longer than the sync. */
const MAX_REWRITTEN_BYTES = 32 << 10;
/** The file is rewritten once it is twice as large as its users, and this much more. */
const SLACK_BYTES = 1 << 20;

export const NO_CHANGE: UserChange = { users: [], removed: [], deleted: [], isEdited: false };

/** Every change is durable before it takes effect. */
export class Users {
  /** Only this class changes the tree. */
  readonly tree = new UserTree();
  readonly deletions: Deletions;
  /** See `UserTable`. */
  isEdited = false;
  /** False for a file of a version that recorded none. */
  knowsDeletions = true;
  readonly #path: string;
  readonly #log: UserLog | undefined;
  readonly #superUsers = new Map<string, User>();
  #listeners: ChangeListener[] = [];

  /**
   * @param file undefined for users that are only in memory
   * @param configured the names that the configuration would create
   * @throws Error if the file is unreadable. There is no backup to fall back on: it could restore a right.
   */
  constructor(file?: UsersFile, cipher?: PasswordCipher, configured: ReadonlySet<string> = new Set()) {
    this.deletions = new Deletions(configured);
    this.#path = file?.path ?? "";
    this.#log = file && new UserLog(file, cipher);
    try {
      for (const part of this.#log?.read() ?? []) {
        this.#use({ removed: [], ...part, deleted: part.deleted ?? [] });
        this.knowsDeletions = part.deleted !== undefined;
      }
    } catch (error) {
      throw new Error(`${this.#path} can't be read: ${messageOf(error)}`);
    }
  }

  /** All users, sorted. Only for a table that `isSmall`. */
  get table(): UserTable {
    return { ...this.#rest, users: [...this.tree.values()].sort(byUsername) };
  }

  /** Whether older versions can read and copy the table. */
  get isSmall(): boolean {
    return this.tree.byteCount <= MAX_WHOLE_TABLE_BYTES;
  }

  get hasPlainPasswords(): boolean {
    return this.#log?.hasPlainPasswords ?? false;
  }

  get(username: string): User | undefined {
    return this.tree.get(username);
  }

  /** The super users that are enabled. */
  get superUsers(): User[] {
    return [...this.#superUsers.values()];
  }

  /** Calls `listener` after a change that may take a right away. A new user takes none. */
  onChange(listener: ChangeListener): void {
    this.#listeners.push(listener);
  }

  /** For a server that reopens, and keeps its users. */
  removeListeners(): void {
    this.#listeners = [];
  }

  /** @throws ResponseError if the user or the table would be too large, or can't be written */
  put(user: User): void {
    const old = this.get(user.username);
    const moreBytes = bytesOf(user) - (old === undefined ? 0 : bytesOf(old));
    if (moreBytes > 0 && bytesOf(user) > MAX_USER_MIB << 20) {
      throw refused(`the rules of one user are limited to ${MAX_USER_MIB} MiB`);
    }
    if (moreBytes > 0 && this.tree.byteCount + moreBytes > MAX_TABLE_MIB << 20) {
      throw refused(`users and rules are limited to ${MAX_TABLE_MIB} MiB`);
    }
    this.apply({ ...NO_CHANGE, users: [user], isEdited: true });
  }

  delete(username: string): void {
    const isLasting = this.get(username)?.isSuper ?? false;
    this.apply({ users: [], removed: [username], deleted: [[username, isLasting]], isEdited: true });
  }

  /** @throws ResponseError if it can't be written */
  apply(change: UserChange): void {
    const replacing = change.users.filter(({ username }) => this.get(username) !== undefined);
    const keepsStatuses = change.removed.length === 0 && (this.isEdited || !change.isEdited) &&
      !replacing.some(({ isDisabled }) => isDisabled);
    this.#writing((log) => this.#save(log, change));
    this.#use(change);
    this.knowsDeletions = true;
    this.#compactIfLarge();
    if (replacing.length > 0 || !keepsStatuses) {
      this.#listeners.forEach((listener) => listener(keepsStatuses));
    }
  }

  /** Writes the file anew, with the current key. @throws ResponseError if that fails */
  rewrite(): void {
    this.#writing((log) => this.#writeAll(log));
  }

  /** Ends a rewrite in the background, for a server that lets go of its files. */
  cancelRewrite(): void {
    this.#log?.cancelRewrite();
  }

  /** Leaves a file that older versions can read, if the table is small. Never throws: the file is valid as it is. */
  close(): void {
    this.cancelRewrite();
    try {
      if (this.#log?.hasChanges && this.isSmall) this.#writeAll(this.#log);
    } catch (error) {
      this.#logFailedRewrite(error);
    }
  }

  get #rest(): UserTable {
    return { users: [], isEdited: this.isEdited, deleted: this.deletions.list };
  }

  #writing(write: (log: UserLog) => void): void {
    try {
      if (this.#log !== undefined) write(this.#log);
    } catch (error) {
      throw refused(`${this.#path} can't be written: ${messageOf(error)}`);
    }
  }

  #save(log: UserLog, change: UserChange): void {
    if (this.tree.byteCount <= MAX_REWRITTEN_BYTES) {
      const changed = new Users(undefined, undefined, this.deletions.configured);
      changed.#use({ ...NO_CHANGE, ...this.table, deleted: this.deletions.list });
      changed.#use(change);
      return changed.#writeAll(log);
    }
    if (!log.canAppend) this.#writeAll(log);
    log.append(change);
  }

  #writeAll(log: UserLog): void {
    if (this.isSmall) log.writeTable(this.table);
    else log.writeBatches(this.#rest, this.tree.values(), this.tree.byteCount);
  }

  #compactIfLarge(): void {
    const log = this.#log;
    const { byteCount } = this.tree;
    if (log === undefined || log.isRewriting || log.weightBytes <= 2 * byteCount + SLACK_BYTES) return;
    log.writeInBackground(this.#rest, this.tree.values(), byteCount).catch((error) =>
      this.#logFailedRewrite(error)
    );
  }

  #logFailedRewrite(error: unknown): void {
    logger.error("{path} can't be rewritten: {problem}", { path: this.#path, problem: messageOf(error) });
  }

  #use({ users, removed, deleted, isEdited }: UserChange): void {
    this.isEdited ||= isEdited;
    for (const name of removed) {
      this.tree.delete(name);
      this.#superUsers.delete(name);
    }
    for (const user of users) {
      this.tree.set(user);
      this.deletions.remove(user.username);
      if (user.isSuper && !user.isDisabled) this.#superUsers.set(user.username, user);
      else this.#superUsers.delete(user.username);
    }
    for (const deletion of deleted) if (this.get(deletion[0]) === undefined) this.deletions.add(deletion);
  }
}
