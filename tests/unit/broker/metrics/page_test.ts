// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { Buckets } from "../../../../src/broker/stats/buckets.ts";
import { eachOnceForPage, gauge } from "../../../../src/base/metric_family.ts";
import { metricsPage } from "../../../../src/broker/metrics/page.ts";
import { endlessWorks } from "../../../harness/endless_works.ts";
import { logged } from "../../../harness/logged.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { turns } from "../../../harness/until.ts";

test("values are counted up to each bound", () => {
  const buckets = new Buckets([1, 10]);
  for (const value of [0.5, 1, 2, 11]) buckets.add(value);
  buckets.add(5, 3);
  assert.deepEqual(
    [...buckets.samples({ a: "b" })].map(({ labels, value, suffix }) => [suffix, labels.le, value]),
    [
      ["_bucket", 1, 2],
      ["_bucket", 10, 6],
      ["_bucket", "+Inf", 7],
      ["_sum", undefined, 29.5],
      ["_count", undefined, 7],
    ],
  );
});

test("names that clients choose can't break the page, nor fill it", async () => {
  const samples = Array.from({ length: 100 }, (_, n) => ({ labels: { topic: `"\\\n${n}` }, value: n }));
  const page = await metricsPage({
    families: [{ name: "many", help: "Many", type: "gauge", samples: () => samples }],
    labels: { node: "a" },
    maxSamples: 7,
    clock: new ManualClock(),
  });
  const lines = (await page.text()).split("\n").filter((line) => line.startsWith("many"));
  assert.equal(lines.length, 7);
  assert.equal(lines[3], 'many{topic="\\"\\\\\\n3",node="a"} 3');
});

test("a failing metric does not affect the others", async () => {
  const page = await metricsPage({
    families: [
      gauge("broken", "Broken", () => {
        throw new Error("no disk");
      }),
      gauge("whole", "Whole", () => 5),
      gauge("unknown", "Unknown", () => NaN),
    ],
    labels: {},
    maxSamples: 10,
    clock: new ManualClock(),
  });
  let text = "";
  const notes = await logged(async () => {
    text = await page.text();
  });
  assert.match(text, /^whole 5$/m);
  assert.doesNotMatch(text, /^(broken|unknown) /m);
  assert.match(notes.join(), /broken can't be collected: .*no disk/);
});

test("a slow page is rendered completely, in slices that let other work run", async () => {
  const clock = new ManualClock();
  let workedOut = 0;
  const items = eachOnceForPage(function* () {
    for (let n = 0; n < 500; n++) {
      workedOut++;
      if (n % 100 === 0) clock.advance(4);
      yield n;
    }
  });
  const family = (name: string) => ({
    name,
    help: `All of ${name}`,
    type: "gauge" as const,
    *samples(page?: object) {
      for (const n of items(page)) yield { labels: { n }, value: n };
    },
  });
  const families = [family("first"), family("second")];
  const page = await metricsPage({ families, labels: {}, maxSamples: 1000, clock });
  const making = page.text();
  await setImmediate();
  assert.ok(workedOut < 500, `${workedOut}`);
  const blocks = (await making).trimEnd().split("\n\n");
  assert.equal(workedOut, 500);
  assert.deepEqual(
    blocks,
    ["first", "second"].map((name) =>
      [
        ...[`# HELP ${name} All of ${name}`, `# TYPE ${name} gauge`],
        ...Array.from({ length: 500 }, (_, n) => `${name}{n="${n}"} ${n}`),
      ].join("\n")
    ),
  );
});

test("a page that takes long does not wait for background work", async () => {
  const clock = new ManualClock();
  function* samples() {
    for (let n = 0; n < 10; n++) {
      clock.advance(4);
      yield { labels: { n }, value: n };
    }
  }
  const families = [{ name: "slow", help: "Slow", type: "gauge" as const, samples }];
  const page = await metricsPage({ families, labels: {}, maxSamples: 1000, clock });
  const end = endlessWorks(50);
  let text = "";
  void page.text().then((made) => text = made);
  await turns(40);
  end();
  assert.match(text, /^slow{n="9"} 9$/m);
});
