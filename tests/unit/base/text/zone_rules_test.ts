// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { posixZoneRules, zoneFileRules } from "../../../../src/base/text/zone_rules.ts";
import { testUnless } from "../../../harness/skips.ts";

const CASES = [
  ["Asia/Shanghai", "CST-8", "2026-01-01T00:00Z", 8],
  ["Asia/Singapore", "<+08>-8", "2026-07-01T00:00Z", 8],
  ["Asia/Kolkata", "IST-5:30", "2026-01-01T00:00Z", 5.5],
  ["Europe/Berlin", "CET-1CEST,M3.5.0,M10.5.0/3", "2026-10-25T00:59Z", 2],
  ["Europe/Berlin", "CET-1CEST,M3.5.0,M10.5.0/3", "2026-10-25T01:00Z", 1],
  ["America/St_Johns", "NST3:30NDT,M3.2.0,M11.1.0", "2026-03-08T05:30Z", -2.5],
  ["Australia/Sydney", "AEST-10AEDT,M10.1.0,M4.1.0/3", "2050-01-01T00:00Z", 11],
] as const;

test("POSIX zones give the offset at a moment", () => {
  for (const [, text, at, hours] of CASES) {
    assert.equal(posixZoneRules(text)!(Date.parse(at)), hours * 3_600_000, text);
  }
  assert.equal(posixZoneRules("Etc/GMT-8"), undefined);
});

const zoneTest = testUnless(!existsSync("/usr/share/zoneinfo/Asia") && "tzdata is not installed");

zoneTest("zone files give the offset at a moment", () => {
  for (const [name, , at, hours] of CASES) {
    assert.equal(
      zoneFileRules(readFileSync(`/usr/share/zoneinfo/${name}`))!(Date.parse(at)),
      hours * 3_600_000,
      name,
    );
  }
});
