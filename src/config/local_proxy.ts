// SPDX-License-Identifier: Apache-2.0
/**
 * The configuration of `rmq broker --enable-proxy`. As in Apache's local mode, `rmq-proxy.json` applies to the gRPC
 * port and the proxy's remoting port alone. The file can add checks to them, but never removes one that the
 * broker's configuration sets.
 */
import { loadBrokerConfiguration } from "./broker_config.ts";
import type { BrokerSettings } from "./broker_settings.ts";
import { ConfigError } from "./config_error.ts";
import { grpcArea } from "./keys/grpc.ts";
import type { Loaded, LoadOptions } from "./load.ts";
import { asBrokerKeys, proxyContradiction, proxyFileSource } from "./proxy_config.ts";
import { type ProxySettings, type RemotingPortSettings, takeRemotingPort } from "./proxy_settings.ts";
import type { Source } from "./sources.ts";

const SWITCHES = ["authenticationEnabled", "authorizationEnabled", "aclEnable"] as const;
const WHITE_LISTS = ["authenticationWhitelist", "authorizationWhitelist"];
/** The gRPC port has the broker's users. */
const USER_KEYS = ["initAuthenticationUser", "innerClientAuthenticationCredentials"];
/** Apache's shipped file names the cluster, which a broker knows itself. */
const UNUSED_WITHOUT_WARNING = ["brokerClusterName"];
const CLIENT_CERTIFICATE_KEYS = [
  "tls.server.need.client.auth",
  "tls.server.authClient",
  "tls.server.trustCertPath",
];
const JAVA_CLASS_KEY = /^auth\w+(Provider|Strategy)$/;

/** Where the gRPC port differs from the broker's other ports. */
export interface GrpcSecurity {
  /** Undefined if the broker's own checks apply. */
  readonly checks: BrokerSettings | undefined;
  readonly tls: BrokerSettings["tls"] | undefined;
}

export interface LoadedWithProxy extends Loaded<BrokerSettings> {
  readonly grpcSecurity?: GrpcSecurity;
  /** The settings of the proxy for remoting clients, if `remotingListenPort` asks for one. */
  readonly remotingProxy?: ProxySettings | undefined;
  /** Warnings in addition to those of `configuration`. */
  readonly proxyWarnings?: readonly string[];
}

/** @param proxyFile the file given with `-pc` @throws ConfigError */
export function loadBrokerWithProxy(
  options: Omit<LoadOptions, "presets">,
  proxyFile: string | undefined,
): LoadedWithProxy {
  const read = proxyFileSource(proxyFile, options);
  const warnings: string[] = [];
  const files = read === undefined ? [] : [read];
  const { remotingPort, others } = takeRemotingPort([...files, ...options.overriding ?? []], warnings);
  const rest = { ...options, overriding: others.slice(files.length) };
  const loaded: LoadedWithProxy = read === undefined
    ? loadBrokerConfiguration(rest)
    : loadWithFile(rest, others[0]);
  const remotingProxy = remotingPort && remotingProxyOf(loaded, remotingPort, warnings);
  return { ...loaded, remotingProxy, proxyWarnings: [...loaded.proxyWarnings ?? [], ...warnings] };
}

/** The port has the checks of the gRPC port. It stays closed if a proxy can't apply them. */
function remotingProxyOf(
  { configuration, grpcSecurity }: LoadedWithProxy,
  remotingPort: RemotingPortSettings,
  warnings: string[],
): ProxySettings | undefined {
  const checks = grpcSecurity?.checks ?? configuration.settings;
  const isOpen = SWITCHES.every((key) => !checks[key]);
  const settings = {
    ...checks,
    tls: grpcSecurity?.tls ?? configuration.settings.tls,
    // A proxy without checks must not lend the broker's user.
    innerCredentials: isOpen ? undefined : checks.innerCredentials,
    get accessDryRun() {
      return configuration.settings.accessDryRun;
    },
    metrics: undefined,
    grpcPort: undefined,
    remotingPort,
  };
  const problem = proxyContradiction(settings);
  if (problem === undefined) return settings;
  warnings.push(`remotingListenPort stays closed: ${problem}`);
  return undefined;
}

function loadWithFile(options: Omit<LoadOptions, "presets">, file: Source): LoadedWithProxy {
  const warnings: string[] = [];
  const { name, entries } = asBrokerKeys(file, warnings);
  const shared = entries.filter(({ key }) => Object.hasOwn(grpcArea.keys, key) || USER_KEYS.includes(key));
  const presets = { name, entries: shared };
  const loaded = loadBrokerConfiguration({ ...options, presets });
  const broker = loaded.configuration.settings;

  const isBrokerOpen = SWITCHES.every((key) => !broker[key]);
  const isSwitch = (key: string) => SWITCHES.some((one) => one === key);
  const kept = tlsChecksOf(broker);
  const isTls = (key: string) => key.startsWith("tls.") && !kept.includes(key);
  const ofPort = entries.filter(({ key }) =>
    isSwitch(key) || isTls(key) || JAVA_CLASS_KEY.test(key) || (isBrokerOpen && WHITE_LISTS.includes(key))
  );
  const unused = entries.filter((entry) => !shared.includes(entry) && !ofPort.includes(entry))
    .filter(({ key }) => !UNUSED_WITHOUT_WARNING.includes(key)).map(({ writtenKey }) => writtenKey);
  if (unused.length > 0) warnings.push(`${name}: the broker's configuration decides ${unused.join(", ")}.`);

  const stricter = ofPort.filter(({ key, value }) =>
    !(isSwitch(key) && /^false$/i.test(value)) && !(key === "tls.test.mode.enable" && /^true$/i.test(value))
  );
  const overriding = [...options.overriding ?? [], { name, entries: stricter }];
  const port = loadBrokerConfiguration({ ...options, presets, overriding }).configuration;
  const added = SWITCHES.filter((key) => port.settings[key] && !broker[key]);
  if (added.length > 0) {
    requireOneGeneration(name, port.settings);
    warnings.push(
      `${name}: only the gRPC port has ${added.join(" and ")}; to protect the other ports, ` +
        "set the same in the broker's configuration.",
    );
  }
  return {
    ...loaded,
    grpcSecurity: {
      checks: added.length > 0 ? port.settings : undefined,
      tls: stricter.some(({ key }) => isTls(key)) ? port.settings.tls : undefined,
    },
    proxyWarnings: [
      ...warnings,
      ...port.warnings.filter((one) => !loaded.configuration.warnings.includes(one)),
    ],
  };
}

/** The keys with which the broker refuses connections. */
function tlsChecksOf({ tls: { server } }: BrokerSettings): string[] {
  return [
    ...server.mode === "enforcing" ? ["tls.server.mode"] : [],
    ...server.clientAuth === "require" && server.verifiesClients ? CLIENT_CERTIFICATE_KEYS : [],
  ];
}

function requireOneGeneration(place: string, settings: BrokerSettings): void {
  if (!settings.aclEnable || !(settings.authenticationEnabled || settings.authorizationEnabled)) return;
  const message = "with the broker's configuration, this file asks for both ACL 1.0 and ACL 2.0: remove one.";
  throw new ConfigError([{ place, key: undefined, message }]);
}
