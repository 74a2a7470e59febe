// SPDX-License-Identifier: Apache-2.0
/** Decides where the console may listen and under which names browsers may reach it. */
import { isIPv4, isIPv6 } from "node:net";
import { withoutBrackets } from "../../base/net/hosts.ts";

export interface SiteOptions {
  readonly bindAddress: string;
  /** The address that people type, if it is not the one listened on. */
  readonly publicUrl?: string | undefined;
  readonly tls?: { readonly certPath: string; readonly keyPath: string } | undefined;
}

export const NO_USERS =
  "without users, anyone who reaches the console could read and change everything, so it " +
  "serves loopback only. Use an SSH tunnel, or enable access control and give the console an account (docs/operate/console.md)";

function isLoopback(host: string): boolean {
  return host === "localhost" || withoutBrackets(host) === "::1" || isIPv4(host) && host.startsWith("127.");
}

export class Site {
  /** Only this machine can reach the console. */
  readonly isLocal: boolean;
  readonly #public: URL | undefined;
  readonly #scheme: string;
  readonly #host: string;

  /** @throws Error if the console would be open to others without login or encryption */
  constructor({ bindAddress, publicUrl, tls }: SiteOptions, hasAccount: boolean) {
    this.#public = publicUrl ? parsePublicUrl(publicUrl) : undefined;
    this.#scheme = tls ? "https" : "http";
    this.#host = isIPv6(bindAddress) ? `[${bindAddress}]` : bindAddress;
    this.isLocal = isLoopback(bindAddress) && this.#public === undefined;
    if (this.isLocal) return;
    const refusal = `the console can't serve ${publicUrl || bindAddress}`;
    if (!hasAccount) throw new Error(`${refusal}: ${NO_USERS}`);
    if (this.#public !== undefined) return;
    throw new Error(
      `${refusal}: set consoleUrl (--url) to the https:// address that people open, ` +
        "and either give it a certificate or put a TLS proxy in front",
    );
  }

  url(port: number): string {
    return this.#public?.origin ?? `${this.#scheme}://${this.#host}:${port}`;
  }

  /**
   * The origin of our pages for this `Host` header; undefined for a foreign name, which stops DNS rebinding.
   * Loopback names may have any port, because a tunnel changes it.
   */
  originFor(host: string): string | undefined {
    if (host === this.#public?.host) return this.#public.origin;
    return isLoopback(host.replace(/:\d+$/, "")) ? `${this.#scheme}://${host}` : undefined;
  }
}

function parsePublicUrl(text: string): URL {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url?.protocol === "https:" && url.href === `${url.origin}/`) return url;
  throw new Error("consoleUrl (--url) must be https://HOST or https://HOST:PORT, without a path");
}
