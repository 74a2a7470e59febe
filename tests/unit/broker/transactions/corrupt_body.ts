// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { decodeRecords } from "../../../../src/protocol/message/records.ts";
import type { ReadableQueues } from "../../../../src/store/types.ts";

/**
 * Flips a body bit of one message in every read. This models corruption in memory: the store verifies what it
 * reads from disk, but not the cached tail of the log.
 */
export function corruptBody({ store }: { store: ReadableQueues }, topic: string, queueOffset: number): void {
  const getMessages = store.getMessages.bind(store);
  store.getMessages = (...args) => {
    if (args[0] !== topic) return getMessages(...args);
    return Promise.resolve(getMessages(...args)).then((result) => {
      const records = result.records.map((bytes) => Buffer.from(bytes));
      for (const record of decodeRecords(records)) {
        if (record.queueOffset === queueOffset) record.body[0] ^= 1;
      }
      return { ...result, records };
    });
  };
}
