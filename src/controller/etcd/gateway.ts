// SPDX-License-Identifier: Apache-2.0
/** Calls to one member of etcd, over its JSON gateway. */
import { Buffer } from "node:buffer";
import { type Agent, type IncomingMessage, request } from "node:http";
import { withoutBrackets } from "../../base/net/hosts.ts";
import { printable } from "../../base/text/printable.ts";
import type { ClientTls } from "../../base/tls/connect.ts";
import { agentFor } from "../../base/tls/http_agent.ts";

const CONNECT_TIMEOUT_MS = 2500;
const MAX_RESPONSE_BYTES = 16 << 20;
const MAX_SOCKETS = 16;
const NO_SPACE_REMEDY = "; compact and defragment etcd, then run etcdctl alarm disarm";

/** The gRPC status codes that need handling. */
export const Status = { FAILED_PRECONDITION: 9, UNAUTHENTICATED: 16 } as const;

/** The fields of etcd's responses that we read. False, 0 and empty values are absent. */
export interface EtcdBody {
  readonly header?: { readonly cluster_id?: string; readonly member_id?: string };
  /** The id of the member that leads. */
  readonly leader?: string;
  readonly token?: string;
  readonly succeeded?: boolean;
  readonly responses?: readonly { response_range?: { kvs?: Record<string, string>[] } }[];
  /** The id of a lease. */
  readonly ID?: string;
  readonly TTL?: string;
}

export class EtcdError extends Error {
  override name = "EtcdError";

  constructor(readonly status: number | undefined, message: string) {
    super(message);
  }
}

export class Gateway {
  readonly #url: URL;
  readonly #agent: Agent;

  /** @throws Error if a file of `tls` is unusable */
  constructor(readonly origin: string, tls: ClientTls) {
    this.#url = new URL(origin);
    this.#agent = agentFor(this.#url, tls, { maxSockets: MAX_SOCKETS, connectTimeoutMs: CONNECT_TIMEOUT_MS });
  }

  async post(path: string, body: unknown, token: string | undefined, signal: AbortSignal): Promise<EtcdBody> {
    signal.throwIfAborted();
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      const call = request({
        agent: this.#agent,
        host: withoutBrackets(this.#url.hostname),
        method: "POST",
        path: `/v3/${path}`,
        headers: {
          host: this.#url.host,
          "content-type": "application/json",
          ...token && { authorization: token },
        },
      }, resolve);
      signal.addEventListener("abort", () => {
        reject(signal.reason);
        call.destroy();
      }, { once: true });
      call.on("error", reject).end(JSON.stringify(body));
    });
    return parse(response.statusCode, await textOf(response));
  }

  close(): void {
    this.#agent.destroy();
  }
}

async function textOf(response: IncomingMessage): Promise<string> {
  const chunks: Buffer[] = [];
  let size = 0;
  for await (const chunk of response) {
    size += chunk.length;
    if (size > MAX_RESPONSE_BYTES) {
      throw new Error(`the response exceeds ${MAX_RESPONSE_BYTES} bytes`);
    }
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString();
}

function parse(httpStatus: number | undefined, text: string): EtcdBody {
  let json;
  try {
    json = JSON.parse(text);
  } catch {
    // The gateway refuses a client certificate with a common name in plain text.
  }
  // Streaming calls wrap their message in `result` or `error`.
  const answer = json?.result ?? json;
  if (httpStatus === 200 && answer?.header !== undefined) return answer;
  const error = typeof json?.error === "object" ? json.error : json;
  const message = error?.message ?? `HTTP ${httpStatus}, not a response of etcd 3.4 or later: ${text.trim()}`;
  const reason = printable(String(message).slice(0, 240));
  const remedy = reason.includes("database space exceeded") ? NO_SPACE_REMEDY : "";
  throw new EtcdError(error?.grpc_code ?? error?.code, reason + remedy);
}
