// SPDX-License-Identifier: Apache-2.0
/** Keeps the credentials of a source fresh. */
import { Buffer } from "node:buffer";
import { readFile } from "node:fs/promises";
import { messageOf } from "../message_of.ts";
import { savedText } from "../text/saved_text.ts";
import type { Credentials, CredentialsFile, CredentialSource, WebIdentity } from "./s3_access.ts";
import { errorOf, RequestError, rootOf, textAt } from "./s3_replies.ts";
import type { Send } from "./s3_transport.ts";

/** How often a file is read again, and how often a failed renewal is repeated. */
const RECHECK_MS = 10_000;
const MAX_REPLY_BYTES = 1 << 20;

interface Lease {
  readonly credentials: Credentials;
  readonly renewAtMs: number;
}

export class RenewedCredentials {
  readonly #source: CredentialSource;
  #lease: Lease | undefined;
  #renewing: Promise<Credentials> | undefined;

  constructor(source: CredentialSource) {
    this.#source = source;
  }

  /** If a renewal fails, the old credentials are used until the service refuses them. */
  async current(send: Send): Promise<Credentials> {
    const lease = this.#lease;
    if (lease !== undefined && Date.now() < lease.renewAtMs) return lease.credentials;
    return await this.#renew(send).catch((error) => {
      if (lease === undefined) throw error;
      this.#lease = { credentials: lease.credentials, renewAtMs: Date.now() + RECHECK_MS };
      return lease.credentials;
    });
  }

  /** Credentials other than those that the service has refused, if the source has any. */
  async replacing(refused: Credentials, send: Send): Promise<Credentials | undefined> {
    const isOther = (one: Credentials) =>
      one.accessKey !== refused.accessKey || one.secretKey !== refused.secretKey ||
      one.sessionToken !== refused.sessionToken;
    if (this.#lease !== undefined && isOther(this.#lease.credentials)) return this.#lease.credentials;
    const renewed = await this.#renew(send);
    return isOther(renewed) ? renewed : undefined;
  }

  #renew(send: Send): Promise<Credentials> {
    this.#renewing ??= leaseOf(this.#source, send).then((lease) => {
      this.#lease = lease;
      return lease.credentials;
    }).finally(() => {
      this.#renewing = undefined;
    });
    return this.#renewing;
  }
}

async function leaseOf(source: CredentialSource, send: Send): Promise<Lease> {
  if ("accessKey" in source) return { credentials: source, renewAtMs: Infinity };
  if ("tokenPath" in source) return await assumeRole(source, send);
  return { credentials: await readProfile(source), renewAtMs: Date.now() + RECHECK_MS };
}

async function readText(path: string): Promise<string> {
  try {
    return savedText(await readFile(path));
  } catch (error) {
    throw new Error(`can't read credentials from ${path}: ${messageOf(error)}`);
  }
}

async function readProfile({ path, profile }: CredentialsFile): Promise<Credentials> {
  const values = new Map<string, string>();
  let section: string | undefined;
  for (const line of (await readText(path)).split("\n")) {
    section = /^\s*\[\s*(.*?)\s*\]/.exec(line)?.[1] ?? section;
    const [, key, value] = /^\s*(\w+)\s*=\s*(\S+)/.exec(line) ?? [];
    if (section === profile && key !== undefined) values.set(key.toLowerCase(), value);
  }
  const accessKey = values.get("aws_access_key_id");
  const secretKey = values.get("aws_secret_access_key");
  if (accessKey && secretKey) return { accessKey, secretKey, sessionToken: values.get("aws_session_token") };
  throw new Error(`${path} has no aws_access_key_id and aws_secret_access_key under [${profile}]`);
}

async function assumeRole({ tokenPath, roleArn, sessionName, endpoint }: WebIdentity, send: Send) {
  const form = new URLSearchParams({
    Action: "AssumeRoleWithWebIdentity",
    Version: "2011-06-15",
    RoleArn: roleArn,
    RoleSessionName: sessionName,
    WebIdentityToken: (await readText(tokenPath)).trim(),
  });
  try {
    const reply = await send({
      method: "POST",
      url: endpoint,
      headers: { "content-type": "application/x-www-form-urlencoded" },
      body: Buffer.from(form.toString()),
      maxBytes: MAX_REPLY_BYTES,
    });
    if (reply.status !== 200) throw errorOf(reply);
    const root = rootOf(reply);
    const [accessKey, secretKey, sessionToken, expiration] = [
      "AccessKeyId",
      "SecretAccessKey",
      "SessionToken",
      "Expiration",
    ].map((name) => textAt(root, "AssumeRoleWithWebIdentityResult", "Credentials", name)?.trim());
    const lifeMs = Date.parse(expiration ?? "") - Date.now();
    if (!accessKey || !secretKey || Number.isNaN(lifeMs)) {
      throw new RequestError("the reply is incomplete", true);
    }
    return { credentials: { accessKey, secretKey, sessionToken }, renewAtMs: Date.now() + lifeMs / 2 };
  } catch (error) {
    const isTransient = error instanceof RequestError && error.isTransient;
    throw new RequestError(
      `${endpoint} gives no credentials for ${roleArn}: ${messageOf(error)}`,
      isTransient,
    );
  }
}
