// SPDX-License-Identifier: Apache-2.0
/** What the keys for tiered storage do. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { renameSync } from "node:fs";
import { test } from "node:test";
import { openObjectStore } from "../../../../src/base/objects/open.ts";
import { memoryBrokerConfig } from "../../../harness/memory_broker.ts";
import { bodiesOf, draft } from "../../../harness/store.ts";
import { Site } from "./tiered_store.ts";

const HOUR_MS = 3_600_000;

function tiersOf(site: Site, ...pairs: string[]) {
  const { tiers } = memoryBrokerConfig([`tieredStoreUrl=${site.bucket}`, ...pairs]).settings;
  return { ...tiers!, folder: "b" };
}

test("segments are deleted after tieredStoreFileReservedTime", () =>
  Site.with(async (site) => {
    const store = await site.open("store", { tiers: tiersOf(site, "tieredStoreFileReservedTime=3") });
    await site.send(store, "T", "old", 10);
    await site.expire(store);
    const [first] = site.segments();
    site.clock.setBack(-2 * HOUR_MS);
    await site.expire(store);
    assert.ok(site.segments().includes(first));
    site.clock.setBack(-1.1 * HOUR_MS);
    await site.until(() => !site.segments().includes(first));
  }));

for (const cacheMib of [1, 8]) {
  test(`a cache of ${cacheMib} MiB ${cacheMib > 3 ? "keeps" : "does not keep"} 3 MiB of messages`, () =>
    Site.with(async (site) => {
      const tiers = tiersOf(site, `tieredStoreCacheSize=${cacheMib << 20}`);
      const store = await site.open("store", {
        tiers,
        commitLogFileBytes: 1 << 20,
        maxMessageBytes: 1 << 20,
      });
      for (let count = 0; count < 30; count++) store.append(draft("T", "x".repeat(100 << 10)));
      await site.expire(store);
      assert.equal((await bodiesOf(store, "T")).length, 30);
      renameSync(site.bucket, site.path("away"));
      const reading = store.getMessages("T", 0, 0, { maxCount: 1 });
      if (cacheMib > 3) assert.equal((await reading).records.length, 1);
      else await assert.rejects(Promise.resolve(reading), /tiered storage is unavailable/);
    }));
}

/** Reads the object `key` of an S3 bucket, with `respond` in place of the network. */
async function readFromS3(
  pairs: string[],
  respond: (request: Request) => Promise<Response>,
): Promise<string> {
  const { location, access } = memoryBrokerConfig([
    "tieredStoreUrl=s3://bucket/prefix",
    "objectStoreEndpoint=http://localhost:1",
    "objectStoreAccessKey=access",
    "objectStoreSecretKey=secret",
    ...pairs,
  ]).settings.tiers!;
  const realFetch = globalThis.fetch;
  globalThis.fetch = (url, init) => respond(new Request(url, init));
  try {
    return String(await (await openObjectStore(location, access)).get("key"));
  } finally {
    globalThis.fetch = realFetch;
  }
}

test("a request names the bucket in its host, carries the token, and is signed for the region", async () => {
  const pairs = [
    "objectStoreRegion=eu-north-1",
    "objectStorePathStyle=false",
    "objectStoreSessionToken=token",
  ];
  const requests: Request[] = [];
  await readFromS3(pairs, async (request) => {
    requests.push(request);
    return new Response("content");
  });
  const [{ url, headers }] = requests;
  assert.equal(url, "http://bucket.localhost:1/prefix/key");
  assert.equal(headers.get("x-amz-security-token"), "token");
  assert.match(headers.get("authorization")!, /Credential=access\/\d{8}\/eu-north-1\/s3\//);
});

test("a request without a response ends at objectStoreTimeoutMs", async () => {
  const reading = readFromS3(["objectStoreTimeoutMs=100"], async ({ signal }) => {
    await once(signal, "abort");
    throw signal.reason;
  });
  await assert.rejects(reading, /no response in \d\d ms/);
});
