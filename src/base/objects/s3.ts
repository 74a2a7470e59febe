// SPDX-License-Identifier: Apache-2.0
import type { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { AwsV4Signer } from "aws4fetch";
import { messageOf } from "../message_of.ts";
import { nextTurn } from "../loop/slices.ts";
import { type ByteRange, MissingObjectError, type ObjectStore } from "./object_store.ts";
import { bucketUrl, type Credentials, type S3Access } from "./s3_access.ts";
import { RenewedCredentials } from "./s3_credentials.ts";
import { errorOf, pageOf, type Reply, RequestError } from "./s3_replies.ts";
import { type HttpRequest, type Send, Transport } from "./s3_transport.ts";

const HASH_SLICE_BYTES = 1 << 20;
const MAX_OBJECT_BYTES = 512 << 20;
const MAX_XML_BYTES = 16 << 20;
/** Any other reply, such as a proxy's 404, does not prove that an object is missing. */
const MISSING_CODES = ["NoSuchKey", "InvalidRange"];
/** Renewed credentials may get past these. */
const REFUSAL_CODES = [
  "ExpiredToken",
  "InvalidAccessKeyId",
  "InvalidToken",
  "InvalidTokenId",
  "SignatureDoesNotMatch",
  "TokenRefreshRequired",
];

export class S3Objects implements ObjectStore {
  readonly name: string;
  readonly #prefix: string;
  readonly #bucketUrl: string;
  readonly #region: string;
  readonly #credentials: RenewedCredentials;
  readonly #transport: Transport;
  #isClosed = false;

  constructor(bucket: string, prefix: string, access: S3Access) {
    this.name = `s3://${bucket}/${prefix}`;
    this.#prefix = prefix === "" ? "" : `${prefix}/`;
    this.#bucketUrl = bucketUrl(bucket, access);
    this.#region = access.region;
    this.#credentials = new RenewedCredentials(access.credentials);
    this.#transport = new Transport(access.timeoutMs);
  }

  async put(key: string, body: Uint8Array): Promise<void> {
    // The signature does not cover the body, so the server verifies it by this header.
    const headers = { "content-md5": await md5Of(body), "content-type": "application/octet-stream" };
    const request = { method: "PUT", url: this.#urlOf(key), headers, body, maxBytes: MAX_XML_BYTES };
    await this.#call(`write ${key}`, request, () => {});
  }

  get(key: string, range?: ByteRange, retryForMs?: number): Promise<Buffer> {
    const headers: Record<string, string> = {};
    if (range !== undefined) headers.range = `bytes=${range.position}-${range.position + range.bytes - 1}`;
    const request = { method: "GET", url: this.#urlOf(key), headers, maxBytes: MAX_OBJECT_BYTES };
    return this.#call(
      `read ${key}`,
      request,
      (reply) => range ? rangeOf(reply, range) : reply.body,
      retryForMs,
    );
  }

  async list(folder: string, namePrefix = ""): Promise<string[]> {
    const path = `${this.#prefix}${folder}/`;
    const prefix = path + namePrefix;
    const query = new URLSearchParams({ "list-type": "2", delimiter: "/", "max-keys": "1000", prefix });
    const names = new Set<string>();
    const tokens = new Set<string>();
    for (;;) {
      // In a query, not every service reads "+" as a space.
      const url = `${this.#bucketUrl}/?${query.toString().replaceAll("+", "%20")}`;
      const request = { method: "GET", url, headers: {}, maxBytes: MAX_XML_BYTES };
      const { keys, nextToken } = await this.#call(
        `list ${folder}`,
        request,
        (reply) => pageOf(reply, prefix),
      );
      for (const key of keys) names.add(key.slice(path.length));
      if (nextToken === undefined) return [...names].filter((name) => name !== "" && !name.includes("/"));
      if (tokens.has(nextToken)) throw new Error(`can't list ${folder} in ${this.name}: its pages repeat`);
      tokens.add(nextToken);
      query.set("continuation-token", nextToken);
    }
  }

  async remove(key: string): Promise<void> {
    const request = { method: "DELETE", url: this.#urlOf(key), headers: {}, maxBytes: MAX_XML_BYTES };
    await this.#call(`delete ${key}`, request, () => {}).catch((error) => {
      if (!(error instanceof MissingObjectError)) throw error;
    });
  }

  interrupt(): void {
    this.#transport.interrupt();
  }

  close(): void {
    this.#isClosed = true;
    this.#transport.close();
  }

  #urlOf(key: string): string {
    return `${this.#bucketUrl}/${(this.#prefix + key).split("/").map(encodeURIComponent).join("/")}`;
  }

  /** @param read takes a successful reply; if it throws a transient RequestError, the request is repeated */
  async #call<T>(
    what: string,
    request: HttpRequest,
    read: (reply: Reply) => T,
    retryForMs?: number,
  ): Promise<T> {
    if (this.#isClosed) throw new Error(`${this.name} is closed`);
    try {
      return await this.#transport.call(async (send) => read(await this.#attempt(request, send)), retryForMs);
    } catch (error) {
      const message = `can't ${what} in ${this.name}: ${messageOf(error)}`;
      const code = error instanceof RequestError ? error.code : undefined;
      const isMissing = request.method !== "PUT" && MISSING_CODES.includes(code ?? "");
      throw isMissing ? new MissingObjectError(message) : new Error(message);
    }
  }

  async #attempt(request: HttpRequest, send: Send): Promise<Reply> {
    const credentials = await this.#credentials.current(send);
    try {
      return await this.#sendSigned(request, credentials, send);
    } catch (error) {
      const isRefusal = error instanceof RequestError && REFUSAL_CODES.includes(error.code ?? "");
      const renewed = isRefusal ? await this.#credentials.replacing(credentials, send) : undefined;
      if (renewed === undefined) throw error;
      return await this.#sendSigned(request, renewed, send);
    }
  }

  async #sendSigned(request: HttpRequest, credentials: Credentials, send: Send): Promise<Reply> {
    const { headers } = await new AwsV4Signer({
      method: request.method,
      url: request.url,
      headers: request.headers,
      service: "s3",
      region: this.#region,
      accessKeyId: credentials.accessKey.trim(),
      secretAccessKey: credentials.secretKey.trim(),
      sessionToken: credentials.sessionToken?.trim() ?? "",
    }).sign();
    const reply = await send({ ...request, headers });
    if (reply.status >= 300) throw errorOf(reply);
    return reply;
  }
}

function rangeOf({ status, headers, body }: Reply, { position, bytes }: ByteRange): Buffer {
  const [, first, total] = /^bytes (\d+)-\d+\/(\d+|\*)$/.exec(headers.get("content-range") ?? "") ?? [];
  // A service may answer a range that covers the whole object with status 200.
  const start = status === 206 ? Number(first) : 0;
  if (start === position && body.length === bytes) return body;
  const end = position + bytes;
  if (Number(total) < end) throw new RequestError(`it ends before byte ${end}`, false, "InvalidRange");
  throw new RequestError(`the reply does not hold bytes ${position} to ${end}`, true);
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
