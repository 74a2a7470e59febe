// SPDX-License-Identifier: Apache-2.0
/** What a copy of the users asks for, and what it does with an answer that it can't use. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { copyUsers, restoreUsers, type UserSource } from "../../../src/access/users/copy.ts";
import { COPY_FIELD, copyOf, PART_FIELD } from "../../../src/access/users/copy_parts.ts";
import { encodeTable, type UserChange } from "../../../src/access/users/formats.ts";
import { RuleSet } from "../../../src/access/users/rules.ts";
import { isSameUser, type User, userOf } from "../../../src/access/users/user.ts";
import { NO_CHANGE, Users } from "../../../src/access/users/users.ts";
import { leafOf } from "../../../src/base/collections/sum_tree.ts";
import { allow } from "./closed_broker.ts";
import { addFleet } from "./fleet.ts";

const SECRET = "secret";
const user = (username: string, kb = 0): User => ({
  ...userOf({ username, password: "p" }),
  secret: "p".padEnd(kb << 10, "x"),
});
const namesOf = (users: Users) => users.table.users.map(({ username }) => username).join();

function usersWith(...users: User[]): Users {
  const table = new Users();
  table.apply({ ...NO_CHANGE, users, isEdited: true });
  return table;
}

/** @returns the parts that were asked for */
async function copy(to: Users, from: Users, onAsked = (_part: string) => {}): Promise<string> {
  const parts: string[] = [];
  await copyUsers(to, {
    async body(_, fields) {
      assert.equal(fields[COPY_FIELD], "true");
      parts.push(fields[PART_FIELD]);
      onAsked(fields[PART_FIELD]);
      return copyOf(from, fields, SECRET);
    },
  }, SECRET);
  return parts.join();
}

test("a copy asks only for what differs, and for the deleted names only when they have changed", async () => {
  const [master, slave] = [usersWith(user("a"), user("b"), user("c")), new Users()];
  const changes: UserChange[] = [];
  const apply = slave.apply.bind(slave);
  slave.apply = (change) => (changes.push(change), apply(change));
  assert.deepEqual([await copy(slave, master), await copy(slave, master)], [
    "summary,leaves,users",
    "summary",
  ]);
  master.delete("a");
  assert.deepEqual([await copy(slave, master), await copy(slave, master)], [
    "summary,deletions,leaves,users",
    "summary",
  ]);
  master.put(user("b", 1));
  assert.equal(await copy(slave, master), "summary,leaves,users");
  master.delete("never there");
  assert.equal(await copy(slave, master), "summary,deletions");
  assert.deepEqual(changes.map(({ users, removed, deleted }) => [users.length, removed, deleted]), [
    [3, [], []],
    [0, ["a"], [["a", false]]],
    [1, [], []],
    [0, [], [["never there", false]]],
  ]);
});

test("each field of a user, and each of its rules, is a difference", async () => {
  const [master, slave] = [usersWith(user("a")), new Users()];
  const rules = new RuleSet([allow("Topic:T", "Pub")]);
  for (const change of [{}, { secret: "q" }, { isSuper: true }, { isDisabled: true }, { rules }]) {
    master.put({ ...master.get("a")!, ...change });
    await copy(slave, master);
    assert.ok(isSameUser(master.get("a")!, slave.get("a")), JSON.stringify(change));
  }
});

test("a table that is the same becomes edited with its master's", async () => {
  const slave = new Users();
  slave.apply({ ...NO_CHANGE, users: [user("a")] });
  assert.deepEqual([await copy(slave, usersWith(user("a"))), slave.isEdited], ["summary", true]);
});

test("a deletion that a change has held up is fetched again by the next copy", async () => {
  const [master, slave] = [usersWith(user("a"), user("b")), usersWith(user("a"), user("b"))];
  master.delete("a");
  await copy(slave, master, (part) => part === "users" && slave.put(user("a", 1)));
  assert.deepEqual([namesOf(slave), slave.deletions.list], ["a,b", []]);
  await copy(slave, master);
  assert.deepEqual([namesOf(slave), slave.deletions.list], ["b", [["a", false]]]);
});

test("of two users in one leaf, only the one that the master lacks is removed", async () => {
  const seen = new Map<number, string>();
  let name = "0";
  for (; !seen.has(leafOf(name)); name = `${Number(name) + 1}`) seen.set(leafOf(name), name);
  const slave = usersWith(user(name), user(seen.get(leafOf(name))!));
  await copy(slave, usersWith(user(name)));
  assert.equal(namesOf(slave), name);
});

test("a response holds 256 KiB of users, but at least one", async () => {
  const pagesOf = async (...kbs: number[]) => {
    const [master, slave] = [usersWith(...kbs.map((kb, at) => user(`${at}`, kb))), new Users()];
    const parts = await copy(slave, master);
    assert.equal(namesOf(slave), namesOf(master));
    return parts.match(/users/g)!.length;
  };
  assert.deepEqual([await pagesOf(80, 80, 80), await pagesOf(100, 100, 100), await pagesOf(300, 300)], [
    1,
    2,
    2,
  ]);
});

test("a copy of up to a thousand users takes effect as a whole", async () => {
  const [master, slave] = [addFleet(new Users(), 300), new Users()];
  const parts = await copy(slave, master, () => assert.equal(slave.tree.size, 0));
  assert.deepEqual([slave.tree.size, parts.match(/leaves/g)!.length], [
    300,
    Math.ceil(master.tree.branchSums.filter(Boolean).length / 16),
  ]);
});

test("a source that serves no leaf, or none at all, ends the copy with an error and no change", async () => {
  const [master, slave] = [usersWith(user("a")), usersWith(user("own"))];
  const noLeaves: UserSource = {
    body: async (_, fields) => copyOf(master, fields.part === "users" ? { part: "users" } : fields, SECRET),
  };
  await assert.rejects(copyUsers(slave, noLeaves, SECRET), /malformed/);
  await assert.rejects(copyUsers(slave, { body: async () => null }, SECRET), /do not name a super user/);
  assert.equal(namesOf(slave), "own");
});

test("a request may name 256 leaves, from the first on", () => {
  const asking = (count: number) => () =>
    copyOf(new Users(), { part: "users", ids: [...Array(count).keys()].join() }, SECRET);
  asking(256)();
  assert.throws(asking(257), /up to 256/);
});

test("a table without a list of deletions deletes names only if it is an edited master's", async () => {
  const sourceOf = (isEdited: boolean): UserSource => ({
    body: async () => encodeTable({ users: [user("a")], isEdited, deleted: undefined }),
  });
  const after = async (run: typeof copyUsers | typeof restoreUsers, isEdited: boolean) => {
    const own = new Users();
    own.apply({ ...NO_CHANGE, users: [{ ...user("root"), isSuper: true }] });
    await run(own, sourceOf(isEdited), SECRET);
    return [namesOf(own), own.deletions.list];
  };
  assert.deepEqual([
    await after(copyUsers, true),
    await after(copyUsers, false),
    await after(restoreUsers, true),
  ], [["a", [["root", true]]], ["a", []], ["a,root", []]]);
});
