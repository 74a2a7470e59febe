// SPDX-License-Identifier: Apache-2.0
/** Tables that are too large to be written or copied as a whole at each change. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { MAX_DELETIONS } from "../../../src/access/users/deletions.ts";
import { openUsers, usersOnDisk } from "../../../src/access/users/open.ts";
import { PasswordCipher } from "../../../src/access/users/password_cipher.ts";
import { userHandlers } from "../../../src/access/users/requests.ts";
import { userOf } from "../../../src/access/users/user.ts";
import { Users } from "../../../src/access/users/users.ts";
import { findUsers, listAcls, listUsers } from "../../../src/admin/users.ts";
import { parseJson } from "../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { MemoryConnection } from "../../harness/memory_connection.ts";
import { SEED, SeededRandom } from "../../harness/seeded_random.ts";
import { turns, until } from "../../harness/until.ts";
import { inDirectory } from "./closed_broker.ts";
import { addFleet, copyFleet, device, deviceAt } from "./fleet.ts";

class MemoryFile {
  readonly path = "/nowhere/users.json";
  writeCount = 0;
  /** The next append fails after this many bytes. */
  tearAt: number | undefined;

  constructor(public content?: Buffer) {}

  read() {
    return this.content;
  }

  write(content: Uint8Array): void {
    this.writeCount++;
    this.content = Buffer.from(content);
  }

  append(content: Uint8Array, position: number): void {
    const { tearAt } = this;
    this.tearAt = undefined;
    this.content = Buffer.concat([this.content!.subarray(0, position), content.subarray(0, tearAt)]);
    if (tearAt !== undefined) throw new Error("disk full");
  }
}

const contentOf = ({ table }: Users) => table.users.map(({ username, secret }) => `${username} ${secret}`);

test("changes are appended in private, and a stop leaves a file that older versions read", () =>
  inDirectory(async (directory) => {
    const file = usersOnDisk(join(directory, "users.json"));
    const cipher = new PasswordCipher(["k".repeat(32)]);
    const users = addFleet(new Users(file, cipher), 500);
    users.put(device(1, "hush-hush"));
    users.delete(deviceAt(2));
    assert.doesNotMatch(readFileSync(file.path, "utf8"), /hush-hush/);
    assert.throws(() => parseJson(readFileSync(file.path)));
    assert.deepEqual(new Users(file, cipher).table, users.table);
    users.close();
    assert.equal(JSON.parse(readFileSync(file.path, "utf8")).users.length, 499);
    assert.deepEqual(new Users(file, cipher).table, users.table);
  }));

