// SPDX-License-Identifier: Apache-2.0
/**
 * A sequence of broker requests with ordinary and odd values. `record.ts` records the responses of an Apache
 * broker; `tests/unit/broker/apache_test.ts` compares rmq's. Intended differences are left out.
 */
import { encodeProperties } from "../../../src/protocol/message/properties.ts";
import { decodeRecord } from "../../../src/protocol/message/record.ts";

type Fields = Record<string, string>;

export interface Step {
  /** The unique name of the step. */
  name: string;
  code: number;
  /** May depend on the responses to earlier steps, looked up by name. */
  fields: (answers: ReadonlyMap<string, Fields>) => Fields;
  body?: string;
}

export interface Answer {
  code: number;
  fields: Fields;
  body: Uint8Array;
}

/** The broker's configuration, beside what each site needs for itself. */
export const CONFIGURATION = { brokerName: "broker-a", enablePropertyFilter: "true" };

const BROKER = CONFIGURATION.brokerName;
/** These differ from one run to the next. */
const VARYING = /^(msgId|transactionId|popTime|reviveQid)$/;

/** An answer in one line: its code, its fields, and its messages or its text. */
export function shown({ code, fields, body }: Answer): string {
  const named = Object.entries(fields).filter(([name]) => !VARYING.test(name)).map((pair) => pair.join("="));
  return [String(code), ...named.sort(), ...contentOf(body)].join(" ");
}

function contentOf(body: Uint8Array): string[] {
  if (body.length === 0) return [];
  const text = new TextDecoder().decode(body);
  // sets and lists of clients have no order of their own
  if (text.startsWith("{")) return [text.split(/[{}[\],]+/).sort().join(" ").trim()];
  const messages: string[] = [];
  for (let at = 0; at < body.length;) {
    const record = decodeRecord(body, at);
    if (typeof record === "string") throw new Error(record);
    const { topic, queueId, queueOffset, reconsumeTimes } = record;
    messages.push(
      `${topic}/${queueId}@${queueOffset}=${new TextDecoder().decode(record.body)}*${reconsumeTimes}`,
    );
    at += record.totalBytes;
  }
  return messages.length < 4
    ? messages
    : [messages[0], `… ${messages.length} …`, messages[messages.length - 1]];
}

/** Fields of a request, with values that differ from the usual ones; null leaves one out. */
type Given = Record<string, string | number | boolean | null>;

function step(what: string, code: number, usual: Given, given: Given, body?: string): Step {
  const fields: Fields = {};
  for (const [name, value] of Object.entries({ ...usual, ...given })) {
    if (value !== null) fields[name] = String(value);
  }
  const differing = Object.entries(given).map(([name, value]) => `${name}=${String(value).slice(0, 40)}`);
  return { name: [what, ...differing].join(" "), code, fields: () => fields, body };
}

/** Variants of a request with different values. */
const each = (make: (given: Given) => Step, ...given: Given[]) => given.map((one) => make(one));

const topic = (name: string, queueCount: number, perm = 6) =>
  step("topic", 17, {
    ...{ defaultTopic: "TBW102", readQueueNums: queueCount, writeQueueNums: queueCount, perm },
    ...{ topicFilterType: "SINGLE_TAG", topicSysFlag: 0, order: false },
  }, { topic: name });

const group = (groupName: string, given: object) =>
  step("group", 200, {}, {}, JSON.stringify({ groupName, retryQueueNums: 1, retryMaxTimes: 16, ...given }));

/** @param given letters of SEND_MESSAGE_V2: b is the topic, e the queue, f the sysFlag, j how often it was consumed */
function send(body: string, given: Given = {}, properties: Fields = {}): Step {
  const usual = {
    ...{ a: "p", b: "T", c: "TBW102", d: 4, e: 0, f: 0, g: 1_700_000_000_000, h: 0 },
    ...{ i: encodeProperties(new Map(Object.entries(properties))), j: 0, k: false, m: false },
  };
  const sent = step(`send ${body}`, 310, usual, given, body);
  const named = Object.entries(properties).map((pair) => pair.join("=").slice(0, 40));
  return { ...sent, name: [sent.name, ...named].join(" ") };
}

const sendX = (given: Given) => send("x", given);

const pull = (given: Given, what = "pull") =>
  step(what, 11, {
    ...{ consumerGroup: "g", topic: "T", queueId: 0, queueOffset: 0, maxMsgNums: 32, sysFlag: 4 },
    ...{ commitOffset: 0, suspendTimeoutMillis: 0, subscription: "*", subVersion: 0, expressionType: "TAG" },
  }, given);

const queue = { consumerGroup: "g", topic: "T", queueId: 0 };
const query = (given: Given, when = ""): Step => step(`query offset${when}`, 14, queue, given);
const commit = (given: Given) => step("commit offset", 15, { ...queue, commitOffset: 3 }, given);

