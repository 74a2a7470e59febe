// SPDX-License-Identifier: Apache-2.0
import { groupPending } from "../../../admin/groups/group_pending.ts";
import { MAX_PENDING_LISTED } from "../../../protocol/bodies/pending_messages.ts";
import { counted, formatDuration } from "../../command/text.ts";
import { adminCommand, brokerOptions, groupOperand, numberOption } from "../command.ts";

const DEFAULT_LIMIT = 100;

export const groupPendingCommand = adminCommand({
  name: "pending",
  summary: "List the messages that a group has popped and not acknowledged",
  help:
    "Applies to gRPC, JMS and POP consumers. VISIBLE-IN is what is left of the invisible time; without it, " +
    "the message waits for a consumer or behind its message group. A failed message that waits in the retry " +
    "topic for a consumer is not listed, and counts as lag. CLIENT is the JMS client that has it. " +
    "Not supported by Apache brokers.",
  operands: [groupOperand],
  options: {
    ...brokerOptions,
    topic: { short: "t", value: "TOPIC", help: "Only this topic and its retries" },
    limit: {
      value: "N",
      help: `List at most N messages (default ${DEFAULT_LIMIT}, up to ${MAX_PENDING_LISTED})`,
    },
  },
  examples: [["group pending billing -t orders", "Find the message that holds a queue up"]],
  json: `{"group", "count", "messages": [{"topic", "broker", "queueId", "offset", "attempts", "visibleAtMs",
  "member", "client"}], "failures"}`,
  async run({ cluster, given, operands, out }) {
    const [group] = operands;
    const limit = numberOption("--limit", given.limit, DEFAULT_LIMIT, { min: 1, max: MAX_PENDING_LISTED });
    const { count, messages } = await groupPending(cluster, group, given, limit);
    if (out.isJson) {
      const listed = messages.map((message) => ({
        ...message,
        visibleAtMs: message.visibleAtMs ?? null,
        member: message.member ?? null,
        client: message.client ?? null,
      }));
      return await out.json({ group, count, messages: listed, failures: cluster.failures });
    }
    if (count === 0) {
      return await out.line(
        cluster.nothing(`${group} has no pending messages.`, `${group} has pending messages`),
      );
    }
    const nowMs = Date.now();
    const hasMembers = messages.some(({ member }) => member !== undefined);
    const hasClients = messages.some(({ client }) => client !== undefined);
    await out.table({
      columns: [
        { head: "TOPIC", isFlexible: true },
        { head: "BROKER" },
        { head: "QUEUE", isNumber: true },
        { head: "OFFSET", isNumber: true },
        { head: "ATTEMPTS", isNumber: true },
        { head: "VISIBLE-IN", isNumber: true },
        ...hasMembers ? [{ head: "MEMBER", isFlexible: true } as const] : [],
        ...hasClients ? [{ head: "CLIENT", isFlexible: true } as const] : [],
      ],
      rows: messages.map(
        ({ topic, broker, queueId, offset, attempts, visibleAtMs, member = "-", client = "-" }) => {
          const leftMs = visibleAtMs === undefined ? undefined : Math.max(0, visibleAtMs - nowMs);
          return [
            topic,
            broker,
            queueId,
            offset,
            attempts,
            formatDuration(leftMs),
            ...hasMembers ? [member] : [],
            ...hasClients ? [client] : [],
          ];
        },
      ),
    });
    if (count > messages.length) {
      await out.line(`${messages.length} of ${counted(count, "pending message")}.`);
    }
  },
});
