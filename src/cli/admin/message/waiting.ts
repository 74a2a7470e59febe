// SPDX-License-Identifier: Apache-2.0
/** The commands that list messages which are not in their topic yet. */
import { printable } from "../../../base/text/printable.ts";
import { type Located, waitingMessages } from "../../../admin/messages/message_locating.ts";
import { MAX_WAITING_LISTED, type WaitingState } from "../../../protocol/bodies/whereabouts.ts";
import { Property } from "../../../protocol/message/properties.ts";
import type { Table } from "../../command/columns.ts";
import { formatAge, formatDuration, formatTime } from "../../command/text.ts";
import { adminCommand, brokerOptions, numberOption, topicOperand } from "../command.ts";
import { bodyText, MESSAGE_JSON } from "./text.ts";
import { locatedJson, WHEREABOUTS_JSON } from "./whereabouts_text.ts";

const DEFAULT_LIMIT = 100;

interface Listing {
  readonly state: WaitingState;
  readonly summary: string;
  readonly help: string;
  readonly effect: string;
  readonly columns: Table["columns"];
  cellsOf(located: Located, nowMs: number): (string | number)[];
}

function listCommand({ state, summary, help, effect, columns, cellsOf }: Listing) {
  return adminCommand({
    name: state,
    summary,
    help: `${help} Not supported by Apache brokers.`,
    operands: [topicOperand],
    options: {
      ...brokerOptions,
      limit: {
        value: "N",
        help: `List at most N messages (default ${DEFAULT_LIMIT}, up to ${MAX_WAITING_LISTED})`,
      },
    },
    examples: [[`message ${state} orders`, effect]],
    json: `{"messages": [${MESSAGE_JSON}],
 "isCut", "failures"}
${WHEREABOUTS_JSON}`,
    async run({ cluster, given, operands: [topic], out }) {
      const maxCount = numberOption("--limit", given.limit, DEFAULT_LIMIT, {
        min: 1,
        max: MAX_WAITING_LISTED,
      });
      const { messages, isCut } = await waitingMessages(cluster, { topic, state, maxCount }, given);
      if (out.isJson) {
        return await out.json({ messages: messages.map(locatedJson), isCut, failures: cluster.failures });
      }
      if (messages.length === 0 && !isCut) {
        return await out.line(
          cluster.nothing(`${topic} has no ${state} messages.`, `${topic} has ${state} messages`),
        );
      }
      const nowMs = Date.now();
      await out.table({
        columns: [
          ...columns,
          { head: "ID" },
          { head: "BROKER", isOptional: true },
          { head: "KEYS", isFlexible: true, isOptional: true },
          { head: "BODY", isFlexible: true, isOptional: true },
        ],
        rows: messages.map((located) => {
          const { broker, message } = located;
          const keys = printable(message.properties.get(Property.KEYS) ?? "-");
          return [...cellsOf(located, nowMs), printable(message.messageId), broker, keys, bodyText(message)];
        }),
      });
      if (isCut) await out.line("There may be more; `rmq topic show` counts them.");
    },
  });
}

const TRANSACTION_COLUMNS: Pick<Listing, "columns" | "cellsOf"> = {
  columns: [{ head: "AGE", isNumber: true }, { head: "PRODUCERS", isFlexible: true }, {
    head: "CHECKS",
    isNumber: true,
  }],
  cellsOf: ({ message, whereabouts: { producerGroup = "-", checkCount = 0 } }, nowMs) => {
    return [formatAge(message.bornTimestampMs, nowMs), printable(producerGroup), checkCount];
  },
};

export const messageWaitingCommands = [
  listCommand({
    state: "scheduled",
    summary: "List the delayed and timed messages of a topic that are not due yet",
    help: "The soonest come first. `rmq message recall ID` cancels a timed one.",
    effect: "See what will enter the topic, and when",
    columns: [{ head: "DUE" }, { head: "IN", isNumber: true }],
    cellsOf: ({ whereabouts: { dueMs = 0 } }, nowMs) => [formatTime(dueMs), formatDuration(dueMs - nowMs)],
  }),
  listCommand({
    state: "undecided",
    summary: "List the messages of a topic whose transaction is open",
    help: "They wait until a producer of their group commits or rolls back.",
    effect: "See which producers owe a decision",
    ...TRANSACTION_COLUMNS,
  }),
  listCommand({
    state: "abandoned",
    summary: "List the messages of a topic whose transaction the broker has given up",
    help: "They are kept until `rmq message decide` or a late producer decides them.",
    effect: "See which transactions wait for you",
    ...TRANSACTION_COLUMNS,
  }),
];
