// SPDX-License-Identifier: Apache-2.0
/** Writes the stores of DLedger members. `tests/interop/dledger_import_test.ts` has those of real ones. */
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import {
  measureRecord,
  type RecordFields,
  writeLong,
  writeRecord,
} from "../../../../src/protocol/message/record.ts";
import { segmentPath } from "../../../../src/store/files/segment_files.ts";

export const FILE_BYTES = 16 * 1024;
export const SIZES = [
  `mappedFileSizeCommitLog=${FILE_BYTES}`,
  "maxMessageSize=8192",
  "mappedFileSizeConsumeQueue=1000",
  "maxHashSlotNum=100",
  "maxIndexNum=400",
];
const HOST = { ip: Uint8Array.of(127, 0, 0, 1), port: 10911 };

export class DLedgerStore {
  /** The log offset of the next entry. */
  end: number;
  #index = 0;
  readonly #files = new Map<number, Buffer>();
  readonly #queueEnds = new Map<string, number>();

  constructor(readonly directory: string, start = 0) {
    this.end = start;
  }

  /** @returns the offset of its record */
  add(topic: string, body: string, term = 1, given: Partial<RecordFields> = {}): number {
    const fields = {
      topic,
      queueId: 0,
      flag: 0,
      sysFlag: 0,
      bornTimestampMs: Date.now(),
      bornHost: HOST,
      storeHost: HOST,
      reconsumeTimes: 0,
      preparedTransactionOffset: 0,
      body: Buffer.from(body),
      properties: `KEYS\u0001${body.trim()}\u0002`,
      ...given,
    };
    const lengths = measureRecord(fields, true);
    const size = 48 + lengths.totalBytes;
    const restBytes = FILE_BYTES - this.end % FILE_BYTES;
    if (size + 8 > restBytes) {
      this.#rest().writeInt32BE(-1);
      this.#rest().writeInt32BE(restBytes, 4);
      this.end += restBytes;
    }
    const entry = this.#rest();
    entry.writeInt32BE(1);
    entry.writeInt32BE(size, 4);
    writeLong(entry, this.#index++, 8);
    writeLong(entry, term, 16);
    writeLong(entry, this.end, 24);
    entry.writeInt32BE(lengths.totalBytes, 44);
    const queueOffset = this.#queueEnds.get(topic) ?? 0;
    this.#queueEnds.set(topic, queueOffset + 1);
    const physicalOffset = this.end + 48;
    // As under concurrent sends.
    const storeTimestampMs = Date.now() - this.#index % 3 * 20;
    writeRecord(entry, 48, fields, lengths, { queueOffset, physicalOffset, storeTimestampMs });
    this.end += size;
    return physicalOffset;
  }

  /** Adds `count` messages of 1 kB to the topic Orders. */
  addOrders(count: number, term = 1): number[] {
    return Array.from({ length: count }, () => this.add("Orders", `order-${this.#index}`.padEnd(1000), term));
  }

  /** Writes it without queues, as if none of its entries had been dispatched. */
  save({ committedIndex = -1, consumed = 0 } = {}): string {
    const own = join(this.directory, "dledger-n0");
    for (const path of [join(own, "data"), join(this.directory, "config")]) {
      mkdirSync(path, { recursive: true });
    }
    for (const [start, bytes] of this.#files) writeFileSync(segmentPath(join(own, "data"), start), bytes);
    writeFileSync(join(own, "checkpoint"), `committedIndex=${committedIndex}\nendIndex=${committedIndex}\n`);
    const orders = { topicName: "Orders", perm: 6, readQueueNums: 1, writeQueueNums: 1 };
    const tables = {
      "topics.json": { dataVersion: { counter: 1 }, topicConfigTable: { Orders: orders } },
      "consumerOffset.json": { offsetTable: consumed > 0 ? { "Orders@billing": { 0: consumed } } : {} },
    };
    for (const [name, table] of Object.entries(tables)) {
      writeFileSync(join(this.directory, "config", name), JSON.stringify(table));
    }
    return this.directory;
  }

  /** The file with this log offset, and the position in it. */
  placeOf(offset: number): [path: string, position: number] {
    const position = offset % FILE_BYTES;
    return [segmentPath(join(this.directory, "dledger-n0", "data"), offset - position), position];
  }

  #rest(): Buffer {
    const position = this.end % FILE_BYTES;
    const file = this.#files.get(this.end - position) ?? Buffer.alloc(FILE_BYTES);
    this.#files.set(this.end - position, file);
    return file.subarray(position);
  }
}

/** Every name in a directory, with its time, and the digest of each file but the huge, sparse ones. */
export function digestsOf(directory: string): string[] {
  return readdirSync(directory, { recursive: true, encoding: "utf8" }).sort().map((name) => {
    const stat = statSync(join(directory, name));
    const content = stat.isFile() && stat.size < 16 << 20 ? readFileSync(join(directory, name)) : "";
    return `${name} ${stat.mtimeMs} ${createHash("sha256").update(content).digest("hex")}`;
  });
}
