// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { parseDuration, parseMoment, parseTime } from "../../../../src/base/text/time_text.ts";

test("durations are numbers with units", () => {
  assert.deepEqual(
    ["500ms", "30s", "5m", "2h", "1d", "1h30m", "1.5h", "0s"].map(parseDuration),
    [500, 30_000, 300_000, 7_200_000, 86_400_000, 5_400_000, 5_400_000, 0],
  );
  for (const text of ["", "5", "h", "5 m", "-1h", "1w", "1h30"]) {
    assert.equal(parseDuration(text), undefined, text);
  }
});

test("a time of day means its most recent occurrence", () => {
  const now = new Date(2026, 10, 1, 0, 10).getTime();
  const evening = new Date(2026, 9, 31, 23, 50).getTime();
  assert.equal(parseTime("23:50", now), evening);
  assert.equal(parseMoment("23:50", now), evening);
  assert.equal(parseTime("00:10", now), now);
  assert.equal(parseMoment("25:00", now), undefined);
});

test("the end of a range is the first such time after its start", () => {
  const now = new Date(2026, 10, 1, 0, 10).getTime();
  const [from, to] = [new Date(2026, 9, 31, 23, 50).getTime(), new Date(2026, 10, 1, 0, 5).getTime()];
  assert.equal(parseMoment("00:05", now, from), to);
  assert.equal(parseMoment("23:55", now, from), new Date(2026, 9, 31, 23, 55).getTime());
  assert.equal(parseMoment("00:30", now, from), new Date(2026, 10, 1, 0, 30).getTime());
  const longAgo = new Date(2026, 9, 20, 9, 0).getTime();
  assert.equal(parseMoment("10:00", now, longAgo), new Date(2026, 9, 20, 10, 0).getTime());
});

test("a future time of day means its next occurrence", () => {
  const now = new Date(2026, 9, 31, 23, 0).getTime();
  assert.equal(parseTime("04:30", now, now), new Date(2026, 10, 1, 4, 30).getTime());
  assert.equal(parseTime("23:50", now, now), new Date(2026, 9, 31, 23, 50).getTime());
  assert.equal(parseTime("2026-10-30", now, now), new Date(2026, 9, 30).getTime());
  assert.equal(parseTime("soon", now, now), undefined);
});

test("a moment is a duration before now, or a time", () => {
  const now = new Date(2026, 10, 21, 12, 0, 0).getTime();
  assert.equal(parseMoment("2h", now), now - 7_200_000);
  assert.equal(parseMoment("@1795264200516", now), 1_795_264_200_516);
  assert.equal(parseMoment("04:30", now), new Date(2026, 10, 21, 4, 30).getTime());
  assert.equal(parseMoment("2026-11-20T04:30:15.5Z", now), Date.UTC(2026, 10, 20, 4, 30, 15, 500));
  for (const text of ["tomorrow", "2026-13-01", "25:00", ""]) {
    assert.equal(parseMoment(text, now), undefined, text);
  }
});

test("dates with slashes or dots, and without leading zeros, mean the same", () => {
  const expected = new Date(2026, 0, 5, 7, 0).getTime();
  for (const text of ["2026/01/05 07:00", "2026/1/5 7:00", "2026.1.5 07:00:00", "2026-1-5T7:00"]) {
    assert.equal(parseTime(text, 0), expected, text);
  }
  for (const text of ["05/01/2026", "2026/1-5", "2026/13/5"]) {
    assert.equal(parseTime(text, 0), undefined, text);
  }
});
