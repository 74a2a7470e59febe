// SPDX-License-Identifier: Apache-2.0
/** The counters of the MQTT server, and its metrics. */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../base/loop/clock.ts";
import { printable } from "../base/text/printable.ts";
import type { MqttError, ReasonName } from "./wire/reasons.ts";

const logger = getLogger(["rmq", "mqtt"]);

const LOG_WINDOW_MS = 10_000;
const MAX_LINES_PER_WINDOW = 20;
const MAX_LINE_LENGTH = 1000;
export const VERSION_NAMES: Readonly<Record<number, string>> = { 3: "3.1", 4: "3.1.1", 5: "5" };

export class Counts {
  /** The open connections, by protocol level. */
  readonly connections: Record<number, number> = { 3: 0, 4: 0, 5: 0 };
  /** The messages by QoS. */
  readonly received = [0, 0, 0];
  readonly sent = [0, 0, 0];
  readonly payloadBytes = { in: 0, out: 0 };
  readonly skipped = { expired: 0, not_authorized: 0, too_large: 0, unreadable: 0 };
  readonly refusals: Partial<Record<ReasonName, number>> = {};
  copied = 0;
  keptSessions = 0;
  subscriptions = 0;
  retainedMessages = 0;
  retainedBytes = 0;
  unacknowledged = 0;
  readonly #clock: Clock;
  #windowEndMs = -Infinity;
  #lineCount = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Counts and logs a refusal, because MQTT 3 tells the client no reason. @param what the subject of the log line */
  refuse(what: string, { reason, message }: MqttError): void {
    this.refusals[reason] = (this.refusals[reason] ?? 0) + 1;
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= this.#windowEndMs) [this.#windowEndMs, this.#lineCount] = [nowMs + LOG_WINDOW_MS, 0];
    if (++this.#lineCount > MAX_LINES_PER_WINDOW) return;
    const more = this.#lineCount === MAX_LINES_PER_WINDOW
      ? "; further ones are only counted for up to 10 s"
      : "";
    logger.warn("MQTT: {line}", { line: printable(`${what}: ${message}`.slice(0, MAX_LINE_LENGTH)) + more });
  }

  families() {
    const family = <T extends "gauge" | "counter">(type: T) =>
    (
      name: string,
      help: string,
      read: () => number | Readonly<Record<string, number>> | number[],
      label = "",
    ) => ({
      name: `rmq_mqtt_${name}`,
      help,
      type,
      samples() {
        const value = read();
        if (typeof value === "number") return [{ labels: {}, value }];
        return Object.entries(value).map(([key, value]) => ({ labels: { [label]: key }, value }));
      },
    });
    const [gauge, counter] = [family("gauge"), family("counter")];
    const byVersion = () =>
      Object.fromEntries(
        Object.entries(VERSION_NAMES).map(([level, name]) => [name, this.connections[Number(level)]]),
      );
    return [
      gauge("connections", "Connected MQTT clients", byVersion, "version"),
      gauge(
        "kept_sessions",
        "Sessions that outlive their connection, online or offline",
        () => this.keptSessions,
      ),
      gauge("subscriptions", "Subscriptions of all sessions", () => this.subscriptions),
      gauge(
        "unacknowledged_messages",
        "Messages sent to subscribers that await a PUBACK or PUBCOMP",
        () => this.unacknowledged,
      ),
      gauge("retained_messages", "Retained messages", () => this.retainedMessages),
      gauge("retained_bytes", "Memory of the retained messages", () => this.retainedBytes),
      counter("messages_received_total", "Messages that MQTT clients published", () => this.received, "qos"),
      counter("messages_sent_total", "Messages sent to subscribers", () => this.sent, "qos"),
      counter(
        "messages_copied_total",
        "Messages of other masters that were copied for subscribers",
        () => this.copied,
      ),
      counter("payload_bytes_total", "Payload received and sent", () => this.payloadBytes, "direction"),
      counter(
        "messages_skipped_total",
        "Matching messages that a subscriber did not get",
        () => this.skipped,
        "reason",
      ),
      counter(
        "refusals_total",
        "Packets rejected and connections closed by the broker",
        () => this.refusals,
        "reason",
      ),
    ];
  }
}
