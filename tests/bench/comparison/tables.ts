// SPDX-License-Identifier: Apache-2.0
/** The tables of the performance page, one for each question. */
import { count, megabytes, table, time } from "../figures.ts";
import {
  type Cell,
  type Part,
  type PartName,
  type Results,
  type Row,
  SERVER_NAMES,
  type ServerName,
  SET_PARTS,
} from "./results.ts";

/** A load, and what it cost each server. */
export interface Line {
  readonly label: string;
  readonly row: Row;
}

const MISSING = "–";

export function micros(value: number): string {
  return `${value.toFixed(value < 1 ? 2 : value < 100 ? 1 : 0)} µs`;
}

function lines(...pairs: [string, Row | undefined][]): Line[] {
  return pairs.flatMap(([label, row]) => row === undefined ? [] : [{ label, row }]);
}

export function sendLines({ sends, sync }: Results): Line[] {
  return lines(
    ["single messages, 8 × 64", sends?.rows["8x64"]],
    ["single messages, 1 × 1", sends?.rows["1x1"]],
    ["batches of 32, 8 × 4", sends?.rows["batch-32"]],
    ["single messages, 8 × 64, SYNC_FLUSH", sync?.rows["8x64"]],
  );
}

export function backlogLines({ backlog }: Results): Line[] {
  return lines(
    ["pulls of 32, sent one by one", backlog?.rows["pull-32"]],
    ["pulls of 512, sent in batches", backlog?.rows["pull-512"]],
  );
}

/** The CPU time of two steps together, for the servers that have both. */
function sumOf(first: Row | undefined, second: Row | undefined): Row | undefined {
  const names = SERVER_NAMES.filter((name) => first?.[name] && second?.[name]);
  if (names.length === 0) return undefined;
  const sum = (name: ServerName) => first![name]!.cpuMicrosPerMessage! + second![name]!.cpuMicrosPerMessage!;
  return Object.fromEntries(names.map((name) => [name, { cpuMicrosPerMessage: sum(name) }]));
}

/** The CPU time of a send, a receipt and an ack together. */
export function wholeLife({ grpc }: Results): Row | undefined {
  return sumOf(grpc?.rows.send, grpc?.rows.receive);
}

function serversOf(all: readonly Line[]): ServerName[] {
  return SERVER_NAMES.filter((name) => all.some(({ row }) => name in row));
}

/** One column for each server. */
function tableOf(
  corner: string,
  all: readonly Line[],
  format: (cell: Cell, row: Row, name: ServerName) => string,
): string {
  const servers = serversOf(all);
  const text = (row: Row, name: ServerName) => row[name] ? format(row[name], row, name) : MISSING;
  return table(
    [corner, ...servers],
    all.map(({ label, row }) => [label, ...servers.map((name) => text(row, name))]),
  );
}

function times(ratio: number): string {
  return `${ratio.toFixed(ratio < 1 ? 2 : ratio < 10 ? 1 : 0)}×`;
}

function cost({ cpuMicrosPerMessage, messagesPerSecond }: Cell, row: Row, name: ServerName): string {
  const own = name === "rmq" ? undefined : row.rmq?.cpuMicrosPerMessage;
  const ratio = own === undefined ? "" : ` (${times(cpuMicrosPerMessage! / own)})`;
  const rate = messagesPerSecond === undefined ? "" : ` · ${count(messagesPerSecond)}/s`;
  return `${micros(cpuMicrosPerMessage!)}${ratio}${rate}`;
}

const COST = "CPU per message · rate";

function grpcTable(results: Results): string {
  const { send, receive } = results.grpc!.rows;
  const all = lines(["send, 8 × 32", send], ["receive and acknowledge, 8 × 8", receive], [
    "whole life",
    wholeLife(results),
  ]);
  return tableOf(COST, all, cost);
}