function heartbeat(clientID: string, subscription: object): Step {
  const usual = { topic: "T", tagsSet: [], codeSet: [], subString: "*", subVersion: 1 };
  const subscriptionDataSet = [{ ...usual, ...subscription }];
  const consumer = {
    ...{ groupName: "s", consumeType: "CONSUME_PASSIVELY", messageModel: "CLUSTERING" },
    ...{ consumeFromWhere: "CONSUME_FROM_LAST_OFFSET", subscriptionDataSet },
  };
  const body = JSON.stringify({ clientID, producerDataSet: [], consumerDataSet: [consumer] });
  return step(`heartbeat ${clientID} ${JSON.stringify(subscription)}`, 34, {}, {}, body);
}

function lock(code: 41 | 42, clientId: string, ...queueIds: number[]): Step {
  const mqSet = queueIds.map((queueId) => ({ topic: "T", brokerName: BROKER, queueId }));
  const body = JSON.stringify({ consumerGroup: "g", clientId, mqSet });
  return step(`${code === 41 ? "lock" : "unlock"} ${clientId} ${queueIds}`, code, {}, {}, body);
}

const pop = (given: Given) =>
  step("pop", 200050, {
    ...{ consumerGroup: "pop", topic: "P", queueId: 0, maxMsgNums: 3, invisibleTime: 60_000, pollTime: 0 },
    ...{ bornTime: 0, initMode: 0, exp: "*", expType: "TAG", order: false },
  }, given);

/** About a message that was popped at `popped`, the name of a step. */
function ofPopped(what: string, code: number, popped: string, offset: number, given: Given = {}): Step {
  const usual = { consumerGroup: "pop", topic: "P", queueId: 0, offset };
  const asked = step(`${what} ${offset}`, code, usual, given);
  return {
    ...asked,
    fields: (answers) => {
      const { popTime, invisibleTime, reviveQid } = answers.get(popped)!;
      const extraInfo = `0 ${popTime} ${invisibleTime} ${reviveQid} 0 ${BROKER} 0 ${offset}`;
      return { extraInfo, ...asked.fields(answers) };
    },
  };
}

/** The decision about the half message that was sent at `half`, the name of a step. */
function end(half: string, given: Given = {}): Step {
  const usual = { producerGroup: "p", commitOrRollback: 8, fromTransactionCheck: false };
  const asked = step(`end ${half}`, 37, usual, given);
  return {
    ...asked,
    fields: (answers) => {
      const { queueOffset, msgId, transactionId } = answers.get(half)!;
      const commitLogOffset = BigInt(`0x${msgId.slice(16)}`).toString();
      const sent = { tranStateTableOffset: queueOffset, commitLogOffset, msgId, transactionId };
      return { ...sent, ...asked.fields(answers) };
    },
  };
}

/** Sends back the message of the step named `sent`. */
function sendBack(sent: string, given: Given = {}): Step {
  const usual = { group: "g", originTopic: "T", delayLevel: 0, unitMode: false, maxReconsumeTimes: 16 };
  const asked = step(`send back ${sent}`, 36, usual, given);
  return {
    ...asked,
    fields: (answers) => {
      const offset = BigInt(`0x${answers.get(sent)!.msgId.slice(16)}`).toString();
      return { offset, ...asked.fields(answers) };
    },
  };
}

const HALF = { TRAN_MSG: "true", PGROUP: "p" };
const LONG_MAX = "9223372036854775807";

