// SPDX-License-Identifier: Apache-2.0
/** When the list of another master's clients is fetched again, and what is known if that fails. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { KnownClients } from "../../../../src/mqtt/cluster/known_clients.ts";
import { encodeHashes, hashOf } from "../../../../src/mqtt/hashes.ts";

test("a failed refresh keeps the list and the ids that were noted", async () => {
  const clients = new KnownClients(
    () => Promise.reject(new Error("no answer")),
    encodeHashes([hashOf("listed")]),
  );
  clients.note("noted");
  await clients.refresh();
  assert.deepEqual(["listed", "noted", "other"].map((clientId) => clients.mayHave(clientId)), [
    true,
    true,
    false,
  ]);
});

test("a long list is fetched again only after proportionally many new ids", () => {
  let fetchCount = 0;
  const clients = new KnownClients(() => (fetchCount++, new Promise(() => {})), "A".repeat(16 * 10_100));
  for (let count = 0; count < 10_100; count++) clients.note(`device ${count}`);
  assert.equal(fetchCount, 0);
  clients.note("one too many");
  assert.equal(fetchCount, 1);
});
