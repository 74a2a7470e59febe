// SPDX-License-Identifier: Apache-2.0
import { ORDER_NAMESPACE } from "../../../protocol/headers/name_server.ts";
import { UsageError } from "../../../base/usage_error.ts";

/** mqadmin selects brokers by address or cluster. */
const TARGET = { b: "brokerAddr", c: "clusterName" } as const;

function target({ brokerAddr, cluster, clusterName = cluster }: AliasGiven): string[] {
  return [...option("--broker", brokerAddr), ...option("--cluster", clusterName)];
}

function option(name: string, value: string | undefined): string[] {
  return value === undefined ? [] : [`${name}=${value.trim()}`];
}

function flag(name: string, isWanted: boolean): string[] {
  return isWanted ? [name] : [];
}

function required(given: AliasGiven, name: string): string {
  const value = given[name];
  if (value === undefined) throw new UsageError(`--${name} is missing.`);
  return value.trim();
}

/** Unlike mqadmin, does not read a typing error as false. */
function isTrue(given: AliasGiven, name: string, fallback = false): boolean {
  const text = given[name]?.trim().toLowerCase() ?? String(fallback);
  if (text !== "true" && text !== "false") {
    throw new UsageError(`--${name} takes true or false, not ${text}.`);
  }
  return text === "true";
}

/** `--from` and `--to` for times in ms since 1970. */
function rangeArgs(from: string | undefined, to: string | undefined): string[] {
  return [...option("--from", from && `@${from.trim()}`), ...option("--to", to && `@${to.trim()}`)];
}

/** Whether queryMsgByUniqueKey needs `message find`. */
function isSearch({ showAll, startTime, endTime }: AliasGiven): boolean {
  return (showAll ?? startTime ?? endTime) !== undefined;
}

const USE_APACHE = "use Apache's mqadmin";
const DIRECT_DELIVERY = `to push a message to one consumer, ${USE_APACHE}`;
const OTHER_CHARSET = "pipe `rmq message get --body` to iconv";
const UTF_8 = ["UTF-8", "UTF8"];

function requireTarget(given: AliasGiven): string[] {
  if (given.brokerAddr === undefined && given.clusterName === undefined) {
    throw new UsageError("--brokerAddr or --clusterName is missing.");
  }
  return target(given);
}

/** Converts an mqadmin timestamp to a value for `--to`. [RMQ ResetOffsetByTimeCommand] */
function momentOf(text: string): string {
  if (text === "now" || text === "currentTimeMillis" || text === "-1") return "latest";
  if (/^\d+$/.test(text)) return `@${text}`;
  const match = /^(\d{4}-\d{2}-\d{2})#(\d{2}:\d{2}:\d{2}):(\d{1,3})$/.exec(text);
  if (match === null) {
    throw new UsageError(`invalid time "${text}": expected now, ms since 1970 or yyyy-MM-dd#HH:mm:ss:SSS.`);
  }
  return `${match[1]}T${match[2]}.${match[3].padStart(3, "0")}`;
}

/** Converts mqadmin's `+name=value,-name`. */
function attributeArgs(text: string | undefined): string[] {
  return (text ?? "").split(",").filter((item) => item !== "").flatMap((item) => {
    if (item.startsWith("+")) return option("--attribute", item.slice(1));
    if (item.startsWith("-")) return option("--delete-attribute", item.slice(1));
    throw new UsageError(`--attributes takes +name=value or -name, not ${item}.`);
  });
}

