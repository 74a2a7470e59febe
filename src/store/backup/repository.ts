// SPDX-License-Identifier: Apache-2.0
/**
 * The backups of one broker. `chunks/<SHA-256>` holds up to 8 MiB of a file, gzipped, and is shared by every
 * backup that has those bytes. `backups/<id>` is a gzipped manifest. No object is ever changed.
 */
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { promisify } from "node:util";
import { gunzip, gzip } from "node:zlib";
import { messageOf } from "../../base/message_of.ts";
import { eachAtOnce, exists, listTwice, type ObjectStore } from "../../base/objects/object_store.ts";
import { type Content, HASH, type Manifest, parseManifest, timeOfId } from "./manifest.ts";

export const CHUNK_BYTES = 8 << 20;
/** Chunks in flight. */
export const TRANSFERS = 4;
/** A backup every five minutes leaves thousands of manifests. */
export const MANIFESTS_AT_ONCE = 16;
const PRUNED_SHARE = 0.01;
const MAX_MANIFEST_BYTES = 256 << 20;

const compress = (content: Uint8Array) => promisify(gzip)(content, { level: 1, chunkSize: 1 << 18 });
const expand = (content: Uint8Array, maxOutputLength: number) =>
  promisify(gunzip)(content, { maxOutputLength, chunkSize: 1 << 18 });

export function hashOf(content: Uint8Array): string {
  return createHash("sha256").update(content).digest("hex");
}

export class Repository {
  readonly objects: ObjectStore;
  /** Compressed bytes that this process has stored. */
  sentBytes = 0;
  /** The chunks that exist or are being stored. A failure ends the backup, so it needs no undoing. */
  #chunks = new Set<string>();

  constructor(objects: ObjectStore) {
    this.objects = objects;
  }

  /** Oldest first. */
  async ids(): Promise<string[]> {
    return (await listTwice(this.objects, "backups")).filter((id) => timeOfId(id) >= 0).sort();
  }

  async manifest(id: string): Promise<Manifest> {
    const stored = await this.objects.get(`backups/${id}`);
    try {
      return parseManifest((await expand(stored, MAX_MANIFEST_BYTES)).toString());
    } catch (error) {
      throw new Error(`${this.objects.name}/backups/${id} can't be read: ${messageOf(error)}`, {
        cause: error,
      });
    }
  }

  async commit(manifest: Manifest): Promise<void> {
    await this.#put(`backups/${manifest.id}`, Buffer.from(JSON.stringify(manifest)));
  }

  /** Call before `save`, with the lock held. */
  async listChunks(): Promise<void> {
    this.#chunks = new Set(await this.objects.list("chunks"));
  }

  /** Whether all chunks of an earlier backup's file still exist. */
  async isWhole(content: Content): Promise<boolean> {
    return this.#chunks.has(content.blob) &&
      (await this.chunksOf(content)).every((hash) => this.#chunks.has(hash));
  }

  /** Stores the chunks that are new. @param read returns exactly the requested bytes */
  async save(bytes: number, read: (position: number, bytes: number) => Uint8Array): Promise<Content> {
    const hashes = new Array<string>(Math.max(1, Math.ceil(bytes / CHUNK_BYTES))).fill("");
    await eachAtOnce(hashes, TRANSFERS, async (_, index) => {
      const position = index * CHUNK_BYTES;
      hashes[index] = await this.#saveChunk(read(position, Math.min(CHUNK_BYTES, bytes - position)));
    });
    const isList = hashes.length > 1;
    return {
      blob: isList ? await this.#saveChunk(Buffer.from(hashes.join("\n"))) : hashes[0],
      isList,
      bytes,
    };
  }

  async chunksOf({ blob, isList }: Content): Promise<string[]> {
    const hashes = isList ? (await this.chunk(blob)).toString().split("\n") : [blob];
    if (hashes.every((hash) => HASH.test(hash))) return hashes;
    throw new Error(`${this.objects.name}/chunks/${blob} is not a list of chunks`);
  }

  /** @throws if it is missing or does not match its name */
  async chunk(hash: string): Promise<Buffer> {
    const content = await expand(await this.objects.get(`chunks/${hash}`), CHUNK_BYTES).catch((error) => {
      if (!/^(Z_|ERR_BUFFER_TOO_LARGE)/.test(String(error.code))) throw error;
    });
    if (content && hashOf(content) === hash) return content;
    throw new Error(
      `${this.objects.name}/chunks/${hash} is damaged. Try another backup; once this object is deleted, ` +
        "the next backup stores it again if the broker still has the data",
    );
  }

  /**
   * Deletes the backups before `beforeMs`, then the chunks that no other backup uses. That takes reading every
   * manifest, so it waits until `PRUNED_SHARE` of them are due. Needs the exclusive lock.
   * @param newest the backup that was just committed
   * @returns the deleted ids
   */
  async prune(beforeMs: number, newest: string): Promise<string[]> {
    const ids = await this.ids();
    // A backup that the listing lacks would lose its chunks.
    const unlisted = (id: string) =>
      new Error(`${this.objects.name} does not list backup ${id}; nothing was deleted`);
    const listed = new Set(ids);
    if (!listed.has(newest)) throw unlisted(newest);
    const due = ids.filter((id) => timeOfId(id) < beforeMs);
    if (due.length < ids.length * PRUNED_SHARE) return [];
    const used = new Set<string>();
    const seen = new Set<string>();
    await eachAtOnce(ids.slice(due.length), MANIFESTS_AT_ONCE, async (id) => {
      const { log, files, previous } = await this.manifest(id);
      if (previous && !listed.has(previous) && await exists(this.objects, `backups/${previous}`)) {
        throw unlisted(previous);
      }
      for (const content of [...log, ...files]) {
        const key = `${content.isList}${content.blob}`;
        if (seen.has(key)) continue;
        seen.add(key);
        for (const hash of [content.blob, ...await this.chunksOf(content)]) used.add(hash);
      }
    });
    await eachAtOnce(due, TRANSFERS, (id) => this.objects.remove(`backups/${id}`));
    const unused = (await this.objects.list("chunks")).filter((hash) => HASH.test(hash) && !used.has(hash));
    await eachAtOnce(unused, TRANSFERS, (hash) => this.objects.remove(`chunks/${hash}`));
    return due;
  }

  async #saveChunk(content: Uint8Array): Promise<string> {
    const hash = hashOf(content);
    if (this.#chunks.has(hash)) return hash;
    this.#chunks.add(hash);
    await this.#put(`chunks/${hash}`, content);
    return hash;
  }

  async #put(key: string, content: Uint8Array): Promise<void> {
    const compressed = await compress(content);
    await this.objects.put(key, compressed);
    this.sentBytes += compressed.length;
  }
}
