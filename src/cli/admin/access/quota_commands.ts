// SPDX-License-Identifier: Apache-2.0
import { UsageError } from "../../../base/usage_error.ts";
import { memberName } from "../../../admin/cluster.ts";
import { accessRemedy, changeAccess } from "../../../admin/catalog/access_changes.ts";
import { changeQuota, type ClusterQuota, mergeQuotaUses, quotaUses } from "../../../admin/quotas.ts";
import {
  countsBytes,
  describeQuota,
  isRate,
  type Limit,
  LIMITS,
  limitsOf,
  minimumOf,
  parseLimit,
  type QuotaChange,
  quotaChangeFromJson,
  type QuotaKey,
} from "../../../protocol/bodies/quotas.ts";
import { confirm } from "../../command/confirm.ts";
import { formatBytes } from "../../command/text.ts";
import { adminCommand, brokerOptions, type Context, FAILURES, yesOption } from "../command.ts";

const keyOptions = {
  user: { value: "USER", help: "A user; * is the default of each user that is no super user" },
  topic: { value: "TOPIC", help: "A topic; * is the default of each topic" },
} as const;

const limitOptions = {
  "send-messages": { value: "N", help: "Messages sent per second" },
  "send-bytes": { value: "BYTES", help: "Bytes sent per second, such as 65536 or 10M" },
  "consume-messages": { value: "N", help: "Messages consumed per second" },
  "consume-bytes": { value: "BYTES", help: "Bytes consumed per second" },
  connections: { value: "N", help: "A user's connections, on all ports together" },
  sessions: { value: "N", help: "A user's kept MQTT sessions" },
  subscriptions: { value: "N", help: "A user's MQTT and lite subscriptions" },
  "retained-messages": { value: "N", help: "A user's retained MQTT messages" },
  "retained-bytes": { value: "BYTES", help: "The memory of those messages" },
  "lite-topics": { value: "N", help: "Lite topics and light queues that a user has created" },
  "selector-characters": { value: "N", help: "The length of all JMS selectors of a user" },
  "open-transactions": { value: "N", help: "A user's undecided half messages and JMS transactions" },
} as const;

const CHANGED_JSON = `{"type", "name", "brokers": [names], ${FAILURES}}`;

const list = adminCommand({
  name: "list",
  summary: "List quotas, and how often they have applied",
  help: "USED is the total for a rate, and otherwise what the user holds on its fullest broker. " +
    "A broker counts from its start or its last change of role.",
  options: { ...keyOptions, ...brokerOptions },
  examples: [["quota list", "List all quotas"]],
  json: `{"quotas": [{"type", "name", "quota", "limit", "used", "delayed", "rejected", "brokers": [names]}],
 ${FAILURES}}`,
  isListing: true,
  async run({ cluster, given, out }) {
    const key = (given.user ?? given.topic) === undefined ? undefined : givenKey(given);
    const answers = await cluster.each(await cluster.brokers(given), quotaUses);
    const quotas = mergeQuotaUses(answers).filter((one) => key === undefined || isSame(one, key));
    if (out.isJson) return await out.json({ quotas, failures: cluster.failures });
    if (quotas.length === 0) return await out.line(cluster.nothing("No quotas.", "there are quotas"));
    await out.table({
      columns: ["TYPE", "NAME", "QUOTA", "LIMIT", "USED", "DELAYED", "REJECTED", "BROKERS"].map((head) => ({
        head,
      })),
      rows: quotas.map((one) => rowOf(one, answers.length)),
    });
  },
});

const set = adminCommand({
  name: "set",
  summary: "Set limits of a user or a topic",
  help:
    "Each broker applies them to its own traffic. Limits that are not named stay; the value none removes one.",
  options: { ...keyOptions, ...limitOptions, ...brokerOptions },
  examples: [
    ["quota set --user alice --send-messages 1000 --send-bytes 10M", "Limit a producer"],
    ["quota set --user '*' --connections 100", "Give every user a limit"],
    ["quota set --topic logs --consume-bytes none", "Remove one limit"],
  ],
  json: CHANGED_JSON,
  async run(context) {
    const { given } = context;
    const key = givenKey(given);
    const limits = LIMITS.flatMap((limit) => {
      const text = given[optionOf(limit)];
      if (text === undefined) return [];
      if (!limitsOf(key.type).includes(limit)) throw new UsageError(`--${optionOf(limit)} needs --user.`);
      return [[limit, givenLimit(limit, text)]];
    });
    if (limits.length === 0) throw new UsageError("nothing to change: pass a limit such as --send-messages.");
    await changeOnAll(context, "Changed", { ...key, limits: Object.fromEntries(limits) });
  },
});

