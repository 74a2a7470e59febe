// SPDX-License-Identifier: Apache-2.0
import { printable } from "../../../base/text/printable.ts";
import { inParallel } from "../../../base/loop/in_parallel.ts";
import { libraryOf } from "../../../protocol/bodies/client_connections.ts";
import type { OnlineGroup } from "../../../protocol/bodies/client_connections.ts";
import type { GroupConfig } from "../../../protocol/bodies/subscription_group.ts";
import { broadcasts, deliveryOf } from "../../../protocol/broadcast.ts";
import { isRetryTopic } from "../../../protocol/message/retry_topic.ts";
import { type Broker, brokerNames, brokersOf } from "../../../admin/cluster.ts";
import { adminCommand, brokerOptions, groupOperand } from "../command.ts";
import {
  consumeTypeText,
  groupFacts,
  IDLE_TEXTS,
  membershipOf,
  oneGroup,
} from "../../../admin/groups/group_facts.ts";
import { groupStatus, poppingGroups, sortedMembers } from "../../../admin/groups/group_status.ts";
import { showMembers, showStatus, STATUS_JSON, statusJson } from "./status_text.ts";
import { isProxyId } from "../../../requests/heartbeats.ts";
import { noteProxies } from "../proxy_note.ts";
import { byName, matcher } from "../../../admin/names.ts";
import { listed } from "../../command/text.ts";
import { agreed } from "../../../admin/topics/topic_facts.ts";
import { changedSettings, GROUP_SETTINGS, settingText } from "../../../admin/attribute_settings.ts";
import { DLQ_RESERVE_TIME, retentionMsOf } from "../../../protocol/retention.ts";

const CONFIG_JSON = `{"cluster", "broker", "consumeEnable", "consumeBroadcastEnable",
  "consumeFromMinEnable", "consumeMessageOrderly", "retryQueueNums", "retryMaxTimes",
  "delivery": shared|broadcast}`;

const list = adminCommand({
  name: "list",
  summary: "List consumer groups",
  operands: [{ name: "PATTERN", isOptional: true, kind: "group" }],
  options: {
    ...brokerOptions,
    all: { short: "a", help: "Include system groups" },
    quiet: { short: "q", help: "Print only names, one per line" },
  },
  examples: [
    ["group list", "List groups with their member count and consumer type"],
    ["group list 'billing*' -q", "Print matching names; PATTERN is a substring, or uses * and ?"],
  ],
  json: `{"groups": [{"group", "isSystem", "members", "consumeType": push|pull|pop|null, "messageModel",
  "brokers": [${CONFIG_JSON}]}],
 "failures"}`,
  isListing: true,
  async run({ cluster, given, operands, out }) {
    const isWanted = matcher(operands[0]);
    const groups = (await groupFacts(cluster, given))
      .filter(({ group, isSystem }) => isWanted(group) && (given.all || !isSystem));
    if (given.quiet && !out.isJson) return await out.write(groups.map(({ group }) => `${group}\n`).join(""));
    const popping = await poppingGroups([...new Set(groups.flatMap(({ configs }) => brokersOf(configs)))]);
    const rows = await inParallel(groups, async (facts) => {
      const brokers = brokersOf(facts.configs);
      return { ...facts, ...await membershipOf(cluster, brokers, facts.group) };
    });
    if (out.isJson) {
      const json = rows.map(({ group, isSystem, members, online, configs }) => ({
        group,
        isSystem,
        members: members.length,
        consumeType: online ? consumesText(online, popping.has(group)) : null,
        messageModel: modelOf(online, configs) ?? null,
        brokers: configs.map(configJson),
      }));
      return await out.json({ groups: json, failures: cluster.failures });
    }
    if (rows.length === 0) {
      const which = operands.length === 0 ? "groups" : "matching groups";
      return await out.line(cluster.nothing(`No ${which}.`, `there are ${which}`));
    }
    await out.table({
      columns: [
        { head: "GROUP", isFlexible: true },
        { head: "MEMBERS", isNumber: true },
        { head: "CONSUMES" },
        { head: "MODEL" },
        { head: "TOPICS", isFlexible: true, isOptional: true },
        { head: "RETRIES", isNumber: true, isOptional: true },
        { head: "BROKERS", isFlexible: true, isOptional: true },
      ],
      rows: rows.map(({ group, members, online, configs }) => {
        const isOff = configs.some(([, config]) => !config.consumeEnable);
        return [
          group,
          members.length,
          isOff ? { text: "disabled", colour: "red" } : consumesText(online, popping.has(group)),
          modelOf(online, configs)?.toLowerCase() ?? "-",
          listed(
            [...online?.subscriptions.keys() ?? []].filter((topic) => !isRetryTopic(topic)).sort(
              byName,
            ),
          ),
          agreed(configs.map(([, config]) => config.retryMaxTimes)),
          listed(brokerNames(configs)),
        ];
      }),
    });
  },
});

