// SPDX-License-Identifier: Apache-2.0
/** Backups in an S3 service that fails. */
import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";
import { run } from "../../../../src/cli/run.ts";
import { halfListing, S3Mock } from "../../../harness/s3_mock.ts";
import { contentsOf, facts, fails, grow, withDirectories } from "./backup_steps.ts";

const LOCATION = "s3://bucket/a";

function withBucket(check: (mock: S3Mock, store: string, target: string) => Promise<void>): Promise<void> {
  return S3Mock.with(async (mock) => {
    const env = {
      AWS_ENDPOINT_URL: mock.endpoint,
      AWS_ACCESS_KEY_ID: "access",
      AWS_SECRET_ACCESS_KEY: "secret",
    };
    const before = { ...process.env };
    Object.assign(process.env, env);
    try {
      await withDirectories((store, _, target) => check(mock, store, target));
    } finally {
      for (const name of Object.keys(env)) {
        if (before[name] === undefined) delete process.env[name];
        else process.env[name] = before[name];
      }
    }
  });
}

test("--keep deletes nothing that a backup needs which a listing leaves out", () =>
  withBucket(async (mock, store, target) => {
    const sent: string[] = [];
    const backups: { id: string; bodies: string[] }[] = [];
    for (let count = 0; count < 3; count++) {
      sent.push(...await grow(store, 2));
      backups.push({ id: (await facts("backup", store, LOCATION)).id, bodies: [...sent] });
    }
    const pruneOne = () => {
      mock.objects.set("a/backups/20200101T000000.000Z", mock.objects.get(`a/backups/${backups[0].id}`)!);
      return ["backup", store, LOCATION, "--keep", "1d"];
    };
    await grow(store, 2);
    let listings = 0;
    mock.fault = (request, honest) =>
      request.listed === "a/backups/" && listings++ % 2 === 0 ? halfListing(request, honest) : undefined;
    assert.equal((await facts(...pruneOne())).deleted.length, 1);
    mock.fault = () => undefined;
    mock.hides = (key) => key.endsWith(backups[1].id);
    await fails(new RegExp(`does not list backup ${backups[1].id}; nothing was deleted`), ...pruneOne());
    mock.hides = () => false;
    for (const { id, bodies } of backups) {
      await facts("restore", LOCATION, target + id, "--backup", id);
      assert.deepEqual(await contentsOf(target + id), bodies);
    }
  }));

test("a stop request ends a stalled backup, which gives up its lock, and a stalled restore", () =>
  withBucket(async (mock, store, target) => {
    await grow(store, 2);
    await facts("backup", store, LOCATION);
    await grow(store, 2);
    for (const args of [["backup", store, LOCATION], ["restore", LOCATION, target]]) {
      const stop = Promise.withResolvers<void>();
      mock.fault = ({ url }) => {
        if (!url.pathname.includes("/chunks/")) return undefined;
        stop.resolve();
        return "silence";
      };
      let text = "";
      const print = (more: string) => void (text += more);
      const surroundings = { print, complain: print, stopRequested: stop.promise };
      assert.equal(await run(["store", ...args, "--timeout", "1h"], surroundings), 1);
      assert.match(text, /stopped; run the same command/);
      assert.ok(![...mock.objects.keys()].some((key) => key.includes("locks")));
    }
  }));
