// SPDX-License-Identifier: Apache-2.0
import { setTimeout } from "node:timers/promises";
import { onlineGroup, producers } from "../../client/admin/groups.ts";
import { allConsumeStats } from "../../client/admin/offsets.ts";
import { runtimeInfo } from "../../client/admin/brokers.ts";
import { INNER_PRODUCER } from "../../client/heartbeats.ts";
import { isWritable } from "../../protocol/bodies/topic_config.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { counted } from "../command/text.ts";
import { parseDuration } from "../command/time_text.ts";
import { UsageError } from "../../base/usage_error.ts";
import { brokerState } from "../../client/admin/broker_state.ts";
import type { Broker, Cluster } from "../../client/admin/cluster.ts";
import { adminCommand, type Context, yesOption } from "./command.ts";
import { confirm } from "../command/confirm.ts";
import { lagOf } from "../../client/admin/group_facts.ts";

const POLL_MS = 1000;

/** Clients refresh routes every 30 seconds, and may send to a drained broker until then. */
const OLD_ROUTES_MS = 35_000;

const drainOptions = {
  ...yesOption,
  wait: {
    short: "w",
    help: "Wait until sends have stopped and online groups have caught up\n(at least 35s if producers are " +
      "connected)",
  },
  "wait-time": { value: "TIME", help: "Wait at most this long, such as 10m (default: no limit)" },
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
  ],
  json: `{"broker", "nameServers": [{"address", "topics"}], "isEmpty", "failures"}`,
  run: drain,
});

async function drain(context: Context<typeof drainOptions>): Promise<number> {
  const { cluster, given, operands, out, surroundings } = context;
  const waitMs = waitTime(given["wait-time"]);
  const [master] = await cluster.masters({ broker: operands[0] });
  await confirm(surroundings, given.yes, `Redirect all producers away from ${master.name}`);
  const answers = await cluster.eachNameServer((nameServer) => nameServer.wipeWritePerm(master.name));
  const isWaiting = given.wait || given["wait-time"] !== undefined;
  if (!out.isJson) {
    for (const [address, topics] of answers) {
      await out.line(`${address}: ${counted(topics, "topic")} of ${master.name} can no longer be written.`);
    }
  }
  const isEmpty = isWaiting ? await untilEmpty(context, master, waitMs) : null;
  if (out.isJson) {
    const nameServers = answers.map(([address, topics]) => ({ address, topics }));
    await out.json({ broker: master.name, nameServers, isEmpty, failures: cluster.failures });
  } else if (isEmpty) await out.line(`${master.name} is empty: it can be stopped.`);
  if (isEmpty === false) surroundings.complain(`rmq broker drain: ${master.name} is not empty yet.\n`);
  return isEmpty === false ? 1 : 0;
}

function waitTime(text: string | undefined): number {
  if (text === undefined) return Infinity;
  const ms = parseDuration(text);
  if (ms === undefined) throw new UsageError(`--wait-time takes a time such as 10m, not ${text}.`);
  return ms;
}

/** A topic that is writable on every broker, so its route shows which brokers are drained. */
export const COMMON_TOPIC = "SELF_TEST_TOPIC";

/** @throws Error if a name server lists the broker as writable again */
export async function requireDrained(cluster: Cluster, brokerName: string): Promise<void> {
  const answers = await cluster.eachNameServer((nameServer) => nameServer.topicRoute(COMMON_TOPIC));
  for (const [address, route] of answers) {
    const queues = route?.queueDatas.find((one) => one.brokerName === brokerName);
    if (queues === undefined || !isWritable(queues.perm)) continue;
    throw new Error(
      `${address} lists ${brokerName} as writable again: one of them restarted or reconnected, or the ` +
        "broker was resumed. Drain it again.",
    );
  }
}

/**
 * @returns false on timeout or interrupt
 * @throws Error if the broker has become writable again
 */
async function untilEmpty(
  { cluster, surroundings }: Context<typeof drainOptions>,
  master: Broker,
  waitMs: number,
): Promise<boolean> {
  const drainedMs = performance.now();
  const endMs = drainedMs + waitMs;
  let isStopped = false;
  void surroundings.stopRequested.then(() => isStopped = true);
  let logEnd = -1;
  try {
    for (;;) {
      const { logMaxOffset } = brokerState(await runtimeInfo(master));
      const lag = await onlineLag(master);
      const isQuiet = logMaxOffset === logEnd;
      const mayComeMore = performance.now() < drainedMs + OLD_ROUTES_MS && await hasProducers(master);
      if (lag === 0 && isQuiet && !mayComeMore) {
        await requireDrained(cluster, master.name);
        return true;
      }
      const incoming = !isQuiet ? "some coming in" : mayComeMore ? "more may come in" : "none coming in";
      surroundings.showProgress?.(`${master.name}: ${lag} messages to consume, ${incoming}`);
      logEnd = logMaxOffset;
      if (isStopped || performance.now() >= endMs) return false;
      await setTimeout(Math.min(POLL_MS, Math.max(1, endMs - performance.now())));
    }
  } finally {
    surroundings.showProgress?.("");
  }
}

/** Ignores the Java client's internal producer. Assumes true for brokers before 4.9.4, which cannot say. */
async function hasProducers(master: Broker): Promise<boolean> {
  try {
    return [...(await producers(master)).keys()].some((group) => group !== INNER_PRODUCER);
  } catch (error) {
    const isUnknown = error instanceof ResponseError &&
      error.code === ResponseCode.REQUEST_CODE_NOT_SUPPORTED;
    if (isUnknown) return true;
    throw error;
  }
}

/** The total lag of online groups. Offline groups would never catch up. */
async function onlineLag(master: Broker): Promise<number> {
  let total = 0;
  for (const [group, byTopic] of (await allConsumeStats(master)).groups) {
    const positions = byTopic.flatMap(({ offsetTable }) => offsetTable.map(([, position]) => position));
    const lag = positions.reduce((sum, position) => sum + lagOf(position).lag, 0);
    if (lag > 0 && await onlineGroup(master, group) !== undefined) total += lag;
  }
  return total;
}

export const resumeCommand = adminCommand({
  name: "resume",
  summary: "Let producers use a drained broker again",
  operands: [{ name: "BROKER", kind: "broker" }],
  examples: [["broker resume broker-a", "Producers return within 30 seconds"]],
  json: `{"broker", "nameServers": [{"address", "topics"}], "failures"}`,
  async run({ cluster, operands, out }) {
    const [{ name }] = await cluster.brokers({ broker: operands[0] });
    const answers = await cluster.eachNameServer((nameServer) => nameServer.addWritePerm(name));
    if (out.isJson) {
      const nameServers = answers.map(([address, topics]) => ({ address, topics }));
      return await out.json({ broker: name, nameServers, failures: cluster.failures });
    }
    for (const [address, topics] of answers) {
      await out.line(`${address}: ${counted(topics, "topic")} of ${name} can be written again.`);
    }
  },
});
