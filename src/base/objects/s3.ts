// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { S3mini } from "s3mini";
import { messageOf } from "../message_of.ts";
import { nextTurn } from "../slices.ts";
import { type ByteRange, MissingObjectError, type ObjectStore, type S3Access } from "./object_store.ts";

/** A request may take this long, plus the time for its bytes at the slowest accepted rate. */
const BASE_TIMEOUT_MS = 5000;
const SLOWEST_BYTES_PER_MS = 100;
/** Assumed for the timeout when the size of a response is unknown. */
const UNKNOWN_BYTES = 8 << 20;
/** Services answer 500 and 503 in normal operation, and close idle connections. */
const RETRY_DELAYS_MS = [100, 400];
const HASH_SLICE_BYTES = 1 << 20;

export class S3Objects implements ObjectStore {
  readonly name: string;
  readonly #prefix: string;
  readonly #config: ConstructorParameters<typeof S3mini>[0];
  readonly #inFlight = new Set<AbortController>();
  #isClosed = false;

  constructor(bucket: string, prefix: string, access: S3Access) {
    const { protocol, host } = new URL(access.endpoint);
    this.name = `s3://${bucket}/${prefix}`;
    this.#prefix = prefix === "" ? "" : `${prefix}/`;
    this.#config = {
      endpoint: access.isPathStyle ? `${protocol}//${host}/${bucket}` : `${protocol}//${bucket}.${host}`,
      region: access.region,
      accessKeyId: access.accessKey,
      secretAccessKey: access.secretKey,
    };
  }

  async put(key: string, content: Uint8Array): Promise<void> {
    // The signature does not cover the body, so the server verifies it by this header.
    const headers = { "content-md5": await md5Of(content) } as never;
    await this.#call(`write ${key}`, content.length, async (client) => {
      const response = await client.putObject(
        this.#prefix + key,
        content as never,
        undefined,
        undefined,
        headers,
      );
      await response.arrayBuffer();
    });
  }

  get(key: string, range?: ByteRange): Promise<Buffer> {
    return this.#call(`read ${key}`, range?.bytes ?? UNKNOWN_BYTES, async (client) => {
      const end = range && range.position + range.bytes;
      const response = await client.getObjectRaw(
        this.#prefix + key,
        range === undefined,
        range?.position,
        end,
      );
      const content = Buffer.from(await response.arrayBuffer());
      if (range === undefined || content.length === range.bytes) return content;
      throw new MissingObjectError(`${this.name}/${key} has no bytes ${range.position} to ${end}`);
    });
  }

  async list(folder: string): Promise<string[]> {
    const prefix = `${this.#prefix}${folder}/`;
    const names: string[] = [];
    let token: string | undefined;
    do {
      const page = await this.#call(
        `list ${folder}`,
        0,
        (client) => client.listObjectsPaged("/", prefix, 1000, token),
      );
      if (!page?.objects) throw new Error(`can't list ${this.name}: the bucket does not exist`);
      names.push(...page.objects.map(({ Key }) => Key.slice(prefix.length)));
      token = page.nextContinuationToken;
    } while (token);
    return names.filter((name) => name !== "" && !name.includes("/"));
  }

  async remove(key: string): Promise<void> {
    await this.#call(`delete ${key}`, 0, (client) => client.deleteObject(this.#prefix + key)).catch(
      (error) => {
        if (!(error instanceof MissingObjectError)) throw error;
      },
    );
  }

  close(): void {
    this.#isClosed = true;
    for (const request of this.#inFlight) request.abort(new Error("cancelled"));
  }

  async #call<T>(what: string, bytes: number, work: (client: S3mini) => Promise<T>): Promise<T> {
    const timeoutMs = Math.round(BASE_TIMEOUT_MS + bytes / SLOWEST_BYTES_PER_MS);
    for (let failures = 0;; failures++) {
      if (this.#isClosed) throw new Error(`${this.name} is closed`);
      const request = new AbortController();
      const timer = setTimeout(() => request.abort(new Error(`no response in ${timeoutMs} ms`)), timeoutMs);
      this.#inFlight.add(request);
      try {
        // A redirect would send the request to a host that the operator did not name.
        const direct = (url: URL, init: RequestInit) =>
          fetch(url, { ...init, signal: request.signal, redirect: "manual" });
        return await work(new S3mini({ ...this.#config, fetch: direct as typeof fetch }));
      } catch (error) {
        if (error instanceof MissingObjectError) throw error;
        const { status = 500, serviceCode, cause } = error as {
          status?: number;
          serviceCode?: string;
          cause?: unknown;
        };
        const reason = request.signal.aborted
          ? request.signal.reason
          : cause instanceof Error
          ? cause
          : error;
        const message = `can't ${what} in ${this.name}: ${messageOf(reason)}`;
        if (status === 416 || (status === 404 && serviceCode !== "NoSuchBucket")) {
          throw new MissingObjectError(message);
        }
        const isTransient = (status >= 500 || status === 429) && !request.signal.aborted;
        if (!isTransient || failures === RETRY_DELAYS_MS.length) throw new Error(message);
      } finally {
        clearTimeout(timer);
        this.#inFlight.delete(request);
      }
      await delay(RETRY_DELAYS_MS[failures]);
    }
  }
}

/** In slices, because a broker's event loop may be serving requests. */
async function md5Of(content: Uint8Array): Promise<string> {
  const hash = createHash("md5");
  for (let at = 0; at < content.length; at += HASH_SLICE_BYTES) {
    if (at > 0) await nextTurn();
    hash.update(content.subarray(at, at + HASH_SLICE_BYTES));
  }
  return hash.digest("base64");
}