test("a torn or failed append has no effect and hides no later change, and other damage is an error", () => {
  const file = new MemoryFile();
  const users = addFleet(new Users(file), 300);
  const whole = file.content!;
  users.delete(deviceAt(0));
  const record = file.content!.subarray(whole.length);
  for (let at = 1; at < record.length; at += 5) {
    for (const torn of [record.subarray(0, at), Buffer.from(record).fill(0, 0, at)]) {
      const crashed = new MemoryFile(Buffer.concat([whole, torn]));
      new Users(crashed).delete(deviceAt(1));
      const reopened = new Users(crashed);
      assert.deepEqual([!!reopened.get(deviceAt(0)), !!reopened.get(deviceAt(1))], [true, false]);
    }
  }
  file.tearAt = 40;
  assert.throws(() => users.put(device(5, "lost")), /can't be written: disk full/);
  users.delete(deviceAt(6));
  assert.deepEqual(new Users(file).table, users.table);
  for (const at of [0, 20]) {
    const damaged = Buffer.from(file.content!).fill(0, whole.length + at, whole.length + at + 1);
    assert.throws(() => new Users(new MemoryFile(damaged)), /it is damaged at byte/);
  }
});

test("a file of many changes is rewritten in the background, with the changes that come meanwhile", async () => {
  const file = new MemoryFile();
  const users = addFleet(new Users(file), 5000);
  addFleet(users, 5000);
  const { writeCount } = file;
  addFleet(users, 5000);
  const { length } = file.content!;
  for (let index = 0; file.writeCount === writeCount; index++) {
    users.delete(deviceAt(index));
    users.put(device(4999 - index, "changed"));
    await turns(1);
  }
  await until(() => file.content!.length < length / 2);
  assert.deepEqual(new Users(file).table, users.table);
});

test("a copy equals its source after any changes to either", async () => {
  const random = new SeededRandom(SEED);
  const [master, slave] = [addFleet(new Users(), 3000), new Users(new MemoryFile())];
  const change = (users: Users) => {
    const index = Math.floor(random.next() * 3100);
    if (random.next() < 0.3) users.delete(deviceAt(index));
    else users.put(device(index, `password ${random.next()}`));
  };
  for (let round = 0; round < 20; round++) {
    let changesLeft = 10;
    await copyFleet(slave, master, () => changesLeft-- > 0 && [master, slave].forEach(change));
    await copyFleet(slave, master);
    assert.deepEqual(contentOf(slave), contentOf(master));
    assert.ok(master.deletions.list.every(([name]) => slave.deletions.has(name)));
  }
});

test("a copy does not undo a change that arrives while it runs, and an incomplete one does not look edited", async () => {
  const [master, slave] = [addFleet(new Users(), 3000), new Users()];
  let responseCount = 0;
  await assert.rejects(copyFleet(slave, master, () => assert.ok(++responseCount < 20)));
  assert.deepEqual([slave.tree.size > 0, slave.isEdited], [true, false]);
  await copyFleet(slave, master);
  master.put(device(1, "older"));
  responseCount = 0;
  await copyFleet(slave, master, () => ++responseCount === 3 && slave.delete(deviceAt(1)));
  assert.equal(slave.get(deviceAt(1)), undefined);
});

test("deleted names are bounded, and those of super users and of the configuration outlast the others", async () => {
  const file = new MemoryFile();
  const settings = { initialUser: undefined, innerCredentials: undefined, passwordKeyFile: "" };
  const migrated = userOf({ username: "migrated", password: "secret" });
  const users = addFleet(await openUsers(file, settings, [migrated]), 2000);
  users.put(userOf({ username: "root", password: "secret", userType: "Super" }));
  for (const name of ["root", "migrated"]) users.delete(name);
  for (let index = 0; index < 1500; index++) users.delete(deviceAt(index));
  const slave = new Users();
  await copyFleet(slave, users);
  const initialUser = { accessKey: "root", secretKey: "secret" };
  for (const later of [slave, await openUsers(file, { ...settings, initialUser }, [migrated])]) {
    assert.equal(later.deletions.list.length, MAX_DELETIONS);
    assert.deepEqual(
      ["root", "migrated", deviceAt(0), deviceAt(1499)].map((name) => later.deletions.has(name)),
      [true, true, false, true],
    );
    assert.equal(later.tree.size, 500);
  }
});

test("a large table is listed in pages, or by a filter", async () => {
  const users = addFleet(new Users(), 35_000);
  const handlers = new Map(userHandlers({ users, takesRepeats: () => false, superUserOf: () => undefined }));
  let requestCount = 0;
  const request = (request: never) => {
    requestCount++;
    return new MemoryConnection().ask(handlers, request);
  };
  const server = { address: "", timeoutMs: Infinity, peer: { request } } as never;
  assert.deepEqual(
    (await listUsers(server)).map(({ username }) => username),
    users.table.users.map(({ username }) => username),
  );
  assert.equal(requestCount, 256);
  assert.equal((await listAcls(server)).length, 35_000);
  assert.ok((await findUsers(server, () => true, 10)).length < 1000);
  const { body } = await request(
    { code: RequestCode.AUTH_LIST_USERS, fields: { filter: "003499" } } as never,
  );
  assert.equal((parseJson(body as Uint8Array) as []).length, 11);
});
