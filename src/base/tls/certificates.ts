// SPDX-License-Identifier: Apache-2.0
/** A server's side of TLS: its certificate, reloaded while it runs, and its rules for clients. */
import { getLogger } from "@logtape/logtape";
import type { TlsOptions, TLSSocket } from "node:tls";
import { CertificateFiles, type CertificatePaths, expiryMs } from "./certificate_files.ts";
import type { Clock, Timer } from "../loop/clock.ts";
import { distrust } from "../runtime/tls.ts";
import { selfSigned } from "./self_signed.ts";
import { policyBreach, policyOptions, type TlsPolicy } from "./tls_policy.ts";

const logger = getLogger(["rmq", "tls"]);

/** A new connection gets files that were read at most this long ago. */
export const RELOAD_INTERVAL_MS = 1000;

/** Without `certPath` the server presents a self-signed certificate. */
export interface ServerTls extends CertificatePaths, TlsPolicy {
  /** Serve plain connections only, both kinds (the default), or TLS only. */
  readonly mode?: "disabled" | "permissive" | "enforcing" | undefined;
  /** Whether clients are asked for a certificate; by default not. */
  readonly clientAuth?: "none" | "optional" | "require" | undefined;
  /** False accepts any client certificate. */
  readonly verifiesClients?: boolean | undefined;
  /** A missing `certPath` is an error. */
  readonly needsCertificate?: boolean | undefined;
  /** If the files are unusable, log that and refuse TLS clients instead of failing. */
  readonly startsWithoutTls?: boolean | undefined;
}

/** Made when first needed, and shared by all ports. */
let madeUp: { key: string; cert: string } | undefined;

export class ServerCertificates {
  readonly #tls: ServerTls;
  readonly #files: CertificateFiles;
  readonly #clock: Clock;
  readonly #onChange: () => void;
  readonly #timer: Timer | undefined;
  #readMs: number;

  /**
   * Calls `onChange` after the files were reloaded.
   * @param pollMs may be long for a server that calls `refresh` before each handshake
   * @throws Error that names the unusable file
   */
  constructor(tls: ServerTls, clock: Clock, onChange: () => void, pollMs = RELOAD_INTERVAL_MS) {
    const { certPath, trustCertPath, clientAuth = "none", verifiesClients = true } = tls;
    if (tls.needsCertificate && certPath === undefined) {
      throw new Error("tls.test.mode.enable=false needs tls.server.certPath and tls.server.keyPath");
    }
    // The public authorities would admit anyone.
    if (clientAuth !== "none" && verifiesClients && trustCertPath === undefined) {
      throw new Error("tls.server.authClient=true needs tls.server.trustCertPath");
    }
    this.#tls = tls;
    this.#clock = clock;
    this.#onChange = onChange;
    this.#files = new CertificateFiles(tls);
    this.#readMs = clock.monotonicMs();
    if (!certPath && !trustCertPath) return;
    if (this.expiryMs < clock.nowMs()) logger.warn("{path} has expired; replace it", { path: certPath });
    this.#timer = clock.every(pollMs, () => this.#reload());
  }

  /** Reads the files again, unless that was done lately. */
  refresh(): void {
    if (this.#clock.monotonicMs() - this.#readMs >= RELOAD_INTERVAL_MS) this.#reload();
  }

  #reload(): void {
    this.#readMs = this.#clock.monotonicMs();
    if (!this.#files.refresh()) return;
    this.#onChange();
    const { certPath, trustCertPath } = this.#tls;
    logger.info("reloaded {paths}", { paths: [certPath, trustCertPath].filter(Boolean).join(" and ") });
  }

  /** When the server's chain expires; Infinity if it is self-signed. */
  get expiryMs(): number {
    return expiryMs(this.#files.current.own);
  }

  /** Options for `tls.createServer`. They reject no client: ask `refusal` after the handshake. */
  options(): TlsOptions {
    const { pem } = this.#files.current;
    if (pem.cert === undefined) madeUp ??= selfSigned();
    return {
      ...pem.cert === undefined ? madeUp : {},
      ...pem,
      ...policyOptions(this.#tls),
      requestCert: (this.#tls.clientAuth ?? "none") !== "none",
      rejectUnauthorized: false,
    };
  }

  /** Why a client that has finished its handshake must not be served, if so. */
  refusal(socket: TLSSocket): string | undefined {
    return policyBreach(this.#tls, socket) ?? this.#certificateProblem(socket);
  }

  #certificateProblem(socket: TLSSocket): string | undefined {
    const { clientAuth = "none", verifiesClients = true } = this.#tls;
    if (clientAuth === "none") return undefined;
    if (socket.getPeerCertificate()?.raw === undefined) {
      return clientAuth === "require" ? "a client certificate is required" : undefined;
    }
    const reason = verifiesClients ? distrust(socket, this.#files.current.trusted) : undefined;
    return reason && `its certificate is not trusted (${reason})`;
  }

  close(): void {
    this.#timer?.cancel();
  }
}
