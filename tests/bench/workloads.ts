// SPDX-License-Identifier: Apache-2.0
/** The benchmark workloads. Each is one run of the generator on its own topics. */

export type FlushMode = "ASYNC_FLUSH" | "SYNC_FLUSH";

/** A client operation whose CPU cost on the broker is measured. */
export type ClientAct = "send" | "transaction" | "read" | "read-sql" | "pop";

export interface Workload {
  /** The name for `--only` and the report. */
  readonly name: string;
  readonly flush: FlushMode;
  /** How messages are sent, or read, while measuring. */
  readonly kind: "send" | "consume" | "e2e" | "client";
  /** For the kind `client`: the operation that the TypeScript client runs. */
  readonly act?: ClientAct;
  /** For the kind `consume`: read after a restart, with the log evicted from the page cache. */
  readonly cold?: boolean;
  readonly connections: number;
  /** Requests in flight per connection. */
  readonly window: number;
  readonly bodyBytes: number;
  /** Messages per send request; for the kind `consume`, while the backlog is written. */
  readonly batch: number;
  /** Whether the topic keeps a batch as one record. */
  readonly wholeBatches?: boolean;
  /** For the kind `consume`: messages per pull, if not 32. */
  readonly pullBatch?: number;
  /** Extra properties on every message, such as a delay. */
  readonly properties?: Readonly<Record<string, string>>;
  /** Messages per second; unlimited if undefined. */
  readonly rate?: number;
}

/** The default body size. */
const BODY_BYTES = 256;

/** Requests that our own client keeps in flight, or queues that it reads at once. */
export const CLIENT_WINDOW = 8;

export const WORKLOADS: readonly Workload[] = [
  send("1x1", 1, 1),
  send("1x64", 1, 64),
  send("8x64", 8, 64),
  { ...send("8x64-ttl", 8, 64), properties: { TTL_MS: "3600000" } },
  { ...send("8x64-group", 8, 64), properties: { __SHARDINGKEY: "customer" } },
  send("64x1", 64, 1),
  send("1000x1", 1000, 1),
  { ...send("8x64-1KiB", 8, 64), bodyBytes: 1024 },
  { ...send("8x8-64KiB", 8, 8), bodyBytes: 64 * 1024 },
  { ...send("batch-32", 8, 4), batch: 32 },
  { ...send("batch-32-whole", 8, 4), batch: 32, wholeBatches: true },
  // Both brokers can deliver at this rate, so the CPU time covers storing and delivering.
  { ...send("plain-5000", 1, 1024), rate: 5000 },
  { ...send("delay-level-5000", 1, 1024), rate: 5000, properties: { DELAY: "1" } },
  { ...send("timer-5000", 1, 1024), rate: 5000, properties: { TIMER_DELAY_MS: "1000" } },
  { ...send("backlog", 8, 1), kind: "consume" },
  { ...send("backlog-batches", 8, 1), kind: "consume", batch: 32, pullBatch: 512 },
  { ...send("e2e-5000", 1, 1024), kind: "e2e", rate: 5000 },
  client("client-send", "send"),
  client("client-transaction", "transaction"),
  client("client-read", "read"),
  client("client-read-sql", "read-sql"),
  client("client-pop", "pop"),
  // Must be last in its flush mode, because it restarts the server.
  { ...send("backlog-disk", 8, 1), kind: "consume", cold: true },
  { ...send("sync-1x1", 1, 1), flush: "SYNC_FLUSH" },
  { ...send("sync-64x1", 64, 1), flush: "SYNC_FLUSH" },
  { ...send("sync-8x64", 8, 64), flush: "SYNC_FLUSH" },
];

function send(name: string, connections: number, window: number): Workload {
  return { name, flush: "ASYNC_FLUSH", kind: "send", connections, window, bodyBytes: BODY_BYTES, batch: 1 };
}

function client(name: string, act: ClientAct): Workload {
  return { ...send(name, 1, CLIENT_WINDOW), kind: "client", act };
}

/** Selects workloads by name, in table order, or all if none are given. @throws on an unknown name */
export function chooseWorkloads(names: readonly string[] | undefined): readonly Workload[] {
  for (const name of names ?? []) {
    if (WORKLOADS.some((workload) => workload.name === name)) continue;
    throw new Error(`no workload ${name}; there are ${WORKLOADS.map((known) => known.name).join(", ")}`);
  }
  return WORKLOADS.filter(({ name }) => names === undefined || names.includes(name));
}

/** Whether the generator's limit can be measured. The sink server accepts only a few connections. */
export function hasLimit({ kind, rate, flush, connections, wholeBatches }: Workload): boolean {
  return kind === "send" && !wholeBatches && rate === undefined && flush === "ASYNC_FLUSH" &&
    connections <= 100;
}

const ACTS: Readonly<Record<ClientAct, string>> = {
  send: "send",
  transaction: "send and commit half messages",
  read: "pull",
  "read-sql": "pull with an SQL92 expression",
  pop: "pop and acknowledge",
};

/** A workload's label in the table. */
export function describe(workload: Workload): string {
  const { kind, connections, window, bodyBytes, batch, rate, flush, properties = {} } = workload;
  const size = bodyBytes % 1024 === 0 ? `${bodyBytes / 1024} KiB` : `${bodyBytes} B`;
  if (kind === "client") return `own client: ${ACTS[workload.act!]}, ${size}`;
  if (workload.pullBatch !== undefined) {
    return `read batches of ${batch} in pulls of ${workload.pullBatch}, ${connections} connections, ${size}`;
  }
  if (kind === "consume") {
    return `read a backlog${
      workload.cold ? " that is only on the disk" : ""
    }, ${connections} connections, ${size}`;
  }
  if (kind === "e2e") return `end to end at ${rate} msgs/s, ${size}`;
  const asked = Object.entries(properties).map(([name, value]) => `${name}=${value}`);
  if (rate !== undefined) return `${asked.join(", ") || "plain"}, at ${rate} msgs/s, ${size}`;
  const messages = batch === 1
    ? size
    : `batches of ${batch} × ${size}${workload.wholeBatches ? " kept whole" : ""}`;
  return [`${connections} × ${window}`, messages, ...asked, ...flush === "SYNC_FLUSH" ? [flush] : []].join(
    ", ",
  );
}
