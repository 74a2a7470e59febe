// SPDX-License-Identifier: Apache-2.0
import { counted, formatAge, formatDuration, formatRate } from "../../command/text.ts";
import { type Column, cutTo, layOut } from "../../command/columns.ts";
import { behindCell } from "../group/lag.ts";
import type { Output } from "../../command/output.ts";
import type { GroupRate, TopicRate, TopRates } from "../../../admin/checks/snapshot.ts";
import type { TopProblem } from "./problems.ts";

const MAX_FOOT_LINES = 4;

export type View = "topics" | "groups" | "both";

export interface ScreenOptions {
  readonly view: View;
  readonly columns: number;
  readonly rows: number;
  /** Errors, shown at the bottom. */
  readonly notes: readonly string[];
  /** Shown below the errors. */
  readonly problems?: readonly TopProblem[];
  readonly intervalMs: number;
}

const TOPIC_COLUMNS: readonly Column[] = [
  { head: "TOPIC", isFlexible: true },
  { head: "IN/S", isNumber: true },
  { head: "MESSAGES", isNumber: true },
  { head: "LAST", isNumber: true },
];

const GROUP_COLUMNS: readonly Column[] = [
  { head: "GROUP", isFlexible: true },
  { head: "MEMBERS", isNumber: true },
  { head: "LAG", isNumber: true },
  { head: "CHANGE/S", isNumber: true, isOptional: true },
  { head: "OUT/S", isNumber: true, isOptional: true },
  { head: "BEHIND", isNumber: true },
];

/** Renders the output of `rmq top`. */
export class TopScreen {
  readonly #out: Pick<Output, "colour">;

  constructor(out: Pick<Output, "colour">) {
    this.#out = out;
  }

  /** The full output, not limited to a screen. */
  whole(rates: TopRates, problems: readonly TopProblem[] = []): string {
    const lines = [
      this.#summary(rates),
      "",
      ...this.#topics(rates, Infinity, undefined),
      "",
      ...this.#groups(rates, Infinity, undefined),
      ...problems.length === 0 ? [] : ["", ...problems.map((problem) => this.#problem(problem, Infinity))],
    ];
    return `${lines.join("\n")}\n`;
  }

  /** One screen. Each table can use the rows that the other does not need. */
  lines(rates: TopRates, options: ScreenOptions): string[] {
    const { view, columns, rows, notes, problems = [], intervalMs } = options;
    const colour = this.#out.colour.bind(this.#out);
    const keys = cutTo(`every ${formatDuration(intervalMs)}   t topics  g groups  b both  q quit`, columns);
    const head = [cutTo(this.#summary(rates), columns), colour(keys, "dim"), ""];
    const foot = [
      ...notes.map((note) => colour(cutTo(note, columns), "red")),
      ...problems.map((problem) => this.#problem(problem, columns)),
    ];
    if (foot.length > MAX_FOOT_LINES) {
      const more = `and ${foot.splice(MAX_FOOT_LINES - 1).length} more; see rmq doctor`;
      foot.push(colour(cutTo(more, columns), "dim"));
    }
    const room = Math.max(2, rows - head.length - foot.length);
    const body: string[] = [];
    if (view === "topics") body.push(...this.#topics(rates, room, columns));
    else if (view === "groups") body.push(...this.#groups(rates, room, columns));
    else {
      // Two headings, and an empty line between.
      const free = Math.max(2, room - 3);
      const half = Math.floor(free / 2);
      const groupCount = Math.min(rates.groups.length, Math.max(half, free - rates.topics.length));
      body.push(...this.#topics(rates, free - groupCount + 1, columns), "");
      body.push(...this.#groups(rates, groupCount + 1, columns));
    }
    return [...head, ...body, ...foot].slice(0, rows);
  }

  #problem({ state, text }: TopProblem, columns: number): string {
    return this.#out.colour(cutTo(`${state}: ${text}`, columns), state === "problem" ? "red" : "yellow");
  }

  #summary(rates: TopRates): string {
    const { inPerSecond, outPerSecond, lag, measuredMs } = rates;
    const time = new Date().toTimeString().slice(0, 8);
    const flow = measuredMs === 0
      ? "measuring"
      : `in ${formatRate(inPerSecond)}/s  out ${formatRate(outPerSecond)}/s`;
    const counts = [counted(rates.topics.length, "topic"), counted(rates.groups.length, "group")];
    return `rmq top  ${time}  ${flow}  lag ${lag}  ${counts.join("  ")}`;
  }

  /** @param room available lines, including the heading */
  #topics({ topics, measuredMs }: TopRates, room: number, columns: number | undefined): string[] {
    if (topics.length === 0) return [this.#out.colour("no topics", "dim")];
    const nowMs = Date.now();
    return this.#table(
      TOPIC_COLUMNS,
      topics,
      ({ topic, inPerSecond, messages, lastMessageMs }: TopicRate) => [
        topic,
        measuredMs === 0 ? "-" : formatRate(inPerSecond),
        messages,
        formatAge(lastMessageMs, nowMs),
      ],
      room,
      columns,
    );
  }

  #groups({ groups, measuredMs }: TopRates, room: number, columns: number | undefined): string[] {
    if (groups.length === 0) return [this.#out.colour("no groups", "dim")];
    return this.#table(
      GROUP_COLUMNS,
      groups,
      ({ group, members, lag, lagPerSecond, outPerSecond, behindMs, isMqtt }: GroupRate) => [
        group,
        members === 0 && lag > 0 ? { text: "0", colour: "red" as const } : members,
        lag,
        measuredMs === 0 ? "-" : signed(lagPerSecond),
        measuredMs === 0 || isMqtt ? "-" : formatRate(outPerSecond),
        behindCell(behindMs ?? undefined),
      ],
      room,
      columns,
    );
  }

  #table<T>(
    columns: readonly Column[],
    items: readonly T[],
    cellsOf: (item: T) => Parameters<typeof layOut>[0]["rows"][number],
    room: number,
    terminalColumns: number | undefined,
  ): string[] {
    const rows = items.slice(0, Math.max(0, room - 1)).map(cellsOf);
    const paint = (text: string, ...how: Parameters<Output["colour"]>[1][]) => this.#out.colour(text, ...how);
    return layOut({ columns, rows }, terminalColumns, paint).trimEnd().split("\n");
  }
}

function signed(perSecond: number): string {
  if (perSecond === 0) return "0";
  return `${perSecond > 0 ? "+" : "-"}${formatRate(Math.abs(perSecond))}`;
}
