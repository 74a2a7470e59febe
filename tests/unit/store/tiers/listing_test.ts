// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { halfListing, S3Mock } from "../../../harness/s3_mock.ts";
import { bodiesOf } from "../../../harness/store.ts";
import { Site } from "./tiered_store.ts";

test("no reader is moved past a segment that a listing leaves out", () =>
  S3Mock.with((mock) =>
    Site.with(async (site) => {
      const location = { bucket: "bucket", prefix: "" };
      const tiers = {
        location,
        access: mock.access(),
        folder: "b",
        retentionMs: Infinity,
        cacheBytes: 1 << 20,
      };
      const first = await site.open("store", { tiers });
      const sent: string[] = [];
      for (const prefix of ["a", "b", "c", "d"]) {
        sent.push(...await site.send(first, "T", prefix, 5));
        await site.expire(first);
      }
      await site.close(first);
      const segments = [...mock.objects.keys()].filter((key) => key.includes("/segments/")).sort();
      const readsAll = async () => {
        const store = await site.open("store", { tiers });
        assert.deepEqual(await bodiesOf(store, "T", 0, 0), sent);
        await site.close(store);
      };

      mock.failOnce(halfListing);
      await readsAll();
      for (const hidden of [segments.slice(0, 1), segments.slice(1, 3), segments]) {
        mock.hides = (key, { listed }) => listed!.endsWith("/") && hidden.includes(key);
        await readsAll();
      }
    })
  ));
