// SPDX-License-Identifier: Apache-2.0
/** The configuration of `rmq proxy`: Apache's `rmq-proxy.json`, read as the broker keys that apply to gRPC. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { brokerRole } from "./broker_config.ts";
import type { BrokerSettings } from "./broker_settings.ts";
import { ConfigError } from "./config_error.ts";
import { readJsonSource } from "./json_source.ts";
import { keysOf } from "./key.ts";
import { grpcArea } from "./keys/grpc.ts";
import { otlpKeys } from "./keys/otlp.ts";
import { accessArea, accessRisks } from "./keys/security.ts";
import { tlsArea } from "./keys/tls.ts";
import { load, type LoadOptions, textBeforeFile } from "./load.ts";
import { thisMachine } from "./machine.ts";
import { type ProxySettings, takeRemotingPort } from "./proxy_settings.ts";
import { resemblesSecurityKey } from "./security_typos.ts";
import { placeOf, type Source } from "./sources.ts";
import { tlsRisks } from "./tls_checks.ts";

/** The proxy's names for broker keys. */
const RENAMED: Readonly<Record<string, string>> = {
  rocketMQClusterName: "brokerClusterName",
  proxyName: "brokerName",
  enableACL: "aclEnable",
  tlsTestModeEnable: "tls.test.mode.enable",
  tlsCertPath: "tls.server.certPath",
  tlsKeyPath: "tls.server.keyPath",
  tlsKeyPassword: "tls.server.keyPassword",
  // The names in Apache's first 5.x releases.
  grpcTlsTestModeEnable: "tls.test.mode.enable",
  grpcTlsCertPath: "tls.server.certPath",
  grpcTlsKeyPath: "tls.server.keyPath",
};
const SHARED = new Set([
  ...Object.keys(keysOf([grpcArea, accessArea, tlsArea])),
  "namesrvAddr",
  "bindAddress",
  "maxMessageSize",
  "maxMemoryBytes",
  "maxLiteTopicSize",
  "autoCreateTopicEnable",
  "traceTopicEnable",
  "msgTraceTopicName",
  "rocketmqHome",
  ...Object.keys(otlpKeys),
  "metricsExporterType",
  "metricsPromExporterHost",
  "metricsPromExporterPort",
  "metricsLabel",
  "metricLoggingExporterIntervalInMills",
  "metricsOtelCardinalityLimit",
]);
/** Keys without a counterpart in a broker. */
const OWN = new Set(["proxyMode", "proxyClusterName"]);
/** Apache's keys that look like security settings but need no effect here. */
const HARMLESS = new Set(["tlsCertWatchIntervalMs", "enableAclRpcHookForClusterMode"]);
/** These classes fetch users from a broker, which `rmq proxy` always does. */
const PROXY_PROVIDER =
  /^org\.apache\.rocketmq\.proxy\.auth\.Proxy(Authentication|Authorization)MetadataProvider$/;

/** @throws ConfigError */
export function loadProxyConfiguration(
  { file, overriding = [], ...options }: LoadOptions,
): { settings: ProxySettings; warnings: string[] } {
  const warnings: string[] = [];
  const read = proxyFileSource(file, { ...options, overriding });
  const given = read === undefined ? overriding : [read, ...overriding];
  requireClusterMode(given);
  const { remotingPort, others } = takeRemotingPort(given, warnings);
  const sources = others.map((source) => asBrokerKeys(source, warnings));
  const role: typeof brokerRole = {
    ...brokerRole,
    title: "proxies",
    risks: (values) => [...tlsRisks(values), ...accessRisks(values)],
  };
  const { settings, warnings: more } = load(role, { ...options, overriding: sources }, "").configuration;
  const problem = proxyContradiction(settings);
  if (problem !== undefined) throw configError(read?.name, problem);
  if (settings.authenticationEnabled && !settings.authorizationEnabled) {
    warnings.push("authorizationEnabled is off, so every user may send to and consume from all topics.");
  }
  return {
    settings: { ...settings, metrics: proxyMetrics(settings, given), remotingPort },
    warnings: [...warnings, ...more],
  };
}

