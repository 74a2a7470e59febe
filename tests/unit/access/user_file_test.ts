// SPDX-License-Identifier: Apache-2.0
/** The table of users: who hears of a change, what its file holds, and how another server copies it. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { copyUsers, restoreUsers, type UserSource } from "../../../src/access/users/copy.ts";
import { copyOf, decodeSums } from "../../../src/access/users/copy_parts.ts";
import { Deletions } from "../../../src/access/users/deletions.ts";
import { changeFromJson, tableFromJson } from "../../../src/access/users/formats.ts";
import { isSameUser, type User, userOf } from "../../../src/access/users/user.ts";
import { NO_CHANGE, Users } from "../../../src/access/users/users.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { logged } from "../../harness/logged.ts";
import { turns } from "../../harness/until.ts";

const RULE = {
  policyType: "Custom",
  resource: "Topic:T",
  actions: ["Pub"],
  sourceIps: [],
  decision: "Allow",
} as const;
const user = (username: string, given: Partial<User> = {}): User => ({
  ...userOf({ username, password: "secret" }),
  ...given,
});
/** Each of its rules takes a little more than 512 bytes. */
const heavy = (username: string, kb: number) =>
  userOf(
    { username, password: "secret" },
    Array.from({ length: 2 * kb }, (_, at) => ({ ...RULE, resource: `Topic:${at}`.padEnd(430, "x") })),
  );
const namesOf = (users: Users) => users.table.users.map(({ username }) => username).join();

function usersWith(isEdited: boolean, ...names: string[]): Users {
  const users = new Users();
  users.apply({ ...NO_CHANGE, users: names.map((name) => user(name)), isEdited });
  return users;
}

class File {
  readonly path = "users.json";
  content: Buffer | undefined;
  writeCount = 0;
  isFull = false;

  read() {
    return this.content;
  }

  write(content: Uint8Array): void {
    if (this.isFull) throw new Error("ENOSPC");
    this.writeCount++;
    this.content = Buffer.from(content);
  }

  append(content: Uint8Array, position: number): void {
    this.content = Buffer.concat([this.content!.subarray(0, position), content]);
  }
}

test("listeners hear of changes that may take a right away, and whether a user may be gone", () => {
  const users = usersWith(false, "a", "b");
  let heard: unknown;
  users.onChange((keepsStatuses) => heard = keepsStatuses);
  const heardOf = (change: () => void) => (heard = "nothing", change(), heard);
  assert.deepEqual(
    [
      () => users.apply({ ...NO_CHANGE, users: [user("seed")] }),
      () => users.put(user("first")),
      () => users.put(user("second", { isDisabled: true })),
      () => users.put(user("a", { secret: "new" })),
      () => users.apply({ ...NO_CHANGE, users: [user("a"), user("b", { isDisabled: true })] }),
      () => users.delete("a"),
      () => (users.removeListeners(), users.delete("b")),
    ].map(heardOf),
    ["nothing", false, "nothing", true, false, false, "nothing"],
  );
});

test("only enabled super users count as such, and their deletion lasts", () => {
  const users = new Users();
  for (const name of ["a", "b", "c", "d"]) users.put(user(name, { isSuper: true }));
  users.put(user("a", { isSuper: true, isDisabled: true }));
  users.put(user("b"));
  for (const name of ["b", "c", "unknown"]) users.delete(name);
  users.apply({ ...NO_CHANGE, deleted: [["d", true]] });
  assert.deepEqual([users.superUsers.map(({ username }) => username), users.deletions.list], [["d"], [
    ["b", false],
    ["c", true],
    ["unknown", false],
  ]]);
  users.put(user("c"));
  assert.ok(!users.deletions.has("c"));
});