const remove = adminCommand({
  name: "delete",
  summary: "Remove all limits of a user or a topic",
  help: "The default then applies, if there is one.",
  options: { ...keyOptions, ...brokerOptions, ...yesOption },
  examples: [["quota delete --user alice --yes", "Delete without a prompt"]],
  json: CHANGED_JSON,
  async run(context) {
    const { cluster, given, surroundings } = context;
    const key = givenKey(given);
    const answers = await cluster.each(await cluster.brokers(given), quotaUses);
    if (!answers.some(([, uses]) => uses.some((use) => isSame(use, key)))) {
      const quota = describeQuota(key);
      throw new Error(cluster.nothing(`${quota} is not set; see rmq quota list.`, `${quota} is set`));
    }
    await confirm(surroundings, given.yes, `Delete ${describeQuota(key)}`);
    const limits = Object.fromEntries(limitsOf(key.type).map((limit) => [limit, null]));
    await changeOnAll(context, "Deleted", { ...key, limits });
  },
});

export const quotaCommands = [list, set, remove];

/** Like rules, quotas go to masters and slaves. */
async function changeOnAll(
  { cluster, given, out }: Context<typeof brokerOptions>,
  done: string,
  change: QuotaChange,
): Promise<void> {
  // Rejects an ambiguous cluster, and reports an offline master: it would undo the change on its slaves.
  if (given.broker === undefined) await cluster.mastersToChange(given, await accessRemedy(cluster));
  const answers = await changeAccess(
    cluster,
    await cluster.brokers(given),
    (broker) => changeQuota(broker, change),
  );
  const brokers = answers.map(([broker]) => memberName(broker));
  const { type, name } = change;
  if (out.isJson) await out.json({ type, name, brokers, failures: cluster.failures });
  else await out.line(`${done} ${describeQuota(change)} on ${brokers.join(", ")}.`);
}

/** @throws UsageError, ResponseError */
function givenKey({ user, topic }: { user: string | undefined; topic: string | undefined }): QuotaKey {
  if ((user === undefined) === (topic === undefined)) throw new UsageError("pass either --user or --topic.");
  const { type, name } = quotaChangeFromJson({
    type: user === undefined ? "Topic" : "User",
    name: user ?? topic!,
  });
  return { type, name };
}

/** @throws UsageError */
function givenLimit(limit: Limit, text: string): number | null {
  const value = text === "none" ? null : parseLimit(limit, text);
  if (value !== undefined) return value;
  const kind = countsBytes(limit) ? "a size such as 65536, 64K or 10M" : "a whole number";
  throw new UsageError(
    `--${optionOf(limit)} takes ${kind}, at least ${minimumOf(limit)}, or none; not ${text}.`,
  );
}

function optionOf(limit: Limit): keyof typeof limitOptions {
  return limit.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`) as keyof typeof limitOptions;
}

function isSame(a: QuotaKey, b: QuotaKey): boolean {
  return a.type === b.type && a.name === b.name;
}

function rowOf(
  { type, name, quota, limit, used, delayed, rejected, brokers }: ClusterQuota,
  brokerCount: number,
) {
  const amount = countsBytes(quota) ? formatBytes : String;
  return [
    type.toLowerCase(),
    name,
    optionOf(quota),
    `${amount(limit)}${isRate(quota) ? "/s" : ""}`,
    used === undefined ? "-" : amount(used),
    isRate(quota) ? String(delayed) : "-",
    String(rejected),
    brokers.length === brokerCount ? "all" : brokers.join(", "),
  ];
}