export const steps: readonly Step[] = [
  topic("T", 2),
  topic("P", 1),
  topic("Unreadable", 1, 2),
  topic("Empty", 1),
  group("off", { consumeEnable: false }),
  ...Array.from({ length: 40 }, (_, n) => ({
    ...send(`m${n}`, {}, { TAGS: "ABC"[n % 3], n: String(n) }),
    name: `m${n}`,
  })),
  ...Array.from({ length: 8 }, (_, n) => send(`p${n}`, { b: "P" }, { TAGS: "AB"[n % 2] })),

  // Sends.
  ...each(sendX, { e: 2 }, { e: 99 }, { b: "" }, { b: "a b" }, { b: "x".repeat(128) }),
  sendX({ b: "None", c: "None" }),
  ...each(sendX, { b: "SCHEDULE_TOPIC_XXXX" }, { b: "RMQ_SYS_TRANS_HALF_TOPIC" }, { b: "SELF_TEST_TOPIC" }),
  ...each(sendX, { b: "Auto" }, { b: "Auto7", d: 100, e: 7 }, { b: "%RETRY%auto" }),
  ...["259201", "x"].map((seconds) => send("for later", {}, { TIMER_DELAY_SEC: seconds })),
  send("too long", {}, { a: "x".repeat(32_767) }),

  // Pulls.
  ...[1, 39, 40, 41, 1000, -1, LONG_MAX].map((queueOffset) => pull({ queueOffset })),
  ...[0, -1, 1, 10_000].map((maxMsgNums) => pull({ maxMsgNums })),
  ...[-1, 1, 2].flatMap((queueId) => [pull({ queueId }), pull({ queueId, queueOffset: 5 })]),
  ...["", "A", "A||B", " A || B ", "A||", "a", "None"].map((subscription) => pull({ subscription })),
  ...["n > 37", "TAGS = 'A' AND n < 4"].map((sql) => pull({ subscription: sql, expressionType: "SQL92" })),
  ...["Unreadable", "Empty", "None"].map((topic) => pull({ topic })),
  ...["off", "new", "a b", "", "x".repeat(121)].map((consumerGroup) => pull({ consumerGroup })),
  ...["topic", "queueId", "queueOffset"].map((name) => pull({ [name]: null })),

  // Consumer offsets.
  ...each(query, {}, { queueId: 1 }, { topic: "None" }, { consumerGroup: "none" }),
  ...[true, false].map((setZeroIfNotFound) => query({ setZeroIfNotFound })),
  ...[3, 2, 0, 100, -1].flatMap((commitOffset) => [
    commit({ commitOffset }),
    query({}, ` after ${commitOffset}`),
  ]),
  ...each(commit, { topic: "None" }, { consumerGroup: "none" }, { queueId: null }, { commitOffset: null }),
  ...[pull({ sysFlag: 5, commitOffset: 7 }), query({}, " after a pull that commits")],
  ...[pull({ sysFlag: 4, commitOffset: 8 }), query({}, " after a pull that does not")],
  ...each((given) => step("max", 30, queue, given), {}, { queueId: 1 }, { queueId: 9 }, { topic: "None" }),
  ...each((given) => step("min", 31, queue, given), {}, { queueId: 1 }, { queueId: 9 }, { topic: "None" }),
  ...["LOWER", "UPPER"].flatMap((boundaryType) =>
    [0, -1, LONG_MAX].flatMap((timestamp) =>
      [0, 1].map((queueId) => step("search", 29, { topic: "T" }, { queueId, timestamp, boundaryType }))
    )
  ),

  // Subscriptions.
  pull({ consumerGroup: "s", sysFlag: 0 }, "before heartbeats: pull"),
  heartbeat("c1", { subString: "A", tagsSet: ["A"], codeSet: [65], subVersion: 5 }),
  ...[0, 5, 6].map((subVersion) => pull({ consumerGroup: "s", sysFlag: 0, subVersion })),
  pull({ consumerGroup: "s", sysFlag: 0, topic: "P" }),
  heartbeat("c2", { subString: "B", tagsSet: ["B"], codeSet: [66], subVersion: 4 }),
  pull({ consumerGroup: "s", sysFlag: 0 }, "after an older subscription: pull"),
  heartbeat("c2", { subString: "B", tagsSet: ["B"], codeSet: [66], subVersion: 6 }),
  pull({ consumerGroup: "s", sysFlag: 0 }, "after a newer subscription: pull"),
  heartbeat("c2", { topic: "P", subVersion: 7 }),
  pull({ consumerGroup: "s", sysFlag: 0 }, "after a subscription to another topic: pull"),
  ...["s", "none"].map((consumerGroup) => step("members", 38, {}, { consumerGroup })),
  step("unregister", 35, { clientID: "c1" }, { consumerGroup: "s" }),
  step("members after that", 38, {}, { consumerGroup: "s" }),

  // Queue locks.
  ...[lock(41, "a", 0, 1), lock(41, "b", 1), lock(42, "b", 0), lock(42, "a", 0), lock(41, "b", 0, 1)],
  ...[lock(42, "a", 0, 1), lock(42, "b", 0, 1)],

  // Transactions.
  ...["first", "second", "third"].map((body) => ({ ...send(body, { e: 1, f: 4 }, HALF), name: body })),
  ...each((given) => end("first", given), { producerGroup: "other" }, { tranStateTableOffset: 999 }, {}),
  end("second", { commitOrRollback: 12 }),
  end("third", { fromTransactionCheck: true }),
  pull({ queueId: 1 }, "after two commits: pull"),

  // Retries.
  ...each((given) => sendBack("m1", given), { group: "a b" }, { offset: 1 }, { delayLevel: -1 }),
  sendBack("m2", { maxReconsumeTimes: 0 }),
  ...each(sendX, { b: "%RETRY%g", j: 16 }, { b: "%RETRY%g", j: 17 }, { b: "%RETRY%g", j: 4, l: 3 }),
  ...["%RETRY%g", "%DLQ%g"].map((topic) => pull({ topic })),

  // Pops.
  pop({}),
  ...[0, 0, 8, 9, -1].map((offset, n) => ({
    ...ofPopped("ack", 200051, "pop", offset),
    name: `${n}: ack ${offset}`,
  })),
  ...each((given) => ofPopped("ack", 200051, "pop", 1, given), { topic: "None" }, { queueId: 5 }),
  ofPopped("invisible", 200053, "pop", 2, { invisibleTime: 30_000 }),
  ...each(pop, { maxMsgNums: 33 }, { queueId: 1 }, { topic: "None" }, { topic: "Unreadable" }),
  ...each(pop, { consumerGroup: "off" }, { consumerGroup: "max", initMode: 1 }),
  ...each(pop, { exp: "n > > 1", expType: "SQL92" }, { maxMsgNums: 32 }, { maxMsgNums: 31 }),
  ...["1", "2"].map((attemptId) => pop({ consumerGroup: "ordered", order: true, attemptId })),
];