test("a user has limits on its name, password and size, but may always shrink", () => {
  userOf({ username: "x".repeat(256), password: "x".repeat(256) });
  for (const info of [{ username: "x".repeat(257) }, { password: "x".repeat(257) }]) {
    assert.throws(() => userOf({ username: "a", password: "p", ...info }), /256 characters at most/);
  }
  assert.throws(() => userOf({ username: "a", password: " " }), /can not be blank/);
  const users = new Users();
  const withKb = (kb: number) => user("a", { secret: "x".repeat(kb << 10) });
  assert.throws(() => users.put(withKb(4096)), /limited to 4 MiB/);
  users.apply({ ...NO_CHANGE, users: [withKb(4098)] });
  for (const kb of [4098, 4097]) users.put(withKb(kb));
  const others = [{ secret: "other" }, { isSuper: true }, { isDisabled: true }, {
    rules: userOf({ username: "a", password: "p" }, [RULE]).rules,
  }, {}];
  assert.deepEqual(others.map((given) => isSameUser(user("a"), user("a", given))), [
    false,
    false,
    false,
    false,
    true,
  ]);
});

test("of a thousand deletions, ordinary names are forgotten first, and configured ones never", () => {
  const deletions = new Deletions(new Set(["configured"]));
  for (const name of ["configured", "super", "ordinary"]) deletions.add([name, name === "super"]);
  const add = (count: number, from = 0) => {
    for (let at = from; at < from + count; at++) deletions.add([`${at}`, true]);
    return ["configured", "super", "ordinary"].filter((name) => deletions.has(name)).join();
  };
  assert.deepEqual([add(997), add(997), add(1, 997), add(1, 998)], [
    "configured,super,ordinary",
    "configured,super,ordinary",
    "configured,super",
    "configured",
  ]);
  const [one, other] = [["a", "b", "a"], ["b", "c", "a"]].map((names) => {
    const some = new Deletions(new Set());
    for (const name of names) some.add([name, false]);
    some.remove("c");
    return some.sum;
  });
  assert.ok(one === other && one !== 0);
});

test("a file is rewritten once its replaced users outweigh the rest, and loses no change of that time", async () => {
  const file = new File();
  let [users, roundCount] = [new Users(file), 0];
  const replace = async (count: number) => {
    for (; count > 0; count--) users.put(heavy("large", 256));
    users.put(user(`after ${++roundCount}`));
    await turns(6);
    return file.writeCount;
  };
  assert.equal(await replace(4), 1);
  users = new Users(file);
  assert.deepEqual([await replace(1), await replace(2)], [1, 2]);
  assert.ok(file.content!.length < 3 * (270 << 10));
  users.delete("large");
  assert.equal(namesOf(new Users(file)), "after 1,after 2,after 3");
  users.close();
  assert.deepEqual(JSON.parse(file.content!.toString()).recentlyDeleted, ["large"]);
  const { writeCount } = file;
  users.close();
  new Users(file).close();
  assert.equal(file.writeCount, writeCount);
});

