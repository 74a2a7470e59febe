// SPDX-License-Identifier: Apache-2.0
/** The topic tree against a naive matcher, and the PUBLISH codec against `mqtt-packet`. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import codec from "mqtt-packet";
import { TopicTree } from "../../../src/mqtt/messages/topic_tree.ts";
import { matchesFilter } from "../../../src/mqtt/messages/topics.ts";
import { Framer } from "../../../src/mqtt/wire/framer.ts";
import { readPublish } from "../../../src/mqtt/wire/publish.ts";
import fc from "../../harness/fast_check.ts";

const levels = (...names: string[]) =>
  fc.array(fc.constantFrom("a", "b", "", "$a", ...names), { minLength: 1, maxLength: 4 });
const topics = fc.uniqueArray(levels().map((all) => all.join("/")));
const filters = fc.uniqueArray(
  fc.tuple(levels("+"), fc.boolean()).map(([all, isOpen]) => (isOpen ? all.with(-1, "#") : all).join("/")),
);

function matches(filter: string, topic: string): boolean {
  if (topic.startsWith("$") && /^[+#]/.test(filter)) return false;
  const pattern = filter.replaceAll("$", "\\$").replaceAll("+", "[^/]*").replace("/#", "(/.*)?").replace(
    "#",
    ".*",
  );
  return new RegExp(`^${pattern}$`).test(topic);
}

function treeOf(names: string[], deletedCount: number): TopicTree<string> {
  const tree = new TopicTree<string>();
  for (const name of names) tree.set(name, name);
  for (const name of names.splice(0, deletedCount)) tree.delete(name);
  assert.deepEqual([tree.size, [...tree.values()].sort()], [names.length, names.toSorted()]);
  return tree;
}

test("the tree finds the filters of a topic and the topics of a filter", () => {
  fc.assert(
    fc.property(topics, filters, fc.nat(3), (topics, filters, deletedCount) => {
      const [ofTopics, ofFilters] = [treeOf(topics, deletedCount), treeOf(filters, deletedCount)];
      for (const topic of topics) {
        const expected = filters.filter((filter) => matches(filter, topic)).sort();
        assert.deepEqual(ofFilters.filtersOf(topic).sort(), expected);
        assert.deepEqual(filters.filter((filter) => matchesFilter(filter, topic)).sort(), expected);
        assert.ok(expected.length === 0 || ofFilters.mayMatch(topic.split("/")[0]));
      }
      for (const filter of filters) {
        assert.deepEqual(
          [...ofTopics.topicsOf(filter)].filter((topic) => topic !== undefined).sort(),
          topics.filter((topic) => matches(filter, topic)).sort(),
        );
      }
    }),
    { numRuns: 500 },
  );
});

test("PUBLISH packets are read alike however the stream is split", () => {
  const packet = fc.record({
    topic: fc.string({ unit: "grapheme" }),
    payload: fc.uint8Array({ maxLength: 300, size: "max" }).map((bytes) => Buffer.from(bytes)),
    qos: fc.constantFrom(0, 1, 2),
    retain: fc.boolean(),
    contentType: fc.string({ minLength: 1 }),
  });
  fc.assert(
    fc.property(fc.array(packet), fc.integer({ min: 1, max: 400 }), (packets, chunkBytes) => {
      const stream = Buffer.concat(
        packets.map(({ contentType, ...fields }) =>
          codec.generate(
            { cmd: "publish", dup: false, messageId: 7, ...fields, properties: { contentType } },
            {
              protocolVersion: 5,
            },
          )
        ),
      );
      const framer = new Framer();
      const read = [];
      for (let at = 0; at < stream.length; at += chunkBytes) {
        framer.push(Buffer.from(stream.subarray(at, at + chunkBytes)));
        while (framer.next(1000)) {
          const { topic, payload, qos, retain, properties } = readPublish(framer, 5);
          read.push({
            topic,
            payload: Buffer.from(payload),
            qos,
            retain,
            contentType: properties?.contentType,
          });
        }
      }
      assert.deepEqual(read, packets.map((one) => ({ ...one })));
      assert.equal(framer.heldBytes, 0);
    }),
    { numRuns: 200 },
  );
});

test("a long search without a match can be paused", () => {
  const tree = treeOf(Array.from({ length: 1000 }, (_, index) => `state/${index}/temp`), 0);
  const steps = [...tree.topicsOf("state/+/other")];
  assert.ok(steps.length >= 50 && steps.every((step) => step === undefined));
});
