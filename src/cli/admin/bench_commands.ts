// SPDX-License-Identifier: Apache-2.0
import { parseDuration } from "../../base/text/time_text.ts";
import { UsageError } from "../../base/usage_error.ts";
import {
  applyTopicChange,
  DEFAULT_QUEUES,
  MAX_QUEUES,
  previewTopicCreate,
} from "../../admin/topics/topic_changes.ts";
import { topicConfigOf } from "../../requests/topics.ts";
import { Bench, type Plan } from "../../admin/bench/bench.ts";
import { STAMP_BYTES } from "../../admin/bench/stamp.ts";
import type { Given } from "../command/args.ts";
import { confirm } from "../command/confirm.ts";
import { printBench } from "./bench_report.ts";
import {
  adminCommand,
  brokerOptions,
  type Context,
  numberOption,
  topicOperand,
  yesOption,
} from "./command.ts";

const DEFAULT_TOPIC = "rmq-bench";
const DEFAULT_DURATION_MS = 10_000;
const DEFAULT_WARM_UP_MS = 2000;
/** A request must fit into a frame of 16 MiB. */
const MAX_REQUEST_BYTES = 15 << 20;
/** What a message of a batch has besides its body. */
const BATCH_PART_BYTES = 128;
const MAX_IN_FLIGHT = 100_000;
const MAX_IN_FLIGHT_BYTES = 1 << 30;

const limitOptions = {
  rate: { short: "r", value: "COUNT", help: "Messages per second, in total (default: as fast as possible)" },
  duration: {
    short: "d",
    value: "TIME",
    help: "How long to measure (default 10s, or no limit with --count)",
  },
  count: { value: "COUNT", help: "Stop after COUNT messages" },
} as const;

const sendOptions = {
  size: { short: "s", value: "BYTES", help: "Size of a body (default 256)" },
  batch: { value: "COUNT", help: "Messages per request (default 1)" },
  connections: { value: "COUNT", help: "Connections to each master (default 4)" },
  "in-flight": { value: "COUNT", help: "Unanswered requests per connection (default 64)" },
  "warm-up": { value: "TIME", help: "Send for this long before measuring (default 2s, or 0s with --count)" },
  queues: { value: "COUNT", help: `Queues per master, if the topic is created (default ${DEFAULT_QUEUES})` },
  ...brokerOptions,
  ...yesOption,
} as const;

const consumeOptions = {
  pop: { value: "COUNT", help: "Use COUNT consumers that pop and acknowledge, not one that pulls" },
} as const;

const fromOption = {
  from: { value: "first|last", help: "Read the backlog (default), or new messages with their latency" },
} as const;

type AllOptions = typeof limitOptions & typeof sendOptions & typeof consumeOptions & typeof fromOption;
type Wishes = Partial<Given<AllOptions>>;

const JSON_SHAPE = `{"topic", "measuredMs", "clientCores",
 "send": null or {"messages", "messagesPerSecond", "bytesPerSecond", "errors": [{"error", "messages"}],
   "latencyMs": null or {"p50", "p90", "p99", "p999", "max"}},
 "consume": null or {"messages", "messagesPerSecond", "bytesPerSecond", "missing", "latencyMs"},
 "brokers": [{"name", "id", "address", "cores", "cpuUsPerMessage", "logBytesPerMessage", "memoryBytes"}],
 "failures"}`;

const common = { operands: [{ ...topicOperand, isOptional: true }], json: JSON_SHAPE } as const;
const TOPIC_HELP =
  `TOPIC is ${DEFAULT_TOPIC} by default, and is created if it is missing. The messages take ` +
  "disk space until their log files expire, even if you delete the topic.";

export const benchCommands = [
  adminCommand({
    ...common,
    name: "send",
    summary: "Measure sending",
    help: `${TOPIC_HELP} Latency runs to the broker's confirmation. Exits with status 1 if a send fails. ` +
      "docs/deploy/capacity.md explains the figures.",
    options: { ...limitOptions, ...sendOptions },
    examples: [
      ["bench send", "Send as fast as possible for ten seconds"],
      ["bench send --rate 5000 --size 1024", "Show latency and processor time at 5,000 messages a second"],
    ],
    run: (context) => bench(context, { sends: true, consumes: false }),
  }),
  adminCommand({
    ...common,
    name: "consume",
    summary: "Measure consuming",
    help:
      `Reads TOPIC (default ${DEFAULT_TOPIC}) with a group of its own, which it deletes afterwards. It ends ` +
      "early at the end of the backlog. Latency with --from last needs the clocks of both machines to agree.",
    options: { ...limitOptions, ...consumeOptions, ...fromOption },
    examples: [
      ["bench consume", "Read what `rmq bench send` has left"],
      ["bench consume --pop 4", "Read it as gRPC and JMS consumers do, by POP"],
    ],
    run: (context) => bench(context, { sends: false, consumes: true }),
  }),
  adminCommand({
    ...common,
    name: "both",
    summary: "Measure sending and consuming together",
    help:
      `${TOPIC_HELP} The consumers' latency runs from the send to the receipt. Exits with status 1 if a ` +
      "send fails or a confirmed message does not arrive.",
    options: { ...limitOptions, ...sendOptions, ...consumeOptions },
    examples: [["bench both --rate 5000 --duration 1m --json", "Measure end-to-end latency, for a script"]],
    run: (context) => bench(context, { sends: true, consumes: true }),
  }),
];

