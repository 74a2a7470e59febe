// SPDX-License-Identifier: Apache-2.0
/** The file of users as a table with changes: what it tells its owner, and its rewrite in the background. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { join } from "node:path";
import { test } from "node:test";
import { copyOf } from "../../../src/access/users/copy_parts.ts";
import {
  changeFromJson,
  encodeChange,
  encodeTable,
  tableFromJson,
  type UserChange,
  type UserTable,
} from "../../../src/access/users/formats.ts";
import { usersOnDisk } from "../../../src/access/users/open.ts";
import { PasswordCipher } from "../../../src/access/users/password_cipher.ts";
import { bytesOf, type User, userOf } from "../../../src/access/users/user.ts";
import { UserLog, type UsersFile } from "../../../src/access/users/user_log.ts";
import { NO_CHANGE, Users } from "../../../src/access/users/users.ts";
import { parseJson } from "../../../src/protocol/java_json.ts";
import { logged } from "../../harness/logged.ts";
import { turns, until } from "../../harness/until.ts";
import { allow, inDirectory } from "./closed_broker.ts";

const CIPHER = new PasswordCipher(["k".repeat(32)]);
const NO_USERS: UserTable = { users: [], isEdited: true, deleted: [] };
const user = (username: string, kb = 0): User => ({
  ...userOf({ username, password: "secret" }),
  secret: "secret".padEnd(kb << 10, "x"),
});
const putting = (...users: User[]): UserChange => ({ ...NO_CHANGE, users });

function newFile() {
  const file = {
    path: "users.json",
    content: undefined as Buffer | undefined,
    writeCount: 0,
    read: () => file.content,
    write(content: Uint8Array) {
      file.writeCount++;
      file.content = Buffer.from(content);
    },
    append(content: Uint8Array, position: number) {
      file.content = Buffer.concat([file.content!.subarray(0, position), content]);
    },
  };
  return file;
}

function reopened(file: UsersFile, cipher?: PasswordCipher) {
  const log = new UserLog(file, cipher);
  return { log, names: Array.from(log.read(), ({ users }) => users.map(({ username }) => username).join()) };
}

test("a log knows the same of its file after a write as after a start", () => {
  for (const cipher of [undefined, CIPHER]) {
    const file = newFile();
    const { log, names } = reopened(file, cipher);
    const stateOf = (
      { canAppend, hasChanges, hasPlainPasswords, weightBytes }: UserLog,
    ) => [canAppend, hasChanges, hasPlainPasswords, weightBytes];
    const assertState = (hasChanges: boolean, weightBytes: number) => {
      for (const one of [log, reopened(file, cipher).log]) {
        assert.deepEqual(stateOf(one), [true, hasChanges, cipher === undefined, weightBytes]);
      }
    };
    const userBytes = bytesOf(user("a"));
    assert.deepEqual([names, stateOf(log)], [[], [false, false, false, 0]]);
    log.writeTable({ ...NO_USERS, users: [user("a")] });
    assertState(false, userBytes);
    log.append(putting(user("b"), user("c")));
    assertState(true, 3 * userBytes);
    log.append({ ...NO_CHANGE, removed: ["a", "b"], deleted: [["a", false]] });
    assertState(true, 3 * userBytes + 3 * 128);
    log.writeBatches(NO_USERS, [user("c")], userBytes);
    assertState(true, userBytes);
  }
});

test("one password in clear is noticed, in the table or in a change", () => {
  for (const [ofTable, ofChange] of [[undefined, CIPHER], [CIPHER, undefined]]) {
    const file = newFile();
    new UserLog(file, ofTable).writeTable(NO_USERS);
    const change = newFile();
    const log = new UserLog(change, ofChange);
    log.writeTable(NO_USERS);
    const { length } = change.content!;
    log.append(putting(user("a")));
    file.append(change.content!.subarray(length), file.content!.length);
    assert.ok(reopened(file, CIPHER).log.hasPlainPasswords);
  }
});

test("a first change that a power cut has left as zeros or without its content is replaced by the next", () => {
  for (const torn of ["\0\0\0", "\0\x1e", "\x1e", "\x1e00000000\n", "\x1e\n"]) {
    const file = newFile();
    new UserLog(file, undefined).writeTable({ ...NO_USERS, users: [user("a")] });
    file.append(Buffer.from(torn), file.content!.length);
    const { log } = reopened(file);
    assert.ok(log.hasChanges, "an older version can't read this file");
    log.append(putting(user("b")));
    assert.deepEqual(reopened(file).names, ["a", "b"]);
  }
});

test("a rewrite takes a turn for every 256 KiB, and keeps the changes that are appended meanwhile", async () => {
  const file = newFile();
  const { log } = reopened(file);
  log.writeTable(NO_USERS);
  assert.ok(!log.isRewriting);
  const rewrite = log.writeInBackground(
    NO_USERS,
    ["a", "b", "c", "d", "e"].map((name) => user(name, 128)),
    1000,
  );
  log.append(putting(user("late")));
  assert.deepEqual([log.isRewriting, reopened(file).names], [true, ["", "late"]]);
  await rewrite;
  assert.deepEqual([log.isRewriting, log.weightBytes, reopened(file).names], [
    false,
    1000 + bytesOf(user("late")),
    ["", "a,b", "c,d", "e", "late"],
  ]);
  assert.deepEqual(new Users(file).table.deleted, []);
});

test("a rewrite that was cancelled or overtaken writes nothing", async () => {
  for (
    const end of [
      (log: UserLog) => log.cancelRewrite(),
      (log: UserLog) => log.writeTable({ ...NO_USERS, users: [user("new")] }),
    ]
  ) {
    const file = newFile();
    const { log } = reopened(file);
    const rewrite = log.writeInBackground(NO_USERS, [user("old")], 0);
    end(log);
    const { writeCount } = file;
    await rewrite;
    assert.deepEqual([file.writeCount, log.isRewriting], [writeCount, false]);
  }
});

/** Users whose file is being rewritten in the background. */
function rewriting() {
  const file = newFile();
  const users = new Users(file);
  for (let count = 0; count < 5; count++) users.put(user("large", 512));
  return { file, users };
}