/** The given file, or else the one that Apache's proxy finds in its home, if there is one. @throws ConfigError */
export function proxyFileSource(file: string | undefined, options: LoadOptions): Source | undefined {
  if (file !== undefined) return readJsonSource(file);
  const { environment } = options.machine ?? thisMachine();
  const home = environment.RMQ_PROXY_HOME || textBeforeFile(brokerRole.keys, "rocketmqHome", options);
  const path = join(home, "conf", "rmq-proxy.json");
  return home !== "" && existsSync(path) ? readJsonSource(path) : undefined;
}

/** A proxy has no `brokerIP1` to listen on, and its cluster label has a key of its own. */
function proxyMetrics(
  { metrics, bindAddress }: BrokerSettings,
  given: readonly Source[],
): BrokerSettings["metrics"] {
  const valueOf = (wanted: string) =>
    given.flatMap(({ entries }) => entries).findLast(({ key }) => key === wanted)?.value.trim();
  const cluster = valueOf("proxyClusterName");
  return metrics && {
    ...metrics,
    host: valueOf("metricsPromExporterHost") ? metrics.host : bindAddress,
    labels: { ...cluster ? { cluster } : {}, ...metrics.labels },
  };
}

function requireClusterMode(sources: readonly Source[]): void {
  const modeIn = ({ entries }: Source) => entries.findLast(({ key }) => key === "proxyMode");
  const deciding = sources.findLast((source) => modeIn(source) !== undefined);
  const mode = deciding && modeIn(deciding);
  if (mode === undefined || mode.value.toUpperCase() === "CLUSTER") return;
  throw configError(
    placeOf(deciding!.name, mode.line),
    "proxyMode must be CLUSTER; for LOCAL, add -pm local or run `rmq broker --enable-proxy`.",
  );
}

/** Adds a warning about the keys that it leaves out. @throws ConfigError if one resembles a security key */
export function asBrokerKeys({ name, entries }: Source, warnings: string[]): Source {
  const given = entries.filter(({ key, value }) => !OWN.has(key) && !PROXY_PROVIDER.test(value));
  const applies = (key: string) => SHARED.has(key) || Object.hasOwn(RENAMED, key);
  const others = given.filter(({ key }) => !applies(key));
  const spelling = [...SHARED, ...Object.keys(RENAMED)];
  const near = others.find(({ key }) => !HARMLESS.has(key) && resemblesSecurityKey(key, spelling));
  if (near !== undefined) {
    throw configError(
      placeOf(name, near.line),
      `${near.key} is not a key of the proxy; see docs/deploy/proxy.md.`,
    );
  }
  if (others.length > 0) {
    warnings.push(
      `${name}: these keys have no effect in a proxy: ${others.map(({ key }) => key).join(", ")}.`,
    );
  }
  const known = given.filter(({ key }) => applies(key));
  return {
    name,
    entries: known.map((entry) => ({
      ...entry,
      key: RENAMED[entry.key] ?? entry.key,
      writtenKey: entry.key,
    })),
  };
}

/** Why a proxy can't run with these settings. */
export function proxyContradiction(settings: BrokerSettings): string | undefined {
  const checksUsers = settings.authenticationEnabled || settings.authorizationEnabled;
  if (settings.nameServerAddresses.length === 0) {
    return "no name server is named: set -n, namesrvAddr or NAMESRV_ADDR.";
  }
  if ((settings.grpcPort ?? 0) < 0) return "grpcServerPort must be a port.";
  if (checksUsers && settings.aclEnable) {
    return "enableACL (ACL 1.0) can't be combined with ACL 2.0: remove one of them.";
  }
  if (checksUsers && settings.innerCredentials === undefined) {
    return "to fetch the cluster's users, set innerClientAuthenticationCredentials to a super user.";
  }
  if (!checksUsers && !settings.aclEnable && settings.innerCredentials !== undefined) {
    return "any client could act with innerClientAuthenticationCredentials: set authenticationEnabled and authorizationEnabled.";
  }
  return undefined;
}

function configError(place: string | undefined, message: string): ConfigError {
  return new ConfigError([{ place, key: undefined, message }]);
}
