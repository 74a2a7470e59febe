// SPDX-License-Identifier: Apache-2.0
import { setImmediate } from "node:timers/promises";
import { UsageError } from "../../base/usage_error.ts";
import { selectFromCut } from "../../store/inspect/cut_file.ts";
import { diskReader } from "../../store/inspect/reader.ts";
import { type Bound, type Found, select, type SelectionListener } from "../../store/inspect/select.ts";
import { describeOptions, parseCommandLine } from "../command/args.ts";
import type { Command, Surroundings } from "../command/command.ts";
import { printHelp } from "../command/help_text.ts";
import { asWord } from "../command/text.ts";
import { parseTime } from "../../base/text/time_text.ts";
import { messageJson, messageLine } from "./message.ts";
import { directoryOf, type OpenedStore, openStore, storeOptions } from "./open.ts";
import { readTables } from "./tables.ts";

const options = {
  topic: { short: "t", value: "TOPIC", help: "Messages of this topic only" },
  queue: { short: "q", value: "QUEUE", help: "Messages of this queue only" },
  from: {
    value: "BOUND",
    help: "The first message. A number is a log offset, or with --topic and --queue a\n" +
      "queue offset; a time is 2026-11-21, 2026-11-21T04:30, 04:30:00.250 (most recent,\n" +
      "local time) or @1795264200516 (ms since 1970)",
  },
  to: { value: "BOUND", help: "The last message; same format as --from" },
  key: { short: "k", value: "KEY", help: "Messages with this unique key or key only" },
  group: { short: "g", value: "GROUP", help: "Only messages that this group has not consumed" },
  limit: { short: "n", value: "COUNT", help: "Maximum number of messages" },
  log: {
    help: "Scan the log instead of the queues of --topic: finds messages missing from queues",
  },
  body: { help: "Include the body: as text, or in Base64 if binary" },
  ...storeOptions,
} as const;

export const storeDumpCommand: Omit<Command, "summary"> = {
  help: `Prints messages of a store in log order, one per line. It writes nothing, reads no more than it
prints (or searches), and may be used beside a running broker.

  rmq store dump DIR [options]
  rmq store dump DIR/rmq/cut/FILE [options]     messages that a failover removed from the log

${describeOptions(options)}
Fields with spaces or control characters are quoted as in JSON. With --json each line is a JSON object. Read
errors go to standard error and set the exit status to 1.
`,
  async run(args, surroundings) {
    const { given, operands } = parseCommandLine(options, args, 1);
    if (given.help) {
      printHelp(surroundings, storeDumpCommand.help);
      return 0;
    }
    const limit = given.limit === undefined ? Infinity : wholeNumber("--limit", given.limit);
    const selection = {
      topic: given.topic,
      queueId: given.queue === undefined ? undefined : wholeNumber("--queue", given.queue),
      key: given.key,
      throughLog: given.log,
    };
    const isOneQueue = given.topic !== undefined && given.queue !== undefined;
    const nowMs = Date.now();
    const from = given.from === undefined ? undefined : parseBound("--from", given.from, isOneQueue, nowMs);
    const fromMs = from !== undefined && "timeMs" in from ? from.timeMs : undefined;
    const to = given.to === undefined ? undefined : parseBound("--to", given.to, isOneQueue, nowMs, fromMs);
    const bounds = { from, to };
    const path = directoryOf(operands);
    const format = (found: Found) => (given.json ? messageJson : messageLine)(found, given.body);
    const reader = diskReader();
    if (reader.stat(path)?.kind === "file") {
      if (given.group !== undefined) throw new UsageError("--group needs the directory of a store.");
      const read = (listener: SelectionListener) =>
        selectFromCut(reader, path, { ...selection, ...bounds }, listener);
      return await dump(read, limit, format, surroundings).finally(() => reader.close());
    }
    const store = await openStore(path, given.commitlog);
    try {
      const backlog = given.group === undefined ? undefined : backlogOf(store, given.group, given.topic);
      const read = (listener: SelectionListener) =>
        select(store.reader, store.layout, { ...selection, ...bounds, backlog }, listener);
      return await dump(read, limit, format, surroundings);
    } finally {
      store.reader.close();
    }
  },
};

async function dump(
  read: (listener: SelectionListener) => Promise<void>,
  limit: number,
  format: (found: Found) => string,
  { print, printOut, complain, stopRequested }: Surroundings,
): Promise<number> {
  let text = "";
  let left = limit;
  let status = 0;
  let isStopped = left === 0;
  stopRequested.then(() => {
    isStopped = true;
  });
  const write = async (): Promise<void> => {
    const piece = text;
    text = "";
    if (printOut === undefined) print(piece);
    else if (!await printOut(piece)) isStopped = true;
  };
  if (isStopped) return 0;
  await read({
    found(found) {
      text += `${format(found)}\n`;
      left--;
      return left > 0 && !isStopped;
    },
    unreadable(what) {
      status = 1;
      complain(`rmq store dump: ${what}\n`);
    },
    async pause() {
      if (text !== "") await write();
      else await setImmediate();
      return !isStopped;
    },
  });
  if (text !== "") await write();
  return status;
}

/** A group's consumer offsets by topic and queue. @throws if it has none */
function backlogOf(
  { reader, layout }: OpenedStore,
  group: string,
  topic: string | undefined,
): Map<string, Map<number, number>> {
  const { consumerOffsets, consumerOffsetFile } = readTables(reader, layout.directory);
  const backlog = new Map<string, Map<number, number>>();
  for (const one of consumerOffsets) {
    if (one.group !== group || (topic !== undefined && one.topic !== topic)) continue;
    const queues = backlog.get(one.topic) ?? new Map<number, number>();
    backlog.set(one.topic, queues.set(one.queueId, one.offset));
  }
  if (backlog.size > 0) return backlog;
  const where = topic === undefined ? "" : ` of topic ${asWord(topic)}`;
  throw new Error(`${consumerOffsetFile} has no offsets${where} for the group ${asWord(group)}.`);
}

function wholeNumber(option: string, text: string): number {
  const value = Number(text);
  if (!/^[0-9]+$/.test(text) || !Number.isSafeInteger(value)) {
    throw new UsageError(`${option} takes a whole number, not ${text}.`);
  }
  return value;
}

/** @throws UsageError unless `text` is an offset or a time */
function parseBound(
  option: string,
  text: string,
  isOneQueue: boolean,
  nowMs: number,
  fromMs?: number,
): Bound {
  if (/^[0-9]+$/.test(text)) {
    const offset = wholeNumber(option, text);
    return isOneQueue ? { queueOffset: offset } : { physicalOffset: offset };
  }
  const timeMs = parseTime(text, nowMs, fromMs);
  if (timeMs === undefined) throw new UsageError(`${option} takes an offset or a time, not ${text}.`);
  return { timeMs };
}
