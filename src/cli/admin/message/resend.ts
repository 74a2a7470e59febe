// SPDX-License-Identifier: Apache-2.0
import { resolve } from "node:path";
import { StoredResend } from "../../../admin/messages/stored_resend.ts";
import { parseTime } from "../../../base/text/time_text.ts";
import { UsageError } from "../../../base/usage_error.ts";
import { confirm } from "../../command/confirm.ts";
import { counted } from "../../command/text.ts";
import { adminCommand, yesOption } from "../command.ts";

export const messageResendCommand = adminCommand({
  name: "resend",
  summary: "Resend the messages of an old store that the cluster lacks",
  help:
    "PATH is a store that is no longer in use, a folder in a store's aside/, or a file in its rmq/cut/. Messages " +
    "keep their IDs, and those that the cluster has are left out, so the command can be repeated. Timed messages " +
    "keep their time, delay levels begin anew, and open transactions are checked with their producers. Retries " +
    "and dead letters are left out. Every group gets the messages, after those that their queues already have.",
  operands: [{ name: "PATH" }],
  options: {
    topic: { short: "t", value: "TOPIC", help: "Only this topic" },
    broker: { short: "b", value: "NAME", help: "Search only this set, and send to it" },
    from: {
      value: "TIME",
      help: "Only messages stored since then, even if they have expired in the cluster",
    },
    to: { value: "TIME", help: "Only messages stored until then" },
    commitlog: { value: "DIR", help: "Log directory, if not PATH/commitlog; several with commas" },
    "dry-run": { help: "Only count the messages" },
    ...yesOption,
  },
  examples: [
    ["message resend /var/lib/rmq/store/rmq/cut/3-1048576", "Resend what a failover has removed"],
    ["message resend /var/lib/rmq/store.old --dry-run", "Count what only an old store has"],
  ],
  json: `{"topics": [{"topic", "missing", "resent", "error"}], "unreadable"}`,
  async run({ cluster, given, operands, out, surroundings }) {
    const [fromMs, toMs] = [timeOption("--from", given.from), timeOption("--to", given.to)];
    // Loaded on demand: no other command of this family reads a store.
    const { openOldLog } = await import("../../store/old_log.ts");
    const old = await openOldLog(resolve(operands[0]), given.commitlog);
    const choice = { topic: given.topic, broker: given.broker, fromMs, toMs, sharedOffset: old.sharedOffset };
    const resend = new StoredResend(cluster, old.read, choice);
    await resend.preview();
    const topics = [...resend.topics.values()];
    const count = topics.reduce((sum, { missing }) => sum + missing, 0);
    if (count > 0 && !given["dry-run"]) {
      await confirm(
        surroundings,
        given.yes,
        `Resend ${counted(count, "message")} to ${counted(topics.length, "topic")}`,
      );
      await resend.apply();
    }
    const unreadable = [...old.unreadable];
    const errors = topics.flatMap(({ topic, error }) => error === null ? [] : [`${topic}: ${error}`]);
    if (out.isJson) await out.json({ topics, unreadable });
    else if (count === 0) await out.line("The cluster lacks none of these messages.");
    else {
      for (const { topic, missing, resent } of topics) {
        await out.line(`${topic}: ${missing} missing, ${resent} resent`);
      }
    }
    for (const problem of [...unreadable, ...errors]) {
      surroundings.complain(`rmq message resend: ${problem}\n`);
    }
    return unreadable.length + errors.length > 0 ? 1 : 0;
  },
});

function timeOption(option: string, text: string | undefined): number | undefined {
  const timeMs = text === undefined ? undefined : parseTime(text, Date.now());
  if (text !== undefined && timeMs === undefined) {
    throw new UsageError(`${option} takes a time such as 2026-11-21T04:30, not ${text}.`);
  }
  return timeMs;
}