/** The aliases in the order in which `rmq admin --help` shows them. */
export const ALIASES: readonly Alias[] = [
  {
    name: "updateTopic",
    options: {
      ...TARGET,
      t: "topic",
      r: "readQueueNums",
      w: "writeQueueNums",
      p: "perm",
      o: "order",
      u: "unit",
      s: "hasUnitSub",
      a: "attributes",
    },
    command: "topic create",
    toArgs: (given) => [
      required(given, "topic"),
      "--replace",
      "--yes",
      ...requireTarget(given),
      ...option("--read-queues", given.readQueueNums),
      ...option("--write-queues", given.writeQueueNums),
      ...option("--perm", given.perm),
      ...flag("--order", isTrue(given, "order")),
      ...option(
        "--sys-flag",
        String((isTrue(given, "unit") ? 1 : 0) | (isTrue(given, "hasUnitSub") ? 2 : 0)),
      ),
      ...attributeArgs(given.attributes),
    ],
  },
  {
    name: "deleteTopic",
    options: { t: "topic", c: "clusterName" },
    command: "topic delete",
    toArgs: (given) => [
      required(given, "topic"),
      "--yes",
      ...option("--cluster", required(given, "clusterName")),
    ],
  },
  {
    name: "updateTopicPerm",
    options: { ...TARGET, t: "topic", p: "perm" },
    command: "topic update",
    toArgs: (given) => [
      required(given, "topic"),
      ...option("--perm", required(given, "perm")),
      ...requireTarget(given),
    ],
  },
  {
    name: "topicList",
    options: { c: "clusterModel!" },
    command: "topic list",
    toArgs: (given) => ["--all", ...flag("--quiet", given.clusterModel === undefined)],
  },
  {
    name: "topicRoute",
    options: { t: "topic", l: "list!" },
    implied: { list: [""] },
    note: "The route is a table with or without -l.",
    command: "topic route",
    toArgs: (given) => [required(given, "topic")],
  },
  {
    name: "topicStatus",
    options: { t: "topic", c: "cluster" },
    command: "topic stats",
    toArgs: (given) => [required(given, "topic"), ...option("--cluster", given.cluster)],
  },
  {
    name: "topicClusterList",
    options: { t: "topic" },
    command: "topic route",
    toArgs: (given) => [required(given, "topic")],
  },
  {
    name: "updateSubGroup",
    options: {
      ...TARGET,
      g: "groupName",
      s: "consumeEnable",
      m: "consumeFromMinEnable",
      d: "consumeBroadcastEnable",
      o: "consumeMessageOrderly",
      q: "retryQueueNums",
      r: "retryMaxTimes",
      i: "brokerId",
      w: "whichBrokerWhenConsumeSlowly",
      a: "notifyConsumerIdsChanged",
      p: "groupRetryPolicy",
    },
    longOptions: ["attributes"],
    command: "group create",
    toArgs: (given) => [
      required(given, "groupName"),
      "--replace",
      ...requireTarget(given),
      ...option("--consume", given.consumeEnable),
      ...option("--broadcast", given.consumeBroadcastEnable),
      ...option("--orderly", given.consumeMessageOrderly),
      ...option("--retry-queues", given.retryQueueNums),
      ...option("--retries", given.retryMaxTimes),
      ...option("--retry-policy", given.groupRetryPolicy),
      ...option("--from-min", given.consumeFromMinEnable),
      ...option("--broker-id", given.brokerId),
      ...option("--slow-broker-id", given.whichBrokerWhenConsumeSlowly),
      ...option("--notify", given.notifyConsumerIdsChanged),
      ...attributeArgs(given.attributes),
    ],
    note: "-d and -m default to true; in mqadmin they default to false.",
  },
  {
    name: "deleteSubGroup",
    options: { ...TARGET, g: "groupName", r: "removeOffset" },
    command: "group delete",
    toArgs(given) {
      // mqadmin deletes on a single broker with -b, and does nothing without -b or -c.
      if (given.brokerAddr !== undefined || given.clusterName === undefined) {
        throw new UsageError("groups are deleted cluster-wide; pass --clusterName without --brokerAddr.");
      }
      return [
        required(given, "groupName"),
        "--yes",
        ...option("--cluster", given.clusterName),
        "--dlq",
        ...flag("--keep-offsets", !isTrue(given, "removeOffset")),
      ];
    },
    note: "-b is rejected: the group is deleted on all brokers of -c.",
  },
  {
    name: "setConsumeMode",
    options: { ...TARGET, t: "topicName", g: "groupName", m: "mode", q: "popShareQueueNum" },
    command: "group mode",
    toArgs: (given) => [
      required(given, "groupName"),
      required(given, "topicName"),
      required(given, "mode").toLowerCase(),
      ...requireTarget(given),
      ...option("--share", given.popShareQueueNum),
    ],
  },
  {
    name: "consumerProgress",
    options: { g: "groupName", t: "topicName", s: "showClientIP", c: "cluster" },
    command: "group lag",
    toArgs: (given) => [
      ...given.groupName === undefined ? ["--all"] : [given.groupName.trim(), "--queues"],
      ...option("--topic", given.topicName),
      ...option("--cluster", given.cluster),
    ],
    refused: { showClientIP: "`rmq group client` shows a consumer's queues" },
    implied: { showClientIP: ["false"] },
  },
  {
    name: "consumerConnection",
    options: { g: "consumerGroup", b: "brokerAddr" },
    command: "group members",
    toArgs: (given) => [required(given, "consumerGroup"), ...option("--broker", given.brokerAddr)],
  },
  {
    name: "consumerStatus",
    options: { g: "consumerGroup", i: "clientId", b: "brokerAddr", s: "jstack!" },
    command: "group client",
    toArgs: (given) => [
      required(given, "consumerGroup"),
      ...given.clientId === undefined ? [] : [given.clientId.trim()],
      ...option("--broker", given.brokerAddr),
      ...flag("--threads", given.jstack !== undefined),
    ],
    note: "-i is required if the group has more than one consumer.",
  },
  {
    name: "producerConnection",
    options: { g: "producerGroup", t: "topic" },
    command: "producer list",
    toArgs: (given) => [required(given, "producerGroup"), ...option("--topic", given.topic)],
  },
  {
    name: "producer",
    options: { b: "broker" },
    command: "producer list",
    toArgs: (given) => option("--broker", given.broker),
  },
  {
    name: "getConsumerConfig",
    options: { g: "groupName" },
    command: "group show",
    toArgs: (given) => [required(given, "groupName")],
  },
  {
    name: "resetOffsetByTime",
    options: {
      g: "group",
      t: "topic",
      s: "timestamp",
      f: "force",
      b: "broker",
      q: "queue",
      o: "offset",
      c: "cluster",
    },
    command: "offset reset",
    toArgs: (given) => [
      required(given, "group"),
      required(given, "topic"),
      "--yes",
      ...option("--to", given.offset ?? momentOf(required(given, "timestamp"))),
      ...option("--broker", given.broker),
      ...option("--queue", given.queue),
      ...flag("--rewind-only", !isTrue(given, "force", true)),
      ...option("--cluster", given.cluster),
    ],
    note: "-b, -q and -o each apply on their own; mqadmin ignores them without both -b and -q.",
  },
  {
    name: "skipAccumulatedMessage",
    options: { g: "group", t: "topic", f: "force", c: "cluster" },
    command: "offset reset",
    toArgs: (given) => [
      required(given, "group"),
      required(given, "topic"),
      "--yes",
      "--to",
      "latest",
      ...flag("--rewind-only", !isTrue(given, "force", true)),
      ...option("--cluster", given.cluster),
    ],
  },
  {
    name: "cloneGroupOffset",
    options: { s: "srcGroup", d: "destGroup", t: "topic", o: "offline" },
    implied: { offline: ["true", "false"] },
    note: "As in mqadmin, offsets are copied with either value of -o.",
    command: "offset clone",
    toArgs: (given) => [
      required(given, "srcGroup"),
      required(given, "destGroup"),
      ...given.topic === undefined ? [] : [given.topic.trim()],
      "--yes",
    ],
  },
  {
    name: "sendMessage",
    options: { t: "topic", p: "body", k: "keys", c: "tags", b: "broker", i: "qid", m: "msgTraceEnable" },
    command: "message send",
    toArgs: (given) => [
      ...option("--key", given.key ?? given.keys),
      ...option("--broker", given.broker),
      ...option("--tag", given.tags),
      ...option("--queue", given.qid),
      "--",
      required(given, "topic"),
      given.body ?? "",
    ],
    longOptions: ["key"],
    refused: { msgTraceEnable: `to record a trace, ${USE_APACHE}` },
    implied: { msgTraceEnable: ["false"] },
  },
  {
    name: "queryMsgById",
    options: {
      i: "msgId",
      t: "topic",
      g: "consumerGroup",
      d: "clientId",
      s: "sendMessage",
      u: "unitName",
      f: "bodyFormat",
      c: "cluster",
    },
    command: "message get",
    toArgs(given) {
      const id = required(given, "msgId");
      if (id.includes(",")) throw new UsageError("--msgId takes one ID; run the command once for each.");
      return [id, ...option("--topic", given.topic), ...option("--cluster", given.cluster)];
    },
    refused: {
      consumerGroup: DIRECT_DELIVERY,
      clientId: DIRECT_DELIVERY,
      sendMessage: "pipe `rmq message get --body` to `rmq message send`",
      unitName: "pass the unit's name servers with -n",
      bodyFormat: OTHER_CHARSET,
    },
    implied: { sendMessage: ["false"], bodyFormat: UTF_8 },
  },
  {
    name: "queryMsgByKey",
    options: {
      t: "topic",
      k: "msgKey",
      b: "beginTimestamp",
      e: "endTimestamp",
      m: "maxNum",
      c: "cluster",
      p: "keyType",
      l: "lastKey",
    },
    command: "message find",
    refused: { keyType: "`rmq message tail --tags` searches by tag", lastKey: "page with -b and -e" },
    implied: { keyType: ["K"] },
    toArgs: (given) => [
      required(given, "topic"),
      required(given, "msgKey"),
      ...rangeArgs(given.beginTimestamp, given.endTimestamp),
      ...option("--count", given.maxNum),
      ...option("--cluster", given.cluster),
    ],
  },
  {
    name: "queryMsgByUniqueKey",
    options: {
      t: "topic",
      i: "msgId",
      g: "consumerGroup",
      d: "clientId",
      a: "showAll!",
      c: "cluster",
      s: "startTime",
      e: "endTime",
    },
    command: "message get",
    commandFor: (given) => isSearch(given) ? "message find" : "message get",
    toArgs: (given) => [
      ...flag("--topic", !isSearch(given)),
      required(given, "topic"),
      required(given, "msgId"),
      ...rangeArgs(given.startTime, given.endTime),
      ...option("--cluster", given.cluster),
    ],
    refused: { consumerGroup: DIRECT_DELIVERY, clientId: DIRECT_DELIVERY },
    note: "With -a, -s or -e, the equivalent is `rmq message find`.",
  },
  {
    name: "queryMsgByOffset",
    options: { t: "topic", b: "brokerName", i: "queueId", o: "offset", f: "bodyFormat" },
    command: "message at",
    toArgs: (given) => [
      required(given, "topic"),
      required(given, "queueId"),
      required(given, "offset"),
      ...option("--broker", required(given, "brokerName")),
    ],
    refused: { bodyFormat: OTHER_CHARSET },
    implied: { bodyFormat: UTF_8 },
  },
  {
    name: "queryMsgTraceById",
    options: {
      i: "msgId",
      t: "traceTopic",
      b: "beginTimestamp",
      e: "endTimestamp",
      m: "maxNum",
      c: "cluster",
    },
    command: "message trace",
    toArgs: (given) => [
      required(given, "msgId"),
      ...option("--trace-topic", given.traceTopic),
      ...rangeArgs(given.beginTimestamp, given.endTimestamp),
      ...option(/^\d+$/.test(given.cluster ?? "") ? "--count" : "--cluster", given.cluster),
      ...option("--count", given.maxNum),
    ],
    note: "-c with a number is --maxNum, as in mqadmin.",
  },
  {
    name: "printMsg",
    options: {
      t: "topic",
      c: "charsetName",
      s: "subExpression",
      b: "beginTimestamp",
      e: "endTimestamp",
      d: "printBody",
      l: "lmqParentTopic",
    },
    command: "message tail",
    toArgs: (given) => [
      required(given, "topic"),
      "--from",
      given.beginTimestamp === undefined ? "@0" : momentOf(given.beginTimestamp.trim()),
      ...given.endTimestamp === undefined ? [] : ["--to", momentOf(given.endTimestamp.trim())],
      ...option("--tags", given.subExpression),
    ],
    refused: {
      charsetName: OTHER_CHARSET,
      printBody: "select fields from --json",
      lmqParentTopic: `to read a light queue, ${USE_APACHE}`,
    },
    implied: { charsetName: UTF_8, printBody: ["true"] },
  },
  {
    name: "clusterList",
    options: { m: "moreStats!", i: "interval", c: "clusterName" },
    command: "broker list",
    toArgs: (
      given,
    ) => [...option("--cluster", given.clusterName), ...flag("--yesterday", given.moreStats !== undefined)],
  },
  {
    name: "brokerStatus",
    options: TARGET,
    command: "broker status",
    toArgs: (given) => ["--all", ...requireTarget(given)],
  },
  {
    name: "getBrokerConfig",
    options: TARGET,
    command: "broker config get",
    toArgs: requireTarget,
  },
  {
    name: "updateBrokerConfig",
    options: { ...TARGET, k: "key", v: "value", a: "updateAllBroker" },
    note: "As in mqadmin, -a includes slaves whatever its value.",
    command: "broker config set",
    toArgs: (given) => [
      ...requireTarget(given),
      ...flag("--slaves", given.updateAllBroker !== undefined),
      "--",
      `${required(given, "key")}=${required(given, "value")}`,
    ],
  },
  {
    name: "wipeWritePerm",
    options: { b: "brokerName" },
    command: "broker drain",
    toArgs: (given) => [required(given, "brokerName"), "--yes"],
  },
  {
    name: "addWritePerm",
    options: { b: "brokerName" },
    command: "broker resume",
    toArgs: (given) => [required(given, "brokerName")],
  },
  {
    name: "haStatus",
    options: { ...TARGET, i: "interval" },
    command: "broker replication",
    toArgs: requireTarget,
  },
  {
    name: "deleteExpiredCommitLog",
    options: TARGET,
    longOptions: ["cluster"],
    command: "broker clean",
    toArgs: (given) => ["log", "--yes", ...target(given)],
  },
  {
    name: "cleanExpiredCQ",
    options: TARGET,
    longOptions: ["cluster"],
    command: "broker clean",
    toArgs: (given) => ["queues", "--yes", ...target(given)],
  },
  {
    name: "cleanUnusedTopic",
    options: TARGET,
    longOptions: ["cluster"],
    command: "broker clean",
    toArgs: (given) => ["topics", "--yes", ...target(given)],
  },
  {
    name: "updateKvConfig",
    options: { s: "namespace", k: "key", v: "value" },
    command: "kv put",
    toArgs: (given) => [
      "--",
      required(given, "namespace"),
      required(given, "key"),
      required(given, "value"),
    ],
  },
  {
    name: "updateOrderConf",
    options: { t: "topic", v: "orderConf", m: "method" },
    command: "kv put",
    commandFor(given) {
      const method = required(given, "method");
      if (method === "put" || method === "get" || method === "delete") return `kv ${method}`;
      throw new UsageError(`--method takes get, put or delete, not ${method}.`);
    },
    toArgs: (given) => [
      ...flag("--yes", given.method?.trim() === "delete"),
      "--",
      ORDER_NAMESPACE,
      required(given, "topic"),
      ...given.method?.trim() === "put" ? [required(given, "orderConf")] : [],
    ],
    note: "-m get and delete are `rmq kv get` and `rmq kv delete`.",
  },
  {
    name: "deleteKvConfig",
    options: { s: "namespace", k: "key" },
    command: "kv delete",
    toArgs: (given) => ["--yes", "--", required(given, "namespace"), required(given, "key")],
  },
  {
    name: "getNamesrvConfig",
    options: {},
    command: "config get",
    toArgs: () => [],
  },
  {
    name: "updateNamesrvConfig",
    options: { k: "key", v: "value" },
    command: "config set",
    toArgs: (given) => ["--", `${required(given, "key")}=${required(given, "value")}`],
  },
];

/** Parsed options by long name. */
export type AliasGiven = Readonly<Record<string, string | undefined>>;

/** A sub-command of mqadmin. */
export interface Alias {
  readonly name: string;
  /** Short option to long name; a trailing `!` marks a flag. [RMQ SubCommand.buildCommandlineOptions] */
  readonly options: Readonly<Record<string, string>>;
  /** Options with a value and without a letter. */
  readonly longOptions?: readonly string[];
  /** Options that are rejected, by long name, each with what to do instead. */
  readonly refused?: Readonly<Record<string, string>>;
  /** Option values that ask for what the command does anyway, accepted even if the option is in `refused`. */
  readonly implied?: Readonly<Record<string, readonly string[]>>;
  /** The equivalent rmq command, such as `topic create`. */
  readonly command: string;
  /** Overrides `command` depending on the options. @throws UsageError */
  commandFor?(given: AliasGiven): string;
  /** The arguments for the rmq command. @throws UsageError */
  toArgs(given: AliasGiven): string[];
  /** Differences from mqadmin, for help texts. */
  readonly note?: string;
}
