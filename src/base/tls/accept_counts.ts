// SPDX-License-Identifier: Apache-2.0
/** What happens to connections before their first request, summed over a server's ports, for metrics. */
import { getLogger } from "@logtape/logtape";
import { printable } from "../text/printable.ts";

const logger = getLogger(["rmq", "tls"]);

/** Any peer can cause a refusal at will, so each reason is logged at most this often. */
const LOG_INTERVAL_MS = 10_000;

export type Refusal = keyof AcceptCounts["refused"];

export class AcceptCounts {
  readonly accepted = { plain: 0, tls: 0 };
  readonly pending = { silent: 0, handshake: 0 };
  readonly refused = {
    silent: 0,
    stalled: 0,
    overload: 0,
    tls_required: 0,
    tls_disabled: 0,
    handshake: 0,
    certificate: 0,
    proxy_header: 0,
    replication: 0,
  };
  /** The certificates of the open ports. */
  readonly certificates = new Set<{ readonly expiryMs: number }>();
  readonly #loggedAtMs = new Map<Refusal, number>();

  /** Infinity if no port has a certificate file. */
  get certificateExpiryMs(): number {
    return Math.min(...Array.from(this.certificates, ({ expiryMs }) => expiryMs));
  }

  refuse(refusal: Refusal, host: string, reason: string, monotonicMs: number): void {
    const count = ++this.refused[refusal];
    if (monotonicMs - (this.#loggedAtMs.get(refusal) ?? -Infinity) < LOG_INTERVAL_MS) return;
    this.#loggedAtMs.set(refusal, monotonicMs);
    // Java clients keep silent connections to name servers that they don't use.
    logger[refusal === "silent" ? "info" : "warn"](
      "closed a connection from {host}: {reason} ({count} of this kind so far)",
      { host, reason: printable(reason), count },
    );
  }
}
