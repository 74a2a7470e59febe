// SPDX-License-Identifier: Apache-2.0
/** The audit log, auth_audit.log. It never contains a password or a signature. */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../base/loop/clock.ts";
import { printable } from "../base/text/printable.ts";
import type { Request } from "../remoting/request.ts";
import type { Admitted } from "./access.ts";
import { Waivers } from "./lending.ts";
import { type Refusal, REFUSAL_REASONS, shown } from "./scheme.ts";

const logger = getLogger(["rmq", "audit"]);

const WINDOW_MS = 10_000;
const MAX_LINES_PER_WINDOW = 100;
const MAX_LINE_LENGTH = 4096;

export function auditChange({ fields, connection }: Request, change: string): void {
  write(
    `[CHANGE] User:${shown(fields?.AccessKey ?? "")} from sourceIp = ${connection.remote.host} ${change}.`,
  );
}

/** Counts every refusal, and logs each distinct one once per window. */
export class Refusals {
  readonly counts: Map<Refusal["reason"], number> = new Map(REFUSAL_REASONS.map((reason) => [reason, 0]));
  readonly waivers: Waivers;
  /** Called for each enforced refusal of an authenticated user's send. */
  onSendDenied: ((topic: string, username: string | undefined, remark: string) => void) | undefined;
  readonly #clock: Clock;
  readonly #logged = new Set<string>();
  #windowEndMs = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.waivers = new Waivers(clock);
  }

  add(caller: Admitted, refusal: Refusal, isDryRun: boolean): void {
    this.counts.set(refusal.reason, this.counts.get(refusal.reason)! + 1);
    if (isDryRun) this.waivers.note(caller.request);
    const { need, remark } = refusal;
    const isSend = need?.type === "Topic" && need.actions.length === 1 && need.actions[0] === "Pub";
    if (isSend && !isDryRun) this.onSendDenied?.(need.name, caller.username, remark);
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= this.#windowEndMs) {
      this.#logged.clear();
      this.#windowEndMs = nowMs + WINDOW_MS;
    }
    if (this.#logged.size >= MAX_LINES_PER_WINDOW) return;
    const line = `${isDryRun ? "[DRY RUN] " : ""}${describe(caller, refusal)}`;
    if (this.#logged.has(line)) return;
    this.#logged.add(line);
    write(line);
    if (this.#logged.size === MAX_LINES_PER_WINDOW) {
      write(`Further refusals are only counted for up to ${WINDOW_MS / 1000} s.`);
    }
  }
}

/** The lines begin like Apache's, which log filters match. */
function describe({ username = "", source, request }: Admitted, { need, remark }: Refusal): string {
  const user = `User:${shown(username)}`;
  const from = `from sourceIp = ${source.host}`;
  if (need === undefined) {
    return `[AUTHENTICATION] ${user} is authenticated failed ${from} for request = ${request}: ${remark}`;
  }
  return `[AUTHORIZATION] Subject = ${user} is Deny Action = ${need.actions.join() || "Super"} ${from} ` +
    `on resource = ${need.type}:${shown(need.name)} for request = ${request}.`;
}

function write(line: string): void {
  logger.info("{line}", { line: printable(line.slice(0, MAX_LINE_LENGTH)) });
}
