// SPDX-License-Identifier: Apache-2.0
/** What a folder remembers between commands: the revisions that it has seen, and an unfinished command. */
import assert from "node:assert/strict";
import { mkdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { noteFinished, noteUnfinished, resume } from "../../../src/deploy/journal.ts";
import {
  folderRevision,
  latestRevision,
  noteRevisions,
  requireCurrent,
} from "../../../src/deploy/revision.ts";
import { innerUserOf, writeSecret } from "../../../src/deploy/secrets.ts";
import { inFolder } from "./folder.ts";
import { EMPTY_HOST } from "./sites.ts";

const revisionOf = (number: number) => ({
  number,
  digest: `${number}`.repeat(64),
  time: "",
  hosts: [],
  description: "",
});

/** @param records the text of each host's revision */
function surveyOf(...records: string[]) {
  const filesWith = (text: string) => ({ config: new Map([["deployed.json", text]]), systemd: new Map() });
  const states = new Map(records.map((text, at) => [`host${at}`, { ...EMPTY_HOST, files: filesWith(text) }]));
  return { states, unreachable: new Map() };
}

test("the latest revision is the highest that any host has whole", () => {
  const records = [revisionOf(1), revisionOf(3), { number: 9 }, revisionOf(2)].map((one) =>
    JSON.stringify(one)
  );
  assert.deepEqual(latestRevision(surveyOf(...records, "{")), revisionOf(3));
  assert.equal(latestRevision(surveyOf("")), undefined);
});

test(
  "a folder's digest changes with its description and each shared secret, but not with a line's end",
  inFolder(async ({ path }) => {
    const digests = [folderRevision(path, "one").digest, folderRevision(path, "two").digest];
    for (
      const name of ["admin.secret", "inner.secret", "password.key", "ca.pem", "ca.next.pem", "ca.former.pem"]
    ) {
      writeSecret(path, name, "secret\n");
      digests.push(folderRevision(path, "two").digest);
    }
    assert.equal(new Set(digests).size, 8);
    writeSecret(path, "admin.secret", "secret");
    writeSecret(path, "a.server.key", "a host's own");
    assert.equal(folderRevision(path, "two").digest, digests.at(-1));
  }),
);

test(
  "a folder is current if it has the hosts' revision, or has noted it last",
  inFolder(async ({ path }) => {
    const check = (revision: object) =>
      requireCurrent(surveyOf(JSON.stringify(revision)), folderRevision(path, "text"));
    mkdirSync(path, { recursive: true });
    assert.deepEqual(folderRevision(path, "text").seenDigests, []);
    check({ ...revisionOf(1), digest: folderRevision(path, "text").digest });
    noteRevisions(path, [undefined, revisionOf(1), revisionOf(2), revisionOf(2)]);
    assert.deepEqual(folderRevision(path, "text").seenDigests, [1, 2].map((one) => revisionOf(one).digest));
    check(revisionOf(1));
    noteRevisions(path, [revisionOf(2)]);
    assert.throws(() => check(revisionOf(1)), /the hosts have revision 1/);
  }),
);

test(
  "only the very command that was begun may run, and it gets its values back",
  inFolder(async ({ path }) => {
    noteFinished(path);
    assert.equal(resume(path, "remove", "d"), undefined);
    noteUnfinished(path, { command: "remove", operand: "d", values: { departed: "d" } });
    assert.equal(statSync(join(path, "secrets")).mode & 0o077, 0);
    assert.deepEqual(resume(path, "remove", "d"), { departed: "d" });
    assert.throws(() => resume(path, "remove", "e"), /prod d` was begun/);
    assert.throws(() => resume(path, "rotate", "d"), /prod d` was begun/);
    noteUnfinished(path, { command: "restore", values: {} });
    assert.throws(() => resume(path, "deploy"), /`rmq cluster restore .*prod` was begun/);
    noteFinished(path);
    assert.equal(resume(path, "deploy"), undefined);
    writeSecret(path, "unfinished.json", "{");
    assert.throws(() => resume(path, "deploy"), /is damaged/);
  }),
);

test(
  "the servers sign as `inner` until a rotation has named another user",
  inFolder(async ({ path }) => {
    assert.equal(innerUserOf(path), "inner");
    for (const [text, user] of [["\n", "inner"], ["inner-2\n", "inner-2"]]) {
      writeSecret(path, "inner.user", text);
      assert.equal(innerUserOf(path), user);
    }
  }),
);
