// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { parseProperties } from "../../protocol/message/properties.ts";
import { decodeRecord, frameRecord, type MessageRecord, readLong } from "../../protocol/message/record.ts";
import { HEAD_BYTES, plausibleLength } from "../log/record_head.ts";
import type { StoreReader } from "./reader.ts";
import { isWantedFrame, isWantedKey, type Selection, type SelectionListener } from "./select.ts";

const PHYSICAL_OFFSET_AT = 28;
const PAUSE_MESSAGES = 256;

/** Streams the matching messages of a file in `rmq/cut`, which holds records back to back. @throws I/O errors */
export async function selectFromCut(
  reader: StoreReader,
  path: string,
  selection: Selection,
  listener: SelectionListener,
): Promise<void> {
  const sizeBytes = reader.stat(path)?.sizeBytes ?? 0;
  const head = Buffer.alloc(HEAD_BYTES);
  for (let position = 0, count = 1; position < sizeBytes; count++) {
    const headBytes = reader.readAt(path, head, position);
    const length = plausibleLength(head.subarray(0, headBytes), readLong(head, PHYSICAL_OFFSET_AT)) ??
      Infinity;
    const bytes = Buffer.alloc(length <= sizeBytes - position ? length : 0);
    const frame = frameRecord(bytes.subarray(0, reader.readAt(path, bytes, position)), 0, false);
    if (typeof frame === "string") {
      return listener.unreadable(
        `${path}: no message at byte ${position}; expected the directory of a store, or a file of its rmq/cut`,
      );
    }
    position += length;
    if (isWantedFrame(frame, bytes, selection)) {
      const record = decodeRecord(bytes, 0, false) as MessageRecord;
      const properties = parseProperties(record.properties);
      const defect = frameRecord(bytes, 0, true) === "BODY_CRC" ? "BODY_CRC" : undefined;
      if (isWantedKey(properties, selection) && !listener.found({ record, properties, defect })) return;
    }
    if (count % PAUSE_MESSAGES === 0 && !await listener.pause()) return;
  }
}