type BenchContext = Pick<Context, "cluster" | "operands" | "out" | "surroundings"> & { given: Wishes };

async function bench(
  context: BenchContext,
  { sends, consumes }: { sends: boolean; consumes: boolean },
): Promise<number> {
  const { cluster, given, operands: [topic = DEFAULT_TOPIC], out, surroundings } = context;
  const load = {
    ...limitsOf(given, sends),
    send: sends ? sendLoadOf(given) : undefined,
    consume: consumes ? consumeLoadOf(given, sends) : undefined,
  };
  const plan: Plan = {
    ...load,
    topic,
    masters: await mastersOf(context, topic, sends),
    stopRequested: surroundings.stopRequested,
    onProgress: (sentCount, consumedCount) =>
      surroundings.showProgress?.(
        [sends && `${sentCount} sent`, consumes && `${consumedCount} consumed`].filter(Boolean).join(", "),
      ),
  };
  const result = await new Bench(cluster, plan).run().finally(() => surroundings.showProgress?.(""));
  if (out.isJson) await out.json({ topic, ...result, failures: cluster.failures });
  else await printBench(out, plan, result);
  const { send, consume } = result;
  for (const { error, messages } of send?.errors ?? []) {
    surroundings.complain(`rmq bench: ${messages} not confirmed: ${error}\n`);
  }
  if (consume?.missing) {
    surroundings.complain(`rmq bench: ${consume.missing} confirmed, but not consumed by the end\n`);
  }
  return send?.errors.length || consume?.missing ? 1 : 0;
}

function limitsOf(given: Wishes, sends: boolean) {
  const maxCount = numberOption("--count", given.count, Infinity, { min: 1 });
  const isCounted = maxCount < Infinity;
  const durationMs = timeOption("--duration", given.duration, isCounted ? Infinity : DEFAULT_DURATION_MS);
  if (durationMs === 0) throw new UsageError("--duration must be longer than 0.");
  return {
    maxCount,
    durationMs,
    perSecond: numberOption("--rate", given.rate, Infinity, { min: 1 }),
    warmUpMs: timeOption("--warm-up", given["warm-up"], sends && !isCounted ? DEFAULT_WARM_UP_MS : 0),
  };
}

function timeOption(option: string, text: string | undefined, fallbackMs: number): number {
  const ms = text === undefined ? fallbackMs : parseDuration(text);
  if (ms === undefined) throw new UsageError(`${option} takes a time such as 30s, not ${text}.`);
  return ms;
}

function sendLoadOf(given: Wishes): Plan["send"] {
  const bodyBytes = numberOption("--size", given.size, 256, { min: STAMP_BYTES });
  const batchCount = numberOption("--batch", given.batch, 1, { min: 1 });
  const connectionCount = numberOption("--connections", given.connections, 4, { min: 1 });
  const inFlightCount = numberOption("--in-flight", given["in-flight"], 64, { min: 1 });
  const requestBytes = batchCount * (bodyBytes + BATCH_PART_BYTES);
  if (requestBytes > MAX_REQUEST_BYTES) throw new UsageError("--size times --batch must stay below 15 MiB.");
  const requestCount = connectionCount * inFlightCount;
  if (requestCount > MAX_IN_FLIGHT || requestCount * requestBytes > MAX_IN_FLIGHT_BYTES) {
    throw new UsageError(
      `at most ${MAX_IN_FLIGHT} requests and 1 GiB can be in flight: lower --in-flight or --connections.`,
    );
  }
  return { bodyBytes, batchCount, connectionCount, inFlightCount };
}

function consumeLoadOf({ from = "first", pop }: Wishes, sends: boolean): Plan["consume"] {
  if (from !== "first" && from !== "last") throw new UsageError(`--from takes first or last, not ${from}.`);
  return { from: sends ? "last" : from, popperCount: numberOption("--pop", pop, 0, { min: 1, max: 1000 }) };
}

/** Creates the topic for senders. They need a confirmation for a topic that real consumers may read. */
async function mastersOf(
  { cluster, given, surroundings }: BenchContext,
  topic: string,
  sends: boolean,
): Promise<Plan["masters"]> {
  const queueCount = numberOption("--queues", given.queues, DEFAULT_QUEUES, { min: 1, max: MAX_QUEUES });
  const answers = await cluster.each(await cluster.masters(given), (broker) => topicConfigOf(broker, topic));
  const masters = answers.flatMap(([broker, config]) =>
    config === undefined ? [] : [[broker, config] as const]
  );
  if (masters.length === 0) {
    if (!sends) throw new Error(`the topic ${topic} does not exist; run \`rmq bench send\` first.`);
    const settings = { readQueues: queueCount, writeQueues: queueCount };
    return await applyTopicChange(cluster, await previewTopicCreate(cluster, topic, settings, given));
  }
  if (sends && !topic.startsWith(DEFAULT_TOPIC)) {
    await confirm(surroundings, given.yes ?? false, `Send random messages to the existing topic ${topic}`);
  }
  return masters;
}
