// SPDX-License-Identifier: Apache-2.0
/**
 * What a proxy has beyond a broker's settings: its port for remoting clients. Configurations from before that port
 * may hold its keys with any value, so an invalid one leaves the port closed and does not stop the start.
 */
import { isIP } from "node:net";
import { isHost } from "../base/net/addresses.ts";
import { withoutBrackets } from "../base/net/hosts.ts";
import type { BrokerSettings } from "./broker_settings.ts";
import type { Source } from "./sources.ts";

export interface ProxySettings extends BrokerSettings {
  /** Undefined if the proxy has no port for remoting clients. */
  readonly remotingPort: RemotingPortSettings | undefined;
}

export interface RemotingPortSettings {
  readonly listenPort: number;
  /** What routes name. By default the address and port at which the client has reached the proxy. */
  readonly advertised: { readonly host?: string; readonly port?: number };
  /** Whether connections to brokers start with a PROXY header that names the client. */
  readonly sendsProxyHeader: boolean;
}

const KEYS = ["remotingListenPort", "remotingAccessAddr", "remotingSendProxyProtocol"];

/** @returns the settings, and the sources without the keys that have had an effect */
export function takeRemotingPort(
  sources: readonly Source[],
  warnings: string[],
): { remotingPort: RemotingPortSettings | undefined; others: readonly Source[] } {
  const entries = sources.flatMap((source) => source.entries);
  const [port, address, sendsHeader] = KEYS.map((key) =>
    entries.findLast((one) => one.key === key)?.value.trim()
  );
  if (!port) return { remotingPort: undefined, others: sources };
  const others = sources.map((source) => ({
    ...source,
    entries: source.entries.filter(({ key }) => !KEYS.includes(key)),
  }));
  const closed = (problem: string) => {
    warnings.push(`remoting clients are not served: ${problem}.`);
    return { remotingPort: undefined, others };
  };
  if (!isPort(port)) return closed(`remotingListenPort is ${port}, which is not a port`);
  const advertised = address ? advertisedOf(address) : {};
  if (advertised === undefined) {
    return closed(`remotingAccessAddr must be a host or host:port, not ${address}`);
  }
  if (!/^(true|false|)$/i.test(sendsHeader ?? "")) {
    return closed("remotingSendProxyProtocol must be true or false");
  }
  const sendsProxyHeader = sendsHeader?.toLowerCase() === "true";
  return { remotingPort: { listenPort: Number(port), advertised, sendsProxyHeader }, others };
}

function isPort(text: string): boolean {
  return /^\d{1,5}$/.test(text) && Number(text) <= 0xffff;
}

function advertisedOf(address: string): RemotingPortSettings["advertised"] | undefined {
  const [, given, port] = isIP(address) === 0 && /^(.+):(\d+)$/.exec(address) || [address, address];
  const host = withoutBrackets(given);
  if (!isHost(host)) return undefined;
  if (port === undefined) return { host };
  return isPort(port) && Number(port) > 0 ? { host, port: Number(port) } : undefined;
}
