// SPDX-License-Identifier: Apache-2.0
import { counted } from "../../command/text.ts";
import { parseDuration } from "../../../base/text/time_text.ts";
import { UsageError } from "../../../base/usage_error.ts";
import { contentsOf } from "../../../admin/brokers/set_contents.ts";
import { describeError } from "../../../admin/checks/sentences.ts";
import type { Broker, Cluster } from "../../../admin/cluster.ts";
import { adminCommand, type Context, yesOption } from "../command.ts";
import { confirm } from "../../command/confirm.ts";
import {
  applyDrain,
  applyResume,
  moveMqttSessions,
  onlineMqttClientCount,
  previewDrain,
  previewResume,
  untilEmpty,
} from "../../../admin/brokers/broker_drain.ts";

const drainOptions = {
  ...yesOption,
  wait: {
    short: "w",
    help: "Wait until sends have stopped and online groups have caught up\n(at least 35s if producers are " +
      "connected), then list what only this set has",
  },
  "wait-time": { value: "TIME", help: "Wait at most this long, such as 10m (default: no limit)" },
  "move-sessions": {
    help:
      "Move MQTT sessions and their backlogs to the other masters, and\ntake no new ones until a resume or a restart",
  },
} as const;

export const drainCommand = adminCommand({
  name: "drain",
  summary: "Redirect producers so that a broker can be stopped",
  help: "Removes write permission from the broker's topics on all name servers until `rmq broker resume`. " +
    "Producers switch to other brokers within 30 seconds; consumers are not affected. A topic that " +
    "exists only on this broker cannot be written. A name server forgets the drain if it restarts or " +
    "loses its connection to the broker. Topics created after the drain stay writable, as do ordered " +
    "topics (`rmq topic create --order` with orderMessageEnable=true), whose messages are tied to " +
    "their queues.",
  operands: [{ name: "BROKER", kind: "broker" }],
  options: drainOptions,
  examples: [
    ["broker drain broker-a", "Stop new messages to broker-a"],
    ["broker drain broker-a --wait && rmq shutdown broker", "Stop the broker once it is drained"],
    ["broker drain broker-b --move-sessions --wait", "Prepare the removal of a set"],
  ],
  json:
    `{"broker", "nameServers": [{"address", "topics"}], "movedSessions", "isEmpty", "remaining", "failures"}`,
  run: drain,
});

async function drain(context: Context<typeof drainOptions>): Promise<number> {
  const { cluster, given, operands, out, surroundings } = context;
  const waitMs = waitTime(given["wait-time"]);
  const master = await previewDrain(cluster, operands[0]);
  await confirm(surroundings, given.yes, `Redirect all producers away from ${master.name}`);
  const answers = await applyDrain(cluster, master);
  const isWaiting = given.wait || given["wait-time"] !== undefined;
  if (!out.isJson) {
    for (const [address, topics] of answers) {
      await out.line(`${address}: ${counted(topics, "topic")} of ${master.name} can no longer be written.`);
    }
  }
  const movedSessions = given["move-sessions"] ? await moveWithProgress(context, master) : null;
  if (isWaiting) await warnOfMqttClients(context, master);
  const isEmpty = isWaiting ? await waitWithProgress(context, master, waitMs) : null;
  const remaining = isEmpty ? await remainingOn(cluster, master) : null;
  if (out.isJson) {
    const nameServers = answers.map(([address, topics]) => ({ address, topics }));
    await out.json({
      broker: master.name,
      nameServers,
      movedSessions,
      isEmpty,
      remaining,
      failures: cluster.failures,
    });
  } else if (remaining !== null) await out.line(verdictOf(master, remaining));
  if (isEmpty === false) surroundings.complain(`rmq broker drain: ${master.name} is not empty yet.\n`);
  return isEmpty === false ? 1 : 0;
}

async function moveWithProgress(
  { cluster, surroundings, out }: Context<typeof drainOptions>,
  master: Broker,
): Promise<number> {
  const count = await moveMqttSessions(cluster, master, surroundings.stopRequested, (remainingCount) => {
    surroundings.showProgress?.(`${master.name}: ${counted(remainingCount, "MQTT session")} to move`);
  }).finally(() => surroundings.showProgress?.(""));
  if (!out.isJson) await out.line(`Moved ${counted(count, "MQTT session")} to other masters.`);
  return count;
}

/** A broker can be stopped whatever it holds, so a failure here does not fail the drain. */
function remainingOn(cluster: Cluster, { name }: Broker): Promise<string[]> {
  return contentsOf(cluster.asking(), name).catch((
    error,
  ) => [`its contents are unknown: ${describeError(error)}`]);
}

function verdictOf({ name }: Broker, remaining: readonly string[]): string {
  if (remaining.length === 0) return `${name} is empty: it can be stopped.`;
  return [`${name} is idle: it can be stopped, but must not be removed:`, ...remaining].join("\n  ");
}

async function warnOfMqttClients(
  { surroundings }: Context<typeof drainOptions>,
  master: Broker,
): Promise<void> {
  const count = await onlineMqttClientCount(master);
  if (count === 0) return;
  surroundings.complain(
    `rmq broker drain: ${master.name} has ${counted(count, "MQTT client")}, which a drain does not move ` +
      "without --move-sessions; they can publish until the broker stops.\n",
  );
}

function waitTime(text: string | undefined): number {
  if (text === undefined) return Infinity;
  const ms = parseDuration(text);
  if (ms === undefined) throw new UsageError(`--wait-time takes a time such as 10m, not ${text}.`);
  return ms;
}

function waitWithProgress(
  { cluster, surroundings }: Context<typeof drainOptions>,
  master: Broker,
  waitMs: number,
): Promise<boolean> {
  return untilEmpty(cluster, master, {
    waitMs,
    stopRequested: surroundings.stopRequested,
    onProgress({ lag, isQuiet, mayComeMore }) {
      const incoming = !isQuiet ? "some coming in" : mayComeMore ? "more may come in" : "none coming in";
      surroundings.showProgress?.(`${master.name}: ${counted(lag, "message")} to consume, ${incoming}`);
    },
  }).finally(() => surroundings.showProgress?.(""));
}

export const resumeCommand = adminCommand({
  name: "resume",
  summary: "Let producers use a drained broker again",
  operands: [{ name: "BROKER", kind: "broker" }],
  examples: [["broker resume broker-a", "Producers return within 30 seconds"]],
  json: `{"broker", "nameServers": [{"address", "topics"}], "failures"}`,
  async run({ cluster, operands, out }) {
    const broker = await previewResume(cluster, operands[0]);
    const { name } = broker;
    const answers = await applyResume(cluster, broker);
    if (out.isJson) {
      const nameServers = answers.map(([address, topics]) => ({ address, topics }));
      return await out.json({ broker: name, nameServers, failures: cluster.failures });
    }
    for (const [address, topics] of answers) {
      await out.line(`${address}: ${counted(topics, "topic")} of ${name} can be written again.`);
    }
  },
});
