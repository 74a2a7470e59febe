// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { Attempts, Sessions } from "../../../src/console/login/sessions.ts";
import { Histories, Rate, totalRate } from "../../../src/console/observe/history.ts";
import { dueOf } from "../../../src/console/observe/round.ts";
import { indented } from "../../../src/console/text/body.ts";
import { localeOf } from "../../../src/console/text/locale.ts";
import { eventStream } from "../../../src/console/web/responses.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { until } from "../../harness/until.ts";

const HOUR_MS = 3_600_000;

test("times are read and shown in the reader's zone", () => {
  const nowMs = Date.parse("2026-03-29T12:00Z");
  const { parseMoment, dateTime } = localeOf("en", "Europe/Berlin");
  assert.equal(dateTime(nowMs), "2026-03-29 14:00:00");
  assert.equal(dateTime(2 ** 62), "–");
  // Daylight saving time began that night.
  assert.equal(parseMoment("2026-03-29 01:30", nowMs), Date.parse("2026-03-29T00:30Z"));
  assert.equal(parseMoment("15:00", nowMs), Date.parse("2026-03-28T14:00Z"));
  assert.equal(parseMoment("2h", nowMs), nowMs - 2 * HOUR_MS);
  for (const text of ["2026-02-30", "25:00", "soon"]) assert.equal(parseMoment(text, nowMs), undefined);
  assert.equal(localeOf("en", "No/Where").zone, localeOf("en").zone);
});

test("indenting keeps every token of JSON, and leaves other text alone", () => {
  assert.equal(indented('{"a,":[1.50,{}]}'), '{\n  "a,": [\n    1.50,\n    {}\n  ]\n}');
  assert.equal(indented("{a, b}"), "{a, b}");
});

test("a rate is unknown at first, and when a broker's queues join the sum", () => {
  const rate = new Rate(10_000);
  const rates = [[100, 4], [150, 4], [9000, 8], [9100, 8]].map(([total, queues], round) => {
    rate.sample(round * 5000, total, queues);
    return rate.perSecond;
  });
  assert.deepEqual(rates, [undefined, 10, undefined, 20]);
});

test("an idle group does not turn the unknown rate of the others into 0", () => {
  const total = (...rates: (number | undefined)[]) =>
    totalRate(rates.map((perSecond) => ({ rate: { perSecond } as Rate })));
  assert.deepEqual([total(0, undefined), total(5, undefined), total(0, 0)], [undefined, 5, 0]);
});

test("only the busiest keep a history", () => {
  const histories = new Histories();
  histories.record(new Map(Array.from({ length: 600 }, (_, at) => [`t${at}`, at])), (value) => value);
  assert.deepEqual([histories.get("t99"), histories.get("t100")?.latest], [undefined, 100]);
});

test("what is shown is polled in every round, and the rest gets its turn", () => {
  const items = Array.from(
    { length: 50 },
    (_, at) => ({ at, askedMs: 0, shownMs: at === 49 ? Date.now() : 0 }),
  );
  for (let round = 1; round <= 10; round++) {
    const due = dueOf(items, 10, ({ at }) => at < 20);
    assert.ok(due.length === 10 && due.includes(items[49]));
    for (const item of due) item.askedMs = round;
  }
  assert.ok(items.every(({ askedMs }) => askedMs > 0));
});

test("a stream that is not read is closed", async () => {
  const stream = eventStream(new Request("http://localhost/"));
  for (let sent = 0; sent < 20; sent++) stream.send("part", "x".repeat(100_000));
  await until(() => stream.closed.aborted);
});

test("a session ends after eight idle hours, and closes its connections", async () => {
  const clock = new ManualClock();
  const sessions = new Sessions(clock);
  let isClosed = false;
  const token = sessions.open({ cluster: { close: () => isClosed = true } } as never);
  for (const [idleHours, isOpen] of [[7, true], [7, true], [8, false]] as const) {
    await clock.advance(idleHours * HOUR_MS);
    sessions.extend(token);
    assert.deepEqual([sessions.peek(token) !== undefined, isClosed], [isOpen, !isOpen]);
  }
});

test("after five failures a name waits, longer each time", async () => {
  const clock = new ManualClock();
  const attempts = new Attempts(clock);
  assert.deepEqual(Array.from({ length: 6 }, () => attempts.begin("ann")), [0, 0, 0, 0, 0, 5000]);
  await clock.advance(5000);
  assert.deepEqual(["ann", "ann", "bob"].map((name) => attempts.begin(name)), [0, 10_000, 0]);
});
