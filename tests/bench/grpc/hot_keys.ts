// SPDX-License-Identifier: Apache-2.0
/**
 * `hot_keys.ts [--group fifo|unordered] EXECUTABLE…`: what a receive with its ack costs each executable over gRPC,
 * with one key and a backlog in each queue. The executables take turns.
 */
import { Buffer } from "node:buffer";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { parseArgs } from "node:util";
import { markdownTable } from "markdown-table";
import { encodeProperties, Property } from "../../../src/protocol/message/properties.ts";
import { encodeBatch } from "../../../src/protocol/batch_body.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { type AdminPeer, adminPeer, ask } from "../../../src/requests/ask.ts";
import { TestClient } from "../../unit/grpc/client.ts";
import { createGroup, createTopic } from "../../unit/grpc/world.ts";
import { sendRequest } from "../../harness/requests.ts";
import { eventually } from "../../harness/until.ts";
import { PATIENCE_MS } from "../../harness/processes/child.ts";
import { processCpuSeconds } from "../machine.ts";
import { startServer } from "./servers.ts";

const TOPIC = "orders";
const QUEUE_COUNT = 16;
const WORKER_COUNT = 24;
const WAITING_PER_QUEUE = 12_000;
const BATCH_COUNT = 500;
const ROUND_MESSAGES = 8000;
const WARM_UP_ROUNDS = 3;
const ROUNDS = 7;
const GROUPS = { fifo: { consumeMessageOrderly: true }, unordered: {} };

async function fill(admin: AdminPeer): Promise<void> {
  for (let queueId = 0; queueId < QUEUE_COUNT; queueId++) {
    const properties = encodeProperties([[Property.SHARDING_KEY, `key-${queueId}`]]);
    const body = encodeBatch(Array(BATCH_COUNT).fill({ flag: 0, body: Buffer.alloc(256, "x"), properties }));
    const { fields } = sendRequest({ topic: TOPIC, header: { queueId: `${queueId}`, batch: "true" } });
    for (let count = 0; count < WAITING_PER_QUEUE; count += BATCH_COUNT) {
      await ask(admin, RequestCode.SEND_BATCH_MESSAGE, fields, body);
    }
  }
}

/** Workers that run without end, and wait between rounds with a message in hand. */
class Workers {
  #leftCount = 0;
  #start = Promise.withResolvers<void>();
  #end = Promise.withResolvers<void>();

  constructor(readonly client: TestClient, readonly group: string) {
    for (let count = 0; count < WORKER_COUNT; count++) this.#work().catch((error) => this.#end.reject(error));
  }

  round(): Promise<void> {
    this.#leftCount = ROUND_MESSAGES;
    this.#end = Promise.withResolvers();
    this.#start.resolve();
    this.#start = Promise.withResolvers();
    return this.#end.promise;
  }

  async #work(): Promise<void> {
    const request = { batchSize: 1, longPollingTimeout: { seconds: 20n } };
    for (;;) {
      for (const message of await this.client.receive(TOPIC, this.group, request)) {
        if (this.#leftCount <= 0) await this.#start.promise;
        if (await this.client.ack(this.group, message) !== "OK") throw new Error("an ack has failed");
        if (--this.#leftCount === 0) this.#end.resolve();
      }
    }
  }
}

const median = (values: number[]) => values.toSorted((a, b) => a - b)[values.length >> 1];

const { values: { group: groups }, positionals: executables } = parseArgs({
  options: { group: { type: "string", multiple: true, default: Object.keys(GROUPS) } },
  allowPositionals: true,
});
const remoting = new RemotingClient();
await using servers = new AsyncDisposableStack();
const subjects = [];
for (const executable of executables) {
  process.env.RMQ_EXECUTABLE = executable;
  const directory = mkdtempSync(join(tmpdir(), "rmq-bench-"));
  servers.defer(() => rmSync(directory, { recursive: true, force: true }));
  const { pid, port, brokerAddress } = servers.use(await startServer("rmq", directory, []));
  const admin = adminPeer(remoting, brokerAddress, PATIENCE_MS);
  const client = new TestClient(`http://127.0.0.1:${port}`);
  await createTopic(admin, TOPIC, "FIFO", QUEUE_COUNT);
  // A group starts where the topic ends at its first receive.
  for (const [group, config] of Object.entries(GROUPS)) {
    await createGroup(admin, group, config);
    const isServed = () =>
      client.receive(TOPIC, group, { longPollingTimeout: { seconds: 5n } }).then(() => true, () => false);
    await eventually(isServed, PATIENCE_MS);
  }
  await fill(admin);
  subjects.push({ pid, client });
}

const rows = [["µs CPU per message", ...executables]];
for (const group of groups) {
  const runs = subjects.map(({ pid, client }) => ({
    pid,
    workers: new Workers(client, group),
    micros: [] as number[],
  }));
  for (let round = -WARM_UP_ROUNDS; round < ROUNDS; round++) {
    for (const { pid, workers, micros } of runs) {
      const before = processCpuSeconds(pid);
      await workers.round();
      if (round >= 0) micros.push((processCpuSeconds(pid) - before) * 1e6 / ROUND_MESSAGES);
    }
  }
  rows.push([group, ...runs.map(({ micros }) => median(micros).toFixed(0))]);
}
console.log(markdownTable(rows));
await servers.disposeAsync();
process.exit(0);
