// SPDX-License-Identifier: Apache-2.0
/**
 * The records of the journal. The first line of a record is a JSON list of changes. Its last change may be
 * "packed", which names sessions; their rows follow, one a line, and are decoded only when they are needed.
 */
import type { Buffer } from "node:buffer";
import type { Change, SessionRow } from "./changes.ts";

const LINE_FEED = 0x0a;

/** Records of about `chunkBytes`. No change is held back across a yield, where it could become stale. */
export function* recordsOf(changes: Iterable<Change>, chunkBytes: number): Generator<string> {
  let record = new RecordWriter();
  for (const change of changes) {
    record.add(change);
    if (record.length < chunkBytes) continue;
    yield record.finish();
    record = new RecordWriter();
  }
  if (record.length > 0) yield record.finish();
}

class RecordWriter {
  length = 0;
  readonly #changes: string[] = [];
  readonly #clientIds: string[] = [];
  #lines = "";
  #firstPosition = Number.MAX_SAFE_INTEGER;

  add(change: Change): void {
    if (change[0] === "session" && isPackable(change[1])) return this.#pack(change[1]);
    const text = JSON.stringify(change);
    this.#changes.push(text);
    this.length += text.length;
  }

  #pack(row: SessionRow): void {
    const { clientId, expirySeconds, keepAliveSeconds, offlineSinceMs, subscriptions, username, will } = row;
    const line = JSON.stringify([
      expirySeconds,
      keepAliveSeconds,
      offlineSinceMs,
      subscriptions,
      username,
      will,
    ]);
    for (const [, position] of subscriptions) this.#firstPosition = Math.min(this.#firstPosition, position);
    this.#clientIds.push(clientId);
    this.#lines += `\n${line}`;
    this.length += clientId.length + line.length;
  }

  finish(): string {
    const packed: Change = ["packed", this.#clientIds, this.#firstPosition];
    if (this.#clientIds.length > 0) this.#changes.push(JSON.stringify(packed));
    return `[${this.#changes.join(",")}]${this.#lines}`;
  }
}

/** Whether a restore can leave the row alone at first. */
function isPackable({ expirySeconds, received, subscriptions }: SessionRow): boolean {
  return expirySeconds > 0 && received === undefined &&
    !subscriptions.some(([filter]) => filter.startsWith("$share/"));
}

export class RecordReader {
  readonly #body: Buffer;
  readonly #firstLineEnd: number;
  #lines: string[] | undefined;

  /** @param endOffset the end of the record in the log */
  constructor(body: Buffer, readonly endOffset: number) {
    const end = body.indexOf(LINE_FEED);
    this.#body = body;
    this.#firstLineEnd = end < 0 ? body.length : end;
  }

  /** @throws SyntaxError */
  changes(): Change[] {
    return JSON.parse(this.#body.toString("utf8", 0, this.#firstLineEnd));
  }

  line(index: number): string {
    return (this.#lines ??= this.#body.toString("utf8", this.#firstLineEnd + 1).split("\n"))[index];
  }
}

/** The row of a kept session without shared subscriptions. */
export class PackedRow {
  constructor(readonly record: RecordReader, readonly index: number) {}

  unpack(clientId: string): SessionRow {
    const [expirySeconds, keepAliveSeconds, offlineSinceMs, subscriptions, username, will] = JSON.parse(
      this.record.line(this.index),
    );
    return {
      clientId,
      username: username ?? undefined,
      expirySeconds,
      keepAliveSeconds,
      offlineSinceMs: offlineSinceMs ?? undefined,
      will: will ?? undefined,
      subscriptions,
    };
  }
}
