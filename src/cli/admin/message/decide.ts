// SPDX-License-Identifier: Apache-2.0
import { applyDecision, planDecision } from "../../../admin/messages/abandoned_transactions.ts";
import { printable } from "../../../base/text/printable.ts";
import { UsageError } from "../../../base/usage_error.ts";
import { ABANDONED_ACTIONS } from "../../../protocol/bodies/abandoned.ts";
import { confirm } from "../../command/confirm.ts";
import { counted } from "../../command/text.ts";
import { adminCommand, brokerOptions, topicOperand, yesOption } from "../command.ts";

const VERBS = { check: ["Reopen", "Reopened"], commit: ["Commit", "Committed"], drop: ["Drop", "Dropped"] };

export const messageDecideCommand = adminCommand({
  name: "decide",
  summary: "Check abandoned transactions again, commit them or drop them",
  help: "Prefer --check once the producers work again: only their database knows the right decision. " +
    "Not supported by Apache brokers.",
  operands: [topicOperand, { name: "ID", isOptional: true, isRepeated: true }],
  options: {
    check: { help: "Reopen them, so that their producers get all transaction checks again" },
    commit: { help: "Deliver their messages" },
    drop: { help: "Roll them back" },
    all: { help: "Select all abandoned transactions of the topic" },
    "producer-group": { value: "GROUP", help: "Only those of this producer group" },
    "dry-run": { help: "Only count them" },
    ...brokerOptions,
    ...yesOption,
  },
  examples: [
    ["message decide orders --all --check", "Ask the producers again"],
    ["message decide orders AC11000200012A139A5C8E3B7F8C0000 --commit", "Deliver one message"],
  ],
  json: `{"topic", "action": check|commit|drop, "isDryRun", "decided": [ids],
 "failed": [{"messageId", "error"}], "failures"}`,
  async run({ cluster, given, operands: [topic, ...ids], out, surroundings }) {
    const [action, ...others] = ABANDONED_ACTIONS.filter((action) => given[action]);
    if (action === undefined || others.length > 0) {
      throw new UsageError("give one of --check, --commit and --drop.");
    }
    const { "producer-group": producerGroup, "dry-run": isDryRun } = given;
    if (ids.length === 0 && !given.all && producerGroup === undefined) {
      throw new UsageError("select transactions by ID, --producer-group or --all.");
    }
    const decision = { topic, action, ids: ids.length > 0 ? ids : undefined, producerGroup };
    const plan = await planDecision(cluster, decision, given);
    const [verb, pastVerb] = VERBS[action];
    const selected = `${counted(plan.messageIds.length, "abandoned transaction")} of ${topic}`;
    if (!isDryRun && action !== "check") await confirm(surroundings, given.yes, `${verb} ${selected}`);
    const { decided, failed } = isDryRun
      ? { decided: plan.messageIds, failed: [] }
      : await applyDecision(cluster, plan);
    if (out.isJson) await out.json({ topic, action, isDryRun, decided, failed, failures: cluster.failures });
    else if (isDryRun) await out.line(`Would ${verb.toLowerCase()} ${selected}.`);
    else await out.line(`${pastVerb} ${decided.length} of ${selected}.`);
    for (const [error, some] of Map.groupBy(failed, ({ error }) => error)) {
      const which = some.length === 1 ? some[0].messageId : counted(some.length, "transaction");
      surroundings.complain(`rmq message decide: ${printable(`${which}: ${error}`)}\n`);
    }
    return decided.length < plan.messageIds.length ? 1 : undefined;
  },
});