/** A gRPC simple consumer registers as a pull consumer, but pops. */
function consumesText(online: OnlineGroup | undefined, isPopping: boolean): string {
  const text = consumeTypeText(online?.consumeType);
  return text === "pull" && isPopping ? "pop" : text;
}

/** Clients that pop always say CLUSTERING. */
function modelOf(online: OnlineGroup | undefined, configs: readonly (readonly [Broker, GroupConfig])[]) {
  return configs.some(([, config]) => broadcasts(config)) ? "BROADCASTING" : online?.messageModel;
}

export function configJson([broker, config]: readonly [Broker, GroupConfig]) {
  return {
    cluster: broker.cluster,
    broker: broker.name,
    consumeEnable: config.consumeEnable,
    consumeBroadcastEnable: config.consumeBroadcastEnable,
    consumeFromMinEnable: config.consumeFromMinEnable,
    consumeMessageOrderly: config.consumeMessageOrderly,
    retryQueueNums: config.retryQueueNums,
    retryMaxTimes: config.retryMaxTimes,
    delivery: deliveryOf(config),
  };
}

const show = adminCommand({
  name: "show",
  summary: "Show what holds a group up, and its settings on each broker",
  help: "Each message that the group has not finished is ready (not delivered yet), unacknowledged (with a " +
    "consumer) or retrying. A group that pulls acknowledges by committing its offset, so its unacknowledged " +
    "messages are all that it has fetched beyond that. Apache brokers name no message, and omit delayed retries. " +
    "A broadcasting group counts each queue's slowest member, and lists all. " +
    "The group of a JMS queue is JMS_queue; that of an MQTT client or share is MQTT_name.",
  operands: [groupOperand],
  options: brokerOptions,
  examples: [["group show billing", "See also `rmq group members` and `rmq group lag`"]],
  json: `{"group", "isSystem", ${STATUS_JSON},
 "broadcastMembers": [{"clientId", "ready", "unacknowledged", "retrying", "keptUntilMs"}],
 "dlqRetentionMs", "brokers": [${CONFIG_JSON}],
 "failures"}`,
  async run({ cluster, given, operands, out }) {
    const [group] = operands;
    const status = await groupStatus(cluster, group, given);
    const { isSystem, configs } = status.mode === "mqtt"
      ? { isSystem: false, configs: [] }
      : await oneGroup(cluster, group, given);
    if (out.isJson) {
      return await out.json({
        group,
        isSystem,
        ...statusJson(status),
        broadcastMembers: sortedMembers(status).map((one) => ({
          ...one,
          keptUntilMs: one.keptUntilMs ?? null,
        })),
        dlqRetentionMs: retentionMsOf(configs[0]?.[1].attributes.get(DLQ_RESERVE_TIME)) ?? null,
        brokers: configs.map(configJson),
        failures: cluster.failures,
      });
    }
    await showStatus(out, status);
    await showMembers(out, status);
    if (configs.length === 0) return;
    const changed = changedSettings(GROUP_SETTINGS, configs.map(([, config]) => config));
    await out.line();
    await out.table({
      columns: [
        { head: "BROKER", isFlexible: true },
        { head: "CONSUME" },
        { head: "BROADCAST" },
        { head: "ORDERLY" },
        { head: "RETRIES", isNumber: true },
        { head: "RETRY-QUEUES", isNumber: true },
        ...changed.map(({ option }) => ({ head: option.toUpperCase() })),
      ],
      rows: configs.map(([broker, config]) => [
        broker.name,
        yesNo(config.consumeEnable),
        yesNo(config.consumeBroadcastEnable),
        yesNo(config.consumeMessageOrderly),
        config.retryMaxTimes,
        config.retryQueueNums,
        ...changed.map((setting) => settingText(setting, config)),
      ]),
    });
  },
});

