// SPDX-License-Identifier: Apache-2.0
/**
 * A pack is a record with the rows of many kept sessions: a JSON list of client ids, then one line for each.
 * A start reads only the hashes of the client ids, and finds the pack of a client that connects through them.
 */
import { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import type { Slices } from "../../base/loop/slices.ts";
import { asBuffer, type MessageRecord } from "../../protocol/message/record.ts";
import type { Broker } from "../broker_view.ts";
import { encodeHashes, hashOf } from "../hashes.ts";
import type { PackedChange, PackPlace, SessionRow } from "./changes.ts";
import { HashIndex } from "./hash_index.ts";

const logger = getLogger(["rmq", "mqtt"]);

/** Whether a restore can leave the row alone at first. */
export function isPackable(
  { expirySeconds, received, sending, memberships, absentOwners, owedRetained, subscriptions }: SessionRow,
): boolean {
  return expirySeconds > 0 && received === undefined && sending === undefined && memberships === undefined &&
    absentOwners === undefined && owedRetained === undefined &&
    !subscriptions.some(([filter]) => filter.startsWith("$share/"));
}

export class PackWriter {
  length = 0;
  readonly #clientIds: string[] = [];
  #lines = "";
  #firstPosition = Number.MAX_SAFE_INTEGER;

  add(row: SessionRow): void {
    const { clientId, expirySeconds, keepAliveSeconds, offlineSinceMs, subscriptions, username, will } = row;
    const values = [expirySeconds, keepAliveSeconds, offlineSinceMs, subscriptions, username, will];
    values.push(
      row.connectedMs,
      Number(row.connectedMs !== undefined && row.mayHaveOlder === true),
      row.startedMs,
    );
    const line = JSON.stringify(values);
    for (const [, position] of subscriptions) this.#firstPosition = Math.min(this.#firstPosition, position);
    this.#clientIds.push(clientId);
    this.#lines += `\n${line}`;
    this.length += clientId.length + line.length;
  }

  get text(): string {
    return JSON.stringify(this.#clientIds) + this.#lines;
  }

  changeAt(place: PackPlace): PackedChange {
    return ["packed", place, encodeHashes(this.#clientIds.map(hashOf)), this.#firstPosition];
  }
}

/** @param line of a pack */
export function unpack(clientId: string, line: string): SessionRow {
  const [expirySeconds, keepAliveSeconds, offlineSinceMs, subscriptions, username, will, ...rest] = JSON
    .parse(line);
  const [connectedMs, mayHaveOlder, startedMs] = rest;
  return {
    clientId,
    username: username ?? undefined,
    expirySeconds,
    keepAliveSeconds,
    offlineSinceMs: offlineSinceMs ?? undefined,
    will: will ?? undefined,
    connectedMs: connectedMs ?? undefined,
    startedMs: startedMs ?? undefined,
    mayHaveOlder: mayHaveOlder === 1 || undefined,
    subscriptions,
  };
}

interface Pack {
  readonly place: PackPlace;
  /** Undefined until it is read; then its body; then its lines by client id. */
  content: Buffer | Map<string, string> | undefined;
}

export class Packs {
  readonly changes: PackedChange[] = [];
  readonly #store: Broker["store"];
  /** The packs in log order. */
  readonly #packs: Pack[] = [];
  #hashes: Buffer[] = [];
  #index: HashIndex | undefined;

  constructor(store: Broker["store"]) {
    this.#store = store;
  }

  /** Ignores a known pack. All must be added before anything is looked up. */
  add(change: PackedChange): void {
    const [, place, hashesBase64] = change;
    if (place[0] <= (this.#packs.at(-1)?.place[0] ?? -1)) return;
    this.#hashes.push(Buffer.from(hashesBase64, "base64"));
    this.#packs.push({ place, content: undefined });
    this.changes.push(change);
  }

  get #indexed(): HashIndex {
    if (this.#index === undefined) [this.#index, this.#hashes] = [new HashIndex(this.#hashes), []];
    return this.#index;
  }

  /** Client ids with the same hash count as one. */
  get sessionCount(): number {
    return this.#indexed.distinctCount;
  }

  /** Rarely true for a client id that no pack has. */
  mayHave(clientId: string): boolean {
    return this.#packs.length > 0 && this.#indexed.has(hashOf(clientId));
  }

  /** The last row of a client after a log offset, with the offset of its pack. @throws I/O errors */
  find(clientId: string, afterOffset: number): { row: SessionRow; offset: number } | undefined {
    if (this.#packs.length === 0) return undefined;
    for (const number of this.#indexed.listsWith(hashOf(clientId))) {
      const pack = this.#packs[number];
      const [offset] = pack.place;
      const line = offset > afterOffset ? this.#linesOf(pack).get(clientId) : undefined;
      if (line !== undefined) return { row: unpack(clientId, line), offset };
    }
    return undefined;
  }

  /** Reads all packs without blocking. Their log files may expire after that. @throws I/O errors */
  async load(slices: Slices, isStopped: () => boolean): Promise<void> {
    for (const pack of this.#packs) {
      if (slices.isOver) await slices.pause();
      if (isStopped()) return;
      if (pack.content !== undefined) continue;
      const record = await this.#store.fetchMessage(...pack.place);
      pack.content ??= contentOf(pack, record);
    }
  }

  /**
   * A client id may come several times.
   * @param frees whether a pack is dropped once its client ids are through
   * @throws I/O errors
   */
  *clientIds(frees: boolean): Generator<string> {
    for (const pack of this.#packs) {
      yield* this.#linesOf(pack).keys();
      if (frees) pack.content = new Map();
    }
  }

  #linesOf(pack: Pack): Map<string, string> {
    pack.content ??= contentOf(pack, this.#store.readMessage(...pack.place));
    const content = pack.content;
    if (content instanceof Map) return content;
    const lines = content.toString().split("\n");
    const clientIds: string[] = JSON.parse(lines[0]);
    pack.content = new Map(clientIds.map((clientId, index) => [clientId, lines[index + 1]]));
    return pack.content;
  }
}

function contentOf({ place: [offset] }: Pack, record: MessageRecord | undefined): Buffer | Map<never, never> {
  if (record !== undefined) return asBuffer(record.body);
  logger.error("the MQTT sessions at offset {offset} are damaged or gone, and are skipped", { offset });
  return new Map<never, never>();
}