test("a rewrite that fails is logged, and the next change writes the whole file first", async () => {
  const file = new File();
  const users = new Users(file);
  for (const one of [heavy("large", 40), user("a")]) users.put(one);
  file.isFull = true;
  assert.deepEqual(await logged(() => users.close()), ["users.json can't be rewritten: ENOSPC"]);
  assert.throws(() => users.put(user("refused")), /users\.json can't be written: ENOSPC/);
  file.isFull = false;
  users.put(user("b"));
  assert.deepEqual([namesOf(users), namesOf(new Users(file)), file.writeCount], [
    "a,b,large",
    "a,b,large",
    2,
  ]);
});

test("a damaged table or change opens no user", () => {
  const change = (row: unknown[]) => () => changeFromJson({ rules: [[]], users: [row] } as never, undefined);
  assert.deepEqual([
    change(["a", "p", 0, 0, 0])().users[0].isDisabled,
    change(["a", "p", "1", null, 0])().users[0],
  ], [false, user("a", { secret: "p", isDisabled: true })]);
  for (const row of [[1, "p", 0, 0, 0], ["a", 1, 0, 0, 0], ["a", "", 0, 0, 0], ["a", "p", 0, 0, 1]]) {
    assert.throws(change(row), /a user is incomplete/);
  }
  for (const read of [changeFromJson, tableFromJson]) {
    assert.throws(() => read({}, undefined), /the list of users is missing/);
  }
  assert.throws(() => decodeSums("AAAA", 1), /malformed/);
  const ask = (fields: Record<string, string>) => () =>
    copyOf(new Users(), { part: "users", ...fields }, "secret");
  for (const ids of ["-1", "1.5", "1,x", "1,".repeat(1000)]) assert.throws(ask({ ids }), /ids must be up to/);
  assert.throws(ask({ part: "x".repeat(100) }), /the part "x{64}" of the users is unknown/);
});

/** @param onAsked runs before each answer */
const SOURCES = {
  "in parts": (users: Users, onAsked = () => {}): UserSource => ({
    body: async (_, fields) => (onAsked(), copyOf(users, fields, "secret")),
  }),
  "whole": (users: Users, onAsked = () => {}): UserSource => ({
    body: async () => (onAsked(), copyOf(users, {}, "secret")),
  }),
};

for (const [form, sourceOf] of Object.entries(SOURCES)) {
  test(`a copy ${form} mirrors the master, but not one that has lost its users`, async () => {
    const [master, slave] = [usersWith(true, "a", "b", "gone"), usersWith(false, "a", "own")];
    master.delete("gone");
    await copyUsers(slave, sourceOf(master), "secret");
    assert.deepEqual([slave.table, slave.isEdited], [master.table, true]);
    slave.apply = () => assert.fail("nothing has changed");
    await copyUsers(slave, sourceOf(master), "secret");
    await assert.rejects(
      copyUsers(slave, sourceOf(usersWith(false, "a")), "secret"),
      /the master has lost its users/,
    );
    const fresh = usersWith(false, "own");
    await copyUsers(fresh, sourceOf(usersWith(false, "a")), "secret");
    assert.deepEqual([namesOf(fresh), fresh.isEdited], ["a", false]);
  });

  test(`a restore ${form} keeps the configured users that were not deleted`, async () => {
    const slave = usersWith(true, "a", "gone");
    slave.delete("gone");
    const master = usersWith(false, "gone", "new");
    assert.equal(await restoreUsers(master, sourceOf(usersWith(false, "a")), "secret"), false);
    assert.deepEqual([await restoreUsers(master, sourceOf(slave), "secret"), namesOf(master)], [
      true,
      "a,new",
    ]);
    assert.equal(await restoreUsers(master, sourceOf(usersWith(true, "other")), "secret"), false);
  });

  test(`a copy ${form} does not undo a change that arrives meanwhile`, async () => {
    const [master, slave] = [usersWith(true, "a"), usersWith(true, "a")];
    master.put(user("a", { secret: "older" }));
    let count = 0;
    await copyUsers(
      slave,
      sourceOf(master, () => slave.put(user("a", { secret: `newer ${count++}` }))),
      "secret",
    );
    assert.match(slave.get("a")!.secret, /^newer/);
  });
}

test("Apache's list is copied with its rules, and the users that it lacks count as deleted", async () => {
  const apache = (password: string): UserSource => ({
    body: async (code) =>
      Buffer.from(JSON.stringify(
        code === RequestCode.AUTH_LIST_USERS ? [{ username: "a", password }] : [{
          subject: "User:a",
          policies: [{
            policyType: "Custom",
            entries: [{ resource: "Topic:T", actions: ["Pub"], decision: "Allow" }],
          }],
        }],
      )),
  });
  const slave = usersWith(false, "own");
  await assert.rejects(copyUsers(slave, apache("******"), "secret"), /do not name a super user/);
  await copyUsers(slave, apache("p"), "secret");
  assert.deepEqual([namesOf(slave), slave.get("a")!.rules.list, slave.deletions.list, slave.isEdited], [
    "a",
    [RULE],
    [["own", false]],
    true,
  ]);
});