function yesNo(value: boolean): string {
  return value ? "yes" : "no";
}

const members = adminCommand({
  name: "members",
  summary: "Show the connected consumers and subscriptions of a group",
  operands: [groupOperand],
  options: brokerOptions,
  examples: [["group members billing", "List clients with their address, language and version"]],
  json: `{"group", "consumeType", "messageModel", "consumeFromWhere",
 "members": [{"clientId", "isProxy", "address", "language", "version", "brokers": [names],
  "subscribes": text if members differ, "idle": "narrower"|"sharedId"|null}],
 "subscriptions": [{"topic", "expressionType", "expression"}], "failures"}`,
  async run({ cluster, given, operands, out }) {
    const [group] = operands;
    const { members, online } = await membershipOf(cluster, await cluster.readers(given), group);
    const popping = await poppingGroups(
      (await cluster.readers(given)).filter(({ name }) => members[0]?.brokers.includes(name)),
      group,
    );
    const configs = await oneGroup(cluster.asking(), group, given).then((facts) => facts.configs, () => []);
    const idleOf = ({ idle }: typeof members[number]) => popping.has(group) ? undefined : idle;
    const subscriptions = [...online?.subscriptions.values() ?? []]
      .map(({ topic, expressionType, subString }) => ({ topic, expressionType, expression: subString }))
      .sort((a, b) => byName(a.topic, b.topic));
    if (out.isJson) {
      return await out.json({
        group,
        consumeType: online ? consumesText(online, popping.has(group)) : null,
        messageModel: modelOf(online, configs) ?? null,
        consumeFromWhere: online?.consumeFromWhere ?? null,
        members: members.map((member) => ({
          clientId: member.clientId,
          isProxy: isProxyId(member.clientId),
          address: member.clientAddr,
          ...libraryOf(member),
          brokers: member.brokers,
          subscribes: member.subscribes ?? null,
          idle: idleOf(member) ?? null,
        })),
        subscriptions,
        failures: cluster.failures,
      });
    }
    if (online === undefined) {
      await oneGroup(cluster, group, given);
      return await out.line(
        cluster.nothing(`No consumer of ${group} is connected.`, `${group} has consumers`),
      );
    }
    await out.facts([
      ["Consumes", consumesText(online, popping.has(group))],
      ["Model", modelOf(online, configs)?.toLowerCase()],
      [
        "Starts from",
        online.consumeFromWhere.replace(/^CONSUME_FROM_/, "").toLowerCase().replaceAll("_", " "),
      ],
    ]);
    await out.line();
    await out.table({
      columns: [
        { head: "CLIENT", isFlexible: true },
        { head: "ADDRESS" },
        { head: "LANGUAGE" },
        { head: "VERSION" },
        { head: "BROKERS", isFlexible: true, isOptional: true },
      ],
      rows: members.map((member) => {
        const { language, version } = libraryOf(member);
        return [member.clientId, member.clientAddr, language, version, listed(member.brokers)];
      }),
    });
    await noteProxies(out, members);
    for (const member of members) {
      const idle = idleOf(member);
      if (idle) {
        await out.line(
          `${printable(member.clientId)} at ${member.clientAddr} is idle: ${IDLE_TEXTS[idle][0]}.`,
        );
      }
    }
    await out.line();
    if (members.some(({ subscribes }) => subscribes !== undefined)) {
      return await out.table({
        columns: [{ head: "CLIENT", isFlexible: true }, { head: "SUBSCRIBES", isFlexible: true }],
        rows: members.map(({ clientId, subscribes }) => [clientId, subscribes ?? "-"]),
      });
    }
    await out.table({
      columns: [{ head: "TOPIC", isFlexible: true }, { head: "TYPE" }, {
        head: "EXPRESSION",
        isFlexible: true,
      }],
      rows: subscriptions.map(({ topic, expressionType, expression }) => [topic, expressionType, expression]),
    });
  },
});

export const groupShowCommands = [list, show, members];
