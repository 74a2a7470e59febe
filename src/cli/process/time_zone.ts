// SPDX-License-Identifier: Apache-2.0
/**
 * JavaScript runtimes know time zones by name only. They misread `TZ=CST-8`, and guess the zone of an
 * /etc/localtime that was copied into a container. Logs and `deleteWhen` would be wrong by hours.
 */
import { readFileSync } from "node:fs";
import process from "node:process";
import { posixZoneRules, spanMs, zoneFileRules, type ZoneRules } from "../../base/text/zone_rules.ts";

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const WEEK_MS = 7 * 24 * HOUR_MS;
const WEEKS_COMPARED = 53;

/** If the runtime disagrees with the system, sets TZ to a named zone with the system's offsets for the next year. */
export function adoptSystemTimeZone(): void {
  const rules = systemRules();
  if (rules === undefined || agree(rules, runtimeRules)) return;
  const hoursWest = -rules(Date.now()) / HOUR_MS;
  const names = [`Etc/GMT${hoursWest < 0 ? "" : "+"}${hoursWest}`, ...Intl.supportedValuesOf("timeZone")];
  const name = names.find((name) => agree(rules, namedRules(name)));
  if (name !== undefined) process.env.TZ = name;
}

/** The offset in use, as `UTC+08:00`, and whether it is what the system asks for. */
export function localTimeZone(): { offset: string; isUnderstood: boolean } {
  const nowMs = Date.now();
  const offsetMs = runtimeRules(nowMs);
  const offset = `UTC${offsetMs < 0 ? "-" : "+"}${new Date(Math.abs(offsetMs)).toISOString().slice(11, 16)}`;
  const rules = systemRules() ??
    (zoneSetting() && !zoneSetting().startsWith("/") ? namedRules(zoneSetting()) : runtimeRules);
  return { offset, isUnderstood: rules?.(nowMs) === offsetMs };
}

function zoneSetting(): string {
  return process.env.TZ?.replace(/^:/, "") ?? "/etc/localtime";
}

/** Undefined if the zone has a name, or can't be read. */
function systemRules(): ZoneRules | undefined {
  const setting = zoneSetting();
  // POSIX puts GMT+8 west of Greenwich. Java, and so Apache RocketMQ, puts it east.
  const [, javaOffset] = /^GMT([+-]\d\d?(?::\d\d)?)$/.exec(setting) ?? [];
  if (javaOffset !== undefined) return () => spanMs(javaOffset);
  try {
    return setting.startsWith("/") ? zoneFileRules(readFileSync(setting)) : posixZoneRules(setting);
  } catch {
    return undefined;
  }
}

function runtimeRules(atMs: number): number {
  return -new Date(atMs).getTimezoneOffset() * MINUTE_MS;
}

/** Undefined if there is no such zone. */
function namedRules(timeZone: string): ZoneRules | undefined {
  try {
    const { format } = new Intl.DateTimeFormat("en", { timeZone, timeZoneName: "longOffset" });
    return (atMs) => spanMs(format(atMs).split("GMT")[1]);
  } catch {
    return undefined;
  }
}

function agree(rules: ZoneRules, other: ZoneRules | undefined): boolean {
  const moments = Array.from({ length: WEEKS_COMPARED }, (_, week) => Date.now() + week * WEEK_MS);
  return moments.every((atMs) => rules(atMs) === other?.(atMs));
}