test("users that let go of their file end its rewrite", async () => {
  for (const end of ["cancelRewrite", "close"] as const) {
    const { file, users } = rewriting();
    users[end]();
    const { content } = file;
    await turns(5);
    assert.equal(file.content, content);
  }
});

test("a rewrite in the background that fails is logged, and loses nothing", async () => {
  const { file } = rewriting();
  const { content } = file;
  file.write = () => assert.fail("ENOSPC");
  assert.deepEqual(await logged((soFar) => until(() => soFar().length > 0)), [
    "users.json can't be rewritten: ENOSPC",
  ]);
  assert.equal(file.content, content);
});

test("a small table stays one that older versions read, and a very large one is never written as such", () => {
  const file = newFile();
  const users = new Users(file);
  for (const one of [user("a"), user("b", 31), user("c", 1)]) users.put(one);
  assert.equal(JSON.parse(file.content!.toString()).users.length, 3);
  users.apply(putting(user("huge", 8 << 10)));
  users.close();
  assert.deepEqual([users.isSmall, file.writeCount], [false, 3]);
  assert.throws(() => copyOf(users, {}, "secret"), /too many users to copy them in one piece/);
  users.rewrite();
  assert.deepEqual(reopened(file).names, ["", "a,b,c,huge", ""]);
});

test("users in memory need no file to be rewritten or closed", () => {
  const users = new Users();
  users.put(user("a"));
  users.rewrite();
  users.close();
  assert.deepEqual([users.hasPlainPasswords, users.knowsDeletions, users.tree.byteCount], [
    false,
    true,
    bytesOf(user("a")),
  ]);
});

test("a table that is full takes no further user, but changes that don't make it larger", () => {
  const users = new Users();
  users.put(user("a", 1));
  users.tree.byteCount = (512 << 20) - bytesOf(user("b"));
  users.put(user("b"));
  assert.throws(() => users.put(user("c")), /users and rules are limited to 512 MiB/);
  users.tree.byteCount += 4096;
  for (const one of [user("a", 1), user("a")]) users.put(one);
  assert.equal(users.get("a")!.secret, "secret");
});

test("both forms keep every field of a user, and whether a deletion lasts", () => {
  const rules = [{ ...allow("Topic:T", "Pub"), sourceIps: ["10.0.0.0/8"] }];
  const users = [
    userOf({ username: "a", password: "p", userType: "Super" }, rules),
    userOf({ username: "b", password: "q", userStatus: "disable" }),
    userOf({ username: "c", password: "r" }, rules),
  ];
  const plainOf = (table: UserTable) => ({
    ...table,
    users: table.users.map((one) => ({ ...one, rules: one.rules.list })),
  });
  for (const isEdited of [true, false]) {
    const table: UserTable = { users, isEdited, deleted: [["root", true], ["device", false]] };
    const change = { ...table, removed: ["device"] } as UserChange;
    assert.deepEqual(plainOf(tableFromJson(parseJson(encodeTable(table, CIPHER)), CIPHER)), plainOf(table));
    assert.deepEqual(
      plainOf(changeFromJson(parseJson(encodeChange(change, CIPHER)), CIPHER)),
      plainOf(change),
    );
    assert.equal(encodeChange(change).split("Topic:T").length - 1, 1, "equal rules are written once");
  }
  assert.equal(
    tableFromJson(parseJson(encodeTable({ ...NO_USERS, deleted: undefined })), undefined).deleted,
    undefined,
  );
});

test("a file on disk is cut where the next change goes", () =>
  inDirectory(async (directory) => {
    const file = usersOnDisk(join(directory, "users.json"));
    assert.equal(file.read(), undefined);
    file.write(Buffer.from("table, torn change"));
    file.append(Buffer.from("!"), 5);
    assert.equal(file.read()!.toString(), "table!");
  }));
