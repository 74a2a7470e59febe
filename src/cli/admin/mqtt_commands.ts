// SPDX-License-Identifier: Apache-2.0
import { UsageError } from "../../base/usage_error.ts";
import type { Answers, Broker } from "../../admin/cluster.ts";
import { kickMqttSession, mqttSessions } from "../../admin/mqtt.ts";
import { byName } from "../../admin/names.ts";
import type { MqttSessionInfo } from "../../protocol/bodies/mqtt_sessions.ts";
import { confirm } from "../command/confirm.ts";
import { formatAge } from "../command/text.ts";
import { adminCommand, brokerOptions, numberOption, yesOption } from "./command.ts";

const MAX_LIMIT = 10_000;

const sessions = adminCommand({
  name: "sessions",
  summary: "List MQTT sessions, with their subscriptions and backlog",
  help:
    "PREFIX selects the client ids that start with it. BACKLOG counts the messages that are not sent yet; " +
    "it is ? if counting would take too long.",
  operands: [{ name: "PREFIX", isOptional: true }],
  options: {
    ...brokerOptions,
    topic: { short: "t", value: "TOPIC", help: "Only sessions that subscribe to messages of this topic" },
    online: { help: "Only connected clients" },
    offline: { help: "Only kept sessions without a connection" },
    limit: { value: "N", help: `Sessions per broker (default 100, at most ${MAX_LIMIT})` },
  },
  examples: [
    ["mqtt sessions", "List the sessions of all brokers"],
    ["mqtt sessions sensor- --offline", "List the sensors that are away"],
  ],
  json: `{"total", "sessions": [{"broker", "clientId", "user", "address", "version", "offlineSinceMs",
  "expirySeconds", "willTopic", "unacknowledged", "subscriptions": [{"filter", "qos", "backlog"}]}], "failures"}`,
  isListing: true,
  async run({ cluster, given, operands: [prefix = ""], out }) {
    if (given.online && given.offline) throw new UsageError("pass --online or --offline, not both.");
    const only = given.online ? "online" : given.offline ? "offline" : undefined;
    const request = {
      prefix,
      only,
      topic: given.topic,
      limit: numberOption("--limit", given.limit, 100, { min: 1, max: MAX_LIMIT }),
    };
    const lists = served(
      await cluster.each(await cluster.masters(given), (broker) => mqttSessions(broker, request)),
    );
    const total = lists.reduce((sum, [, list]) => sum + list.total, 0);
    const all = lists.flatMap(([broker, list]) =>
      list.sessions.map((one) => ({ broker: broker.name, ...one }))
    )
      .sort((a, b) => byName(a.clientId, b.clientId));
    if (out.isJson) return await out.json({ total, sessions: all, failures: cluster.failures });
    if (total === 0) return await out.line(cluster.nothing("No MQTT session matches.", "a session matches"));
    const nowMs = Date.now();
    await out.table({
      columns: [
        { head: "CLIENT", isFlexible: true },
        { head: "BROKER", isOptional: true },
        { head: "USER", isOptional: true },
        { head: "CONNECTION" },
        { head: "KEPT" },
        { head: "UNACKED", isNumber: true },
        { head: "BACKLOG", isNumber: true },
        { head: "FILTERS", isFlexible: true },
      ],
      rows: all.map((one) => [
        one.clientId,
        one.broker,
        one.user ?? "-",
        one.address === null
          ? `offline for ${formatAge(one.offlineSinceMs ?? nowMs, nowMs)}`
          : `${one.address} (${one.version})`,
        one.expirySeconds > 0 ? "yes" : "no",
        String(one.unacknowledged),
        backlogOf(one),
        one.subscriptions.map(({ filter }) => filter).join(" ") || "-",
      ]),
    });
    if (total > all.length) {
      await out.line(`${all.length} of ${total} sessions; pass a prefix or --limit for others.`);
    }
  },
});

function backlogOf({ subscriptions }: MqttSessionInfo): string {
  const sum = subscriptions.reduce((sum, { backlog }) => sum + (backlog ?? NaN), 0);
  return Number.isNaN(sum) ? "?" : String(sum);
}

const kick = adminCommand({
  name: "kick",
  summary: "Disconnect an MQTT client, or discard its session",
  help: "The client's will is published. The client may connect again; to keep it out, disable its user.",
  operands: [{ name: "CLIENT" }],
  options: {
    ...brokerOptions,
    discard: { help: "Also end the session; its subscriptions and undelivered messages are lost" },
    ...yesOption,
  },
  examples: [
    ["mqtt kick sensor-7", "Close the connection of a client"],
    ["mqtt kick sensor-7 --discard", "Forget a device that is gone for good"],
  ],
  json: `{"brokers": [names], "failures"}`,
  async run({ cluster, given, operands: [clientId], out, surroundings }) {
    const { discard } = given;
    if (discard) {
      await confirm(
        surroundings,
        given.yes,
        `Discard the session of ${clientId} and its undelivered messages`,
      );
    }
    const masters = await cluster.masters(given);
    // An offline master has no connections, but keeps its sessions.
    if (discard) await cluster.willChange(given);
    const answers = served(
      await cluster.each(masters, (broker) => kickMqttSession(broker, { clientId, discard })),
    );
    const brokers = answers.filter(([, { found }]) => found).map(([{ name }]) => name);
    if (brokers.length === 0) {
      const none = `the client ${clientId} ${discard ? "has no session" : "is not connected"}.`;
      throw new Error(cluster.nothing(none, `the client ${clientId} has a session`));
    }
    if (out.isJson) return await out.json({ brokers, failures: cluster.failures });
    await out.line(
      `${discard ? "Discarded the session of" : "Disconnected"} ${clientId} on ${brokers.join(", ")}.`,
    );
  },
});

/** @throws Error if no broker serves MQTT */
function served<T>(answers: Answers<Broker, T | undefined>): Answers<Broker, T> {
  const given = answers.filter((answer): answer is [Broker, T] => answer[1] !== undefined);
  if (given.length === 0) throw new Error("no master serves MQTT; set mqttPort.");
  return given;
}

export const mqttCommands = [sessions, kick];
