// SPDX-License-Identifier: Apache-2.0
/** Locations of backups that are shared, forged, or don't keep what they are given. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { execFileSync } from "node:child_process";
import { X509Certificate } from "node:crypto";
import { existsSync, linkSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:https";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { gunzipSync, gzipSync } from "node:zlib";
import { backupId } from "../../../../src/store/backup/manifest.ts";
import { hashOf } from "../../../../src/store/backup/repository.ts";
import { Authority, opensslTest, withAuthority } from "../../../harness/certificates.ts";
import { Child } from "../../../harness/processes/child.ts";
import { rmqCommand } from "../../../harness/processes/rmq.ts";
import { contentsOf, facts, fails, grow, withDirectories } from "./backup_steps.ts";

const DAY_MS = 86_400_000;

test("a backup that release 0.1.0 wrote is listed, restored and continued", () =>
  withDirectories(async (store, backups, target) => {
    const archive = fileURLToPath(new URL("../../../golden/backup_format_1.tar.gz", import.meta.url));
    execFileSync("tar", ["-xzf", archive, "-C", backups]);
    const { backups: [released] } = await facts("backups", backups);
    await facts("restore", backups, store);
    const added = await grow(store, 1);
    assert.deepEqual((await facts("backup", store, backups, "--keep", "0s")).deleted, [released.id]);
    await facts("restore", backups, target);
    assert.deepEqual(await contentsOf(target), ["one", "two", ...added]);
  }));

test("--keep leaves files alone that no backup wrote", () =>
  withDirectories(async (store, backups) => {
    await grow(store, 1);
    await facts("backup", store, backups);
    writeFileSync(join(backups, "chunks", "notes.txt"), "not a chunk");
    assert.equal((await facts("backup", store, backups, "--keep", "0s")).deleted.length, 1);
    assert.ok(existsSync(join(backups, "chunks", "notes.txt")));
  }));

test("of many backups, --keep deletes several at a time", () =>
  withDirectories(async (store, backups) => {
    await grow(store, 1);
    const { id, timeMs } = await facts("backup", store, backups);
    const add = (ageMs: number) => {
      const older = backupId(timeMs - ageMs);
      linkSync(join(backups, "backups", id), join(backups, "backups", older));
      return older;
    };
    for (let ageMs = 1; ageMs < 150; ageMs++) add(ageMs);
    const due = [add(3 * DAY_MS)];
    assert.deepEqual((await facts("backup", store, backups, "--keep", "1d")).deleted, []);
    due.push(add(2 * DAY_MS));
    assert.deepEqual((await facts("backup", store, backups, "--keep", "1d")).deleted, due);
  }));

test("a manifest that contradicts itself or its chunks is not restored", () =>
  withDirectories(async (store, backups, target) => {
    await grow(store, 30);
    const path = join(backups, "backups", (await facts("backup", store, backups)).id);
    const sound = gunzipSync(readFileSync(path)).toString();
    const list = Buffer.from("../../outside");
    writeFileSync(join(backups, "chunks", hashOf(list)), gzipSync(list));
    const forgeries: [RegExp, (manifest: unknown) => unknown][] = [
      [/is not a list of chunks/, ({ log }) => Object.assign(log[0], { blob: hashOf(list), isList: true })],
      [/does not have the length/, ({ log }) => log.at(-1).bytes++],
      [/its log files are not consecutive/, ({ log }) => log.splice(1, 1)],
      [/invalid logFileBytes/, (manifest) => manifest.logFileBytes = 0],
    ];
    for (const [index, [problem, forge]] of forgeries.entries()) {
      const manifest = JSON.parse(sound);
      forge(manifest);
      writeFileSync(path, gzipSync(JSON.stringify(manifest)));
      await fails(problem, "restore", backups, `${target}${index}`);
    }
  }));

opensslTest(
  "HTTPS needs a trusted authority, and a server that keeps nothing fails the backup",
  () =>
    withAuthority((ca) =>
      withDirectories(async (store) => {
        const { certPath, keyPath } = new Authority(ca.directory, "issuing", ca).issue("server");
        const identity = { cert: readFileSync(certPath), key: readFileSync(keyPath) };
        const server = createServer(identity, (request, response) => {
          const listing = "<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>";
          request.resume().on("end", () => response.end(request.method === "GET" ? listing : ""));
        });
        await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
        const backUp = async (more: Record<string, string>) => {
          const env = {
            AWS_ENDPOINT_URL: `https://127.0.0.1:${(server.address() as AddressInfo).port}`,
            AWS_ACCESS_KEY_ID: "access",
            AWS_SECRET_ACCESS_KEY: "secret",
            ...more,
          };
          const [command, ...first] = rmqCommand();
          const child = new Child(command, [...first, "store", "backup", store, "s3://b/a"], {
            name: "rmq",
            env,
          });
          assert.equal(await child.ended, "exit code 1", child.tail());
          return child.tail();
        };
        try {
          await grow(store, 1);
          assert.match(await backUp({}), /certificate/);
          const [other, pinned] = [new Authority(ca.directory, "other", ca).certPath, `${certPath}.pinned`];
          assert.match(await backUp({ NODE_EXTRA_CA_CERTS: other }), /certificate is not trusted/);
          writeFileSync(pinned, String(new X509Certificate(identity.cert)));
          for (const path of [ca.certPath, join(ca.directory, "issuing.pem"), pinned]) {
            assert.match(await backUp({ NODE_EXTRA_CA_CERTS: path }), /does not list what was just written/);
          }
        } finally {
          server.closeAllConnections();
          await new Promise((resolve) => server.close(resolve));
        }
      })
    ),
);