function productionTable(results: Results): string {
  const [send, pull, grpcSend, receive] = ["send", "pull", "grpcSend", "receive"].map(
    (load): Row | undefined => {
      const rows = SET_PARTS.flatMap((name) => results[name]?.rows[load] ?? []);
      return rows.length === 0 ? undefined : Object.assign({}, ...rows);
    },
  );
  const all = lines(
    ["single sends, 8 × 64", send],
    ["pulls of 32", pull],
    ["whole life, pulled", sumOf(send, pull)],
    ["gRPC sends, 8 × 32", grpcSend],
    ["receive and acknowledge, 8 × 8", receive],
    ["whole life, acknowledged", sumOf({ ...send, ...grpcSend }, receive)],
  );
  return tableOf(`${COST} · p99`, all, (cell, row, name) => {
    const isSend = row === send || row === grpcSend;
    return cost(cell, row, name) + (isSend ? ` · ${time(cell.p99Micros!)}` : "");
  });
}

function latencyTable({ latency }: Results): string {
  const all = lines(["2,000 messages a second", latency!.rows[2000]], [
    "10,000 messages a second",
    latency!.rows[10000],
  ]);
  return tableOf("p50 · p99", all, (cell) => `${time(cell.p50Micros!)} · ${time(cell.p99Micros!)}`);
}

function coldTable({ cold }: Results): string {
  const { quiet, disturbed, reader } = cold!.rows;
  const all = lines(["send p99, alone", quiet], ["send p99, during the read", disturbed], [
    "the reader",
    reader,
  ]);
  return tableOf("", all, ({ p99Micros, messagesPerSecond, cachedShare }, row, name) => {
    if (row === quiet) return time(p99Micros!);
    if (row === disturbed) return `${time(p99Micros!)} (${times(p99Micros! / quiet[name]!.p99Micros!)})`;
    const cached = cachedShare === undefined ? "" : `, ${(cachedShare * 100).toFixed(0)} % cached`;
    return `${count(messagesPerSecond)}/s${cached}`;
  });
}

export const startTime = ({ startMs }: Cell) => time(startMs! * 1000);
export const memory = ({ residentBytes }: Cell) => `${megabytes(residentBytes!)} MB`;

function startTable({ start }: Results): string {
  const all = lines(["an empty broker", start!.rows.empty]);
  return tableOf("first response · resident memory", all, (cell) => `${startTime(cell)} · ${memory(cell)}`);
}

/** The date, the versions, and whatever weakens the figures. */
function captionOf(parts: readonly Part[]): string {
  const origins = parts.map(({ date, machine, versions, rows }) => {
    const names = serversOf(Object.values(rows).map((row) => ({ label: "", row })));
    const measured = names.filter((name) => name in versions).map((name) => `${name} ${versions[name]}`);
    return { run: `${date}, ${machine}`, measured };
  });
  const runs = [...Map.groupBy(origins, ({ run }) => run)].map(([run, same]) =>
    `${run}; ${[...new Set(same.flatMap(({ measured }) => measured))].join(", ")}.`
  );
  const unsteady = parts.flatMap(({ rows }) =>
    Object.entries(rows).flatMap(([load, row]) =>
      SERVER_NAMES.filter((name) => row[name]?.warmUp?.isSteady === false).map((name) => `${name} (${load})`)
    )
  );
  const warning = unsteady.length > 0 ? [`Not yet steady when measured: ${unsteady.join(", ")}.`] : [];
  return `<sub>${[...runs, ...new Set(parts.flatMap(({ notes }) => notes)), ...warning].join(" ")}</sub>`;
}

function section(
  results: Results,
  names: readonly PartName[],
  tableFrom: (results: Results) => string,
): string {
  const parts = names.flatMap((name) => results[name] ?? []);
  if (parts.length === 0) return `Not measured yet: run \`deno task bench compare --only ${names.join()}\`.`;
  return `${tableFrom(results)}\n\n${captionOf(parts)}`;
}

/** By the name of the page's mark. */
export function tablesOf(results: Results): Record<string, string> {
  return {
    production: section(results, SET_PARTS, productionTable),
    sends: section(results, ["sends", "sync"], () => tableOf(COST, sendLines(results), cost)),
    backlog: section(results, ["backlog"], () => tableOf(COST, backlogLines(results), cost)),
    grpc: section(results, ["grpc"], grpcTable),
    latency: section(results, ["latency"], latencyTable),
    cold: section(results, ["cold"], coldTable),
    start: section(results, ["start"], startTable),
  };
}
