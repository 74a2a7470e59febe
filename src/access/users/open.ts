// SPDX-License-Identifier: Apache-2.0
/** Opens the users of a server, and adds those from Apache's store, ACL 1.0 and the configuration. */
import {
  closeSync,
  existsSync,
  fsyncSync,
  ftruncateSync,
  openSync,
  readFileSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { getLogger } from "@logtape/logtape";
import { flushDriveCache } from "../../base/runtime/drive_cache.ts";
import { messageOf } from "../../base/message_of.ts";
import { printable } from "../../base/text/printable.ts";
import { replaceSecretFile } from "../../base/os/replace_file.ts";
import type { Credentials } from "../../remoting/signature.ts";
import type { Deletion } from "./deletions.ts";
import { configuredCipher } from "./password_cipher.ts";
import { type User, userOf } from "./user.ts";
import type { UsersFile } from "./user_log.ts";
import { Users } from "./users.ts";

const logger = getLogger(["rmq", "access"]);

export interface UserSettings {
  readonly initialUser: Credentials | undefined;
  readonly innerCredentials: Credentials | undefined;
  readonly passwordKeyFile: string;
}

export function usersOnDisk(path: string): UsersFile {
  return {
    path,
    read: () => existsSync(path) ? readFileSync(path) : undefined,
    write: (content) => replaceSecretFile(path, content),
    append(content, position) {
      const file = openSync(path, "a");
      try {
        ftruncateSync(file, position);
        writeFileSync(file, content);
        fsyncSync(file);
        flushDriveCache(file);
      } finally {
        closeSync(file);
      }
    },
  };
}

/**
 * @param migrated the accounts of ACL 1.0; an existing user of the same name stays as it is, and a deleted one
 *   stays deleted
 * @param onImportError without it, the error is thrown if Apache's users can't be read
 * @param kept the users of the server's last opening, if it has kept them
 */
export async function openUsers(
  file: UsersFile,
  settings: UserSettings,
  migrated: readonly User[],
  onImportError?: (error: unknown) => User[],
  kept?: Users,
): Promise<Users> {
  const cipher = configuredCipher(settings.passwordKeyFile);
  const seeds = [...migrated, ...configuredUsers(settings)];
  const users = kept ?? new Users(file, cipher, new Set(seeds.map(({ username }) => username)));
  users.removeListeners();
  const taken = users.isEdited ? [] : await takeOver(dirname(file.path)).catch(onImportError);
  const presumed = users.knowsDeletions ? [] : presumedDeleted(users, seeds, settings);
  const isDeleted = (name: string) => users.deletions.has(name) || presumed.includes(name);
  warnOfDeleted(seeds.filter(({ username }) => isDeleted(username)));
  const fresh = seeds.filter(({ username }) => !isDeleted(username) && users.get(username) === undefined);
  if (users.tree.size + fresh.length + taken.length === 0) return users;
  if (fresh.length + taken.length > 0 || !users.knowsDeletions) {
    const deleted = presumed.map((name): Deletion => [name, true]);
    users.apply({ users: [...fresh, ...taken], removed: [], deleted, isEdited: taken.length > 0 });
  }
  if (cipher !== undefined && (cipher.hasUsedFormerKey || users.hasPlainPasswords)) users.rewrite();
  if (cipher === undefined) {
    logger.warn("the passwords in {path} are not encrypted: set passwordKeyFile", { path: file.path });
  }
  const inner = settings.innerCredentials;
  if (
    inner !== undefined && !isDeleted(inner.accessKey) &&
    users.get(inner.accessKey)?.secret !== inner.secretKey
  ) {
    logger.warn("innerClientAuthenticationCredentials and the user {name} have different passwords", {
      name: inner.accessKey,
    });
  }
  return users;
}

/**
 * Older versions recorded no deletions, and created these users at every start. So one that is missing was
 * deleted since, unless the configuration is new. The server's own user is spared: replication needs it.
 */
function presumedDeleted(users: Users, seeds: readonly User[], { innerCredentials }: UserSettings): string[] {
  if (!users.isEdited || users.superUsers.length === 0) return [];
  return seeds.map(({ username }) => username)
    .filter((name) => users.get(name) === undefined && name !== innerCredentials?.accessKey);
}

function warnOfDeleted(seeds: readonly User[]): void {
  if (seeds.length === 0) return;
  logger.warn(
    "the configuration names users that were deleted, and they are not created again: {names}. " +
      "Use rmq user create, or a new name in initAuthenticationUser",
    { names: printable(seeds.map(({ username }) => username).join(", ")) },
  );
}

function configuredUsers({ initialUser, innerCredentials }: UserSettings): User[] {
  return [innerCredentials, initialUser].filter((keys) => keys !== undefined)
    .map(({ accessKey, secretKey }) =>
      userOf({ username: accessKey, password: secretKey, userType: "Super" })
    );
}

async function takeOver(directory: string): Promise<User[]> {
  if (!existsSync(join(directory, "users", "CURRENT"))) return [];
  const { readApacheUsers } = await import("./apache_users.ts");
  try {
    const users = readApacheUsers(directory);
    logger.info("took over {count} users of Apache RocketMQ from {directory}", {
      count: users.length,
      directory,
    });
    return users;
  } catch (cause) {
    const advice = "Move users/ and acls/ away to start without them";
    throw new Error(`Apache's users in ${directory} can't be read: ${messageOf(cause)}. ${advice}`, {
      cause,
    });
  }
}
