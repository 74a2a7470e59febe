// SPDX-License-Identifier: Apache-2.0
/**
 * Sends HTTP requests with `fetch`, which knows the public authorities and the machine's proxy. `fetch` takes
 * only roots from NODE_EXTRA_CA_CERTS, so a server that it distrusts is checked against that file directly.
 */
import { type Agent, type IncomingMessage, request } from "node:http";
import process from "node:process";
import { withoutBrackets } from "../net/hosts.ts";
import { messageOf } from "../message_of.ts";
import { agentFor } from "../tls/http_agent.ts";

const LIMITS = { maxSockets: 64, connectTimeoutMs: 10_000 };

export interface Outgoing {
  readonly method: string;
  readonly url: string;
  readonly headers: Headers | Record<string, string>;
  readonly body?: Uint8Array | undefined;
}

export interface Incoming {
  readonly status: number;
  readonly headers: Headers;
  readonly body: AsyncIterable<Uint8Array> | null;
}

export class Fetcher {
  /** One agent for each origin. */
  readonly #agents = new Map<string, Agent>();

  /** Follows no redirect, which would send the request to a host that the operator did not name. */
  async send(outgoing: Outgoing, signal: AbortSignal): Promise<Incoming> {
    const { method, headers, body } = outgoing;
    const url = new URL(outgoing.url);
    if (!this.#agents.has(url.origin)) {
      try {
        return await fetch(url, { method, headers, body, signal, redirect: "manual" } as RequestInit);
      } catch (error) {
        const trustCertPath = process.env.NODE_EXTRA_CA_CERTS;
        if (!trustCertPath || !isAboutCertificate(error)) throw error;
        const agent = this.#agents.get(url.origin) ??
          agentFor(url, { trustCertPath, verifiesHostname: true }, LIMITS);
        this.#agents.set(url.origin, agent);
      }
    }
    return await sendThrough(this.#agents.get(url.origin)!, url, outgoing, signal).catch((error) => {
      // The server may have a public certificate by the next request.
      if (isAboutCertificate(error)) this.#agents.delete(url.origin);
      throw error;
    });
  }

  close(): void {
    for (const agent of this.#agents.values()) agent.destroy();
  }
}

/** `fetch` wraps the error that says what happened. */
export function reasonOf(error: unknown): string {
  const { cause } = error as { cause?: unknown };
  return messageOf(cause instanceof Error ? cause : error) || "the connection failed";
}

export function isAboutCertificate(error: unknown): boolean {
  return /certificate/i.test(reasonOf(error));
}

async function sendThrough(
  agent: Agent,
  url: URL,
  outgoing: Outgoing,
  signal: AbortSignal,
): Promise<Incoming> {
  signal.throwIfAborted();
  const { method, body } = outgoing;
  const headers: Record<string, string> = {
    ...Object.fromEntries(new Headers(outgoing.headers)),
    host: url.host,
  };
  if (body !== undefined) headers["content-length"] = String(body.length);
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    const path = url.pathname + url.search;
    const call = request({ agent, host: withoutBrackets(url.hostname), method, path, headers }, resolve);
    signal.addEventListener("abort", () => {
      reject(signal.reason);
      call.destroy();
    }, { once: true });
    call.on("error", reject).end(body);
  });
  const received = Object.entries(response.headers).map((
    [name, value],
  ): [string, string] => [name, String(value)]);
  return { status: response.statusCode!, headers: new Headers(received), body: response };
}
