// SPDX-License-Identifier: Apache-2.0
/** Users that the configuration names are created unless they were deleted. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { copyUsers, restoreUsers, type UserSource } from "../../../src/access/users/copy.ts";
import { encodeTable } from "../../../src/access/users/formats.ts";
import { openUsers } from "../../../src/access/users/open.ts";
import { userOf } from "../../../src/access/users/user.ts";
import type { UsersFile } from "../../../src/access/users/user_log.ts";
import type { Users } from "../../../src/access/users/users.ts";
import { logged } from "../../harness/logged.ts";
import { inDirectory } from "./closed_broker.ts";

const keysOf = (name: string) => ({ accessKey: name, secretKey: `password-of-${name}` });
const userNamed = (username: string) => userOf({ username, password: "secret", userType: "Super" });
const namesIn = ({ table }: Users) => table.users.map(({ username }) => username).join();

function newFile(content?: Uint8Array): UsersFile {
  return {
    path: "/nowhere/users.json",
    read: () => content,
    write(written) {
      content = written;
    },
  };
}

function open(file: UsersFile, first = "root", migrated: readonly string[] = []): Promise<Users> {
  const settings = { initialUser: keysOf(first), innerCredentials: keysOf("inner"), passwordKeyFile: "" };
  return openUsers(file, settings, migrated.map(userNamed));
}

/** The table as a release wrote and sent it, without deletions. */
function releasedTable(...names: string[]): Buffer {
  const users = names.map((username) => ({ userStatus: "enable", userType: "Super", username, rules: [] }));
  const passwords = Object.fromEntries(names.map((name) => [name, "secret"]));
  return Buffer.from(JSON.stringify({ isEdited: true, users, passwords }));
}

const sourceOf = (body: Uint8Array): UserSource => ({ body: () => Promise.resolve(body) });

async function withoutRoot(file = newFile()): Promise<Users> {
  const users = await open(file);
  users.put(userNamed("admin"));
  users.delete("root");
  return users;
}

test("a deleted first user or migrated account stays deleted, and a new name is the way back in", async () => {
  const file = newFile();
  await withoutRoot(file);
  (await open(file, "root", ["old", "kept"])).delete("old");
  assert.equal(namesIn(await open(file, "root", ["old", "kept", "new"])), "admin,inner,kept,new");
  const users = await open(file, "rescue");
  assert.equal(users.get("rescue")?.isSuper, true);
  users.put(userNamed("root"));
  assert.deepEqual((await open(file)).table.deleted, [["old", true]]);
});

test("a slave learns of a deletion from its master, also from one that keeps no record of it", async () => {
  for (const table of [encodeTable((await withoutRoot()).table), releasedTable("admin", "inner")]) {
    const file = newFile();
    await copyUsers(await open(file), sourceOf(table), "");
    assert.equal(namesIn(await open(file)), "admin,inner");
  }
});

test("a new first user that a slave loses to its master's table is created when the slave is promoted", async () => {
  const file = newFile();
  const slave = await open(file, "rescue");
  await copyUsers(slave, sourceOf(encodeTable((await withoutRoot()).table)), "");
  assert.equal(namesIn(slave), "admin,inner");
  assert.equal(namesIn(await open(file, "rescue")), "admin,inner,rescue");
});

test("a master with a new disk drops the first user that its slave knows as deleted", async () => {
  const file = newFile();
  await restoreUsers(await open(file), sourceOf(encodeTable((await withoutRoot()).table)), "");
  assert.equal(namesIn(await open(file)), "admin,inner");
});

test("a first user that an edited table of a release lacks counts as deleted", async () => {
  const file = newFile(releasedTable("admin"));
  assert.equal(namesIn(await open(file, "root", ["old"])), "admin,inner");
  assert.equal(namesIn(await open(file, "root", ["old"])), "admin,inner");
  assert.equal(namesIn(await open(file, "rescue")), "admin,inner,rescue");
  assert.equal(namesIn(await open(newFile(releasedTable()))), "inner,root");
});

test("a start writes only what is new, and configured users alone don't make a table edited", async () => {
  const file = newFile();
  const empty = await openUsers(file, {
    initialUser: undefined,
    innerCredentials: undefined,
    passwordKeyFile: "",
  }, []);
  assert.deepEqual([empty.tree.size, file.read()], [0, undefined]);
  assert.equal((await open(file)).isEdited, false);
  const content = file.read();
  await open(file);
  assert.equal(file.read(), content);
});

test("a table of a release that was never edited has lost no user, and learns to record deletions", async () => {
  const unedited = Buffer.from(releasedTable("admin").toString().replace("true", "false"));
  assert.equal(namesIn(await open(newFile(unedited))), "admin,inner,root");
  const file = newFile(releasedTable("inner", "root"));
  assert.ok((await open(file)).knowsDeletions);
  assert.equal(namesIn(await open(file, "rescue")), "inner,rescue,root");
});

test("users that a reopening server keeps forget the listeners of its last opening", async () => {
  const kept = await open(newFile());
  kept.onChange(() => assert.fail("a listener of the last opening"));
  const settings = { initialUser: undefined, innerCredentials: undefined, passwordKeyFile: "" };
  assert.equal(await openUsers(newFile(), settings, [], undefined, kept), kept);
  kept.delete("root");
});

test("a start warns of passwords in clear, of deleted users in the configuration, and of an outdated inner password", async () => {
  const file = newFile();
  const warningsAfter = async (change: (users: Users) => void) => {
    change(await open(file));
    return (await logged(() => open(file))).map((line) =>
      /not encrypted|different passwords|again: [\w, ]+/.exec(line)![0]
    );
  };
  assert.deepEqual(await warningsAfter(() => {}), ["not encrypted"]);
  assert.deepEqual(await warningsAfter((users) => users.put(userNamed("inner"))), [
    "not encrypted",
    "different passwords",
  ]);
  assert.deepEqual(await warningsAfter((users) => (users.put(userNamed("admin")), users.delete("inner"))), [
    "again: inner",
    "not encrypted",
  ]);
});

test("with a key, the file is written again only for a new key, and keys may have blanks around them", () =>
  inDirectory(async (directory) => {
    const [file, passwordKeyFile] = [newFile(), join(directory, "key")];
    const isWritten = async (keys: string) => {
      writeFileSync(passwordKeyFile, keys);
      const content = file.read();
      assert.deepEqual(
        await logged(() =>
          openUsers(file, { initialUser: keysOf("root"), innerCredentials: undefined, passwordKeyFile }, [])
        ),
        [],
      );
      return file.read() !== content;
    };
    const [a, b] = ["a", "b"].map((letter) => letter.repeat(32));
    assert.deepEqual([
      await isWritten(a),
      await isWritten(` ${a} \r\n ${b}\n`),
      await isWritten(`${b} \n\n ${a}`),
      await isWritten(b),
    ], [true, false, true, false]);
    await assert.rejects(isWritten(`${b}\n${a.slice(1)}`), {
      message: new RegExp(`^${passwordKeyFile}: a key needs at least 32`),
    });
  }));

test("only the missing first users of a release's table count as deleted, and lastingly", async () => {
  const users = await open(newFile(releasedTable("admin", "kept")), "root", ["kept"]);
  assert.deepEqual([users.deletions.list, namesIn(users)], [[["root", true]], "admin,inner,kept"]);
});
