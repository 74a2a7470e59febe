// SPDX-License-Identifier: Apache-2.0
/** How the numbers in Apache's databases become users and rules. `base/rocksdb_test.ts` covers the files. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { readApacheUsers } from "../../../src/access/users/apache_users.ts";
import { openUsers, usersOnDisk } from "../../../src/access/users/open.ts";
import { checksumOf } from "../../../src/base/rocksdb/encoding.ts";
import { allow, deny, inDirectory } from "./closed_broker.ts";

const [WHOLE_RECORD, PUT, LOG_NUMBER_TAG] = [1, 1, 2];

function recordOf(content: Buffer): Buffer {
  const record = Buffer.concat([Buffer.alloc(6), Buffer.of(WHOLE_RECORD), content]);
  record.writeUInt32LE(checksumOf(record.subarray(6)));
  record.writeUInt16LE(content.length, 4);
  return record;
}

/** A text after its length, as a varint of two bytes. */
const sliceOf = (text: string) =>
  Buffer.concat([Buffer.of(text.length & 127 | 128, text.length >> 7), Buffer.from(text)]);

/** A database that has all its values in the write-ahead log. */
function writeDatabase(directory: string, values: Record<string, object>): void {
  const puts = Object.entries(values).flatMap((
    [key, value],
  ) => [Buffer.of(PUT), sliceOf(key), sliceOf(JSON.stringify(value))]);
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, "CURRENT"), "MANIFEST-1\n");
  writeFileSync(join(directory, "MANIFEST-1"), recordOf(Buffer.of(LOG_NUMBER_TAG, 0)));
  writeFileSync(join(directory, "2.log"), recordOf(Buffer.concat([Buffer.alloc(12), ...puts])));
}

test("a user is enabled and no super user, unless its entry says otherwise", () =>
  inDirectory(async (directory) => {
    writeDatabase(join(directory, "users"), {
      off: { password: "a", userType: 2, userStatus: 2 },
      plain: { password: "b" },
      root: { password: "c", userType: 1, userStatus: 1 },
    });
    assert.deepEqual(
      readApacheUsers(directory).map((
        one,
      ) => [one.username, one.secret, one.isSuper, one.isDisabled, one.rules.list]),
      [
        ["off", "a", false, true, []],
        ["plain", "b", false, false, []],
        ["root", "c", true, false, []],
      ],
    );
  }));

test("rules keep their resources, actions and addresses, and an unknown number stops the import", () =>
  inDirectory(async (directory) => {
    const rulesOf = (...policies: object[]) => {
      writeDatabase(join(directory, "acls"), { "User:team": { policies } });
      return readApacheUsers(directory)[0].rules.list;
    };
    const entry = (resourceType: number, resourcePattern: number, actions: number[], more = {}) => (
      { resource: { resourceType, resourcePattern, resourceName: "x" }, actions, decision: 1, ...more }
    );
    writeDatabase(join(directory, "users"), { team: { password: "p" } });
    const custom = [
      entry(4, 2, [3, 4]),
      entry(5, 3, [1], { decision: 2, environment: { sourceIps: ["10.0.0.0/8"] } }),
      entry(2, 1, [5, 6, 7]),
    ];
    assert.deepEqual(
      rulesOf({ policyType: 1, entries: custom }, { policyType: 2, entries: [entry(1, 2, [8, 9])] }),
      [
        allow("Topic:x", "Pub", "Sub"),
        { ...deny("Group:x*", "All"), sourceIps: ["10.0.0.0/8"] },
        allow("Cluster:*", "Create", "Update", "Delete"),
        { ...allow("*", "Get", "List"), policyType: "Default" },
      ],
    );
    assert.throws(
      () => rulesOf({ policyType: 1, entries: [entry(4, 2, [2])] }),
      /2 stands for none of All, Pub,/,
    );
    assert.throws(() => rulesOf({ entries: [entry(4, 2, [3])] }), /stands for none of Custom, Default/);
  }));

test("Apache's users are taken over once, and a database that can't be read stops the start if users are checked", () =>
  inDirectory(async (directory) => {
    const settings = {
      initialUser: { accessKey: "root", secretKey: "configured" },
      innerCredentials: undefined,
      passwordKeyFile: "",
    };
    const open = (onImportError?: () => []) =>
      openUsers(usersOnDisk(join(directory, "users.json")), settings, [], onImportError);
    writeDatabase(join(directory, "users"), { root: { password: "p", userType: 9 } });
    await assert.rejects(open(), /Apache's users in .* can't be read: 9 stands for none of Super, Normal/);
    assert.equal((await open(() => [])).isEdited, false);
    writeDatabase(join(directory, "users"), {
      root: { password: "stored", userType: 1 },
      team: { password: "p" },
    });
    const users = await open();
    assert.deepEqual([users.get("root")!.secret, users.isEdited], ["stored", true]);
    users.delete("team");
    assert.equal((await open()).get("team"), undefined);
  }));
