// SPDX-License-Identifier: Apache-2.0
/**
 * Polls an HTTP endpoint for the name server addresses, for clusters in which they change. The response is
 * one line of `host:port` items separated by `;`. [RMQ DefaultTopAddressing]
 */
import { getLogger } from "@logtape/logtape";
import { splitAddresses } from "../../base/net/addresses.ts";
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { parseAddress } from "../../remoting/host_address.ts";

const logger = getLogger(["rmq", "broker"]);

const PERIOD_MS = 10_000;
const TIMEOUT_MS = 3000;
const MAX_ANSWER_LENGTH = 64 * 1024;

export interface NameServerLookupOptions {
  url: string;
  clock: Clock;
  /** Called when the list changes. */
  onFound: (addresses: readonly string[]) => void;
}

export class NameServerLookup {
  #options: NameServerLookupOptions;
  #timer: Timer | undefined;
  #known = "";
  #hasFailed = false;

  constructor(options: NameServerLookupOptions) {
    this.#options = options;
  }

  /** Starts polling. Resolves after the first response or failure. */
  async start(): Promise<void> {
    this.#timer = this.#options.clock.every(PERIOD_MS, () => void this.#ask());
    await this.#ask();
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  async #ask(): Promise<void> {
    const { url, onFound } = this.#options;
    try {
      const addresses = await nameServersAt(url);
      this.#hasFailed = false;
      if (this.#timer === undefined || addresses.join(";") === this.#known) return;
      this.#known = addresses.join(";");
      logger.info("name servers from {url}: {addresses}", { url, addresses: this.#known });
      onFound(addresses);
    } catch (error) {
      if (!this.#hasFailed) logger.warn("name server lookup at {url} failed: {error}", { url, error });
      this.#hasFailed = true;
    }
  }
}

/** Fetches the list once. Rejects if the response is not a list of addresses. */
export async function nameServersAt(url: string): Promise<string[]> {
  // Loaded on demand: few brokers need an HTTP client.
  const { directGet } = await import("../../base/net/direct_get.ts");
  const text = await directGet(new URL(url), MAX_ANSWER_LENGTH, AbortSignal.timeout(TIMEOUT_MS));
  const addresses = splitAddresses(text.trim().split(/[\r\n]/)[0]);
  if (addresses.length === 0) throw new Error("the response is empty");
  for (const address of addresses) parseAddress(address);
  return addresses;
}
