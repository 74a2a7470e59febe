// SPDX-License-Identifier: Apache-2.0
/** Tells from a server's configuration which of its ports are open to whom. */
import { isLoopback } from "../../../base/net/hosts.ts";
import { printable } from "../../../base/text/printable.ts";
import { type SecurityFinding, securityFinding } from "./security_findings.ts";

export interface ServerConfig {
  /** The server's name in findings. */
  readonly server: string;
  readonly isBroker: boolean;
  /** The entries that the server reports. Apache's servers report no `tls.*` keys. */
  readonly entries: ReadonlyMap<string, string>;
}

export const textOf = ({ entries }: ServerConfig, key: string) => printable(entries.get(key)?.trim() ?? "");
export const isOn = (config: ServerConfig, key: string) => textOf(config, key).toLowerCase() === "true";
export const usersKey = ({ isBroker }: ServerConfig) =>
  isBroker ? "authenticationEnabled" : "namesrvAuthenticationEnabled";

export function* exposure(config: ServerConfig): Generator<SecurityFinding> {
  const { server, isBroker } = config;
  const host = textOf(config, "bindAddress") || "0.0.0.0";
  if (isLoopback(host)) return yield securityFinding("portLocal", { server, host });
  const ports = clientPorts(config);
  const values = { server, host, ports: ports.join(", "), count: ports.length };
  const hasUsers = isOn(config, usersKey(config)) || (isBroker && isOn(config, "aclEnable"));
  const needsUser = hasUsers && !isOn(config, "accessDryRun");
  const isEnforcing = textOf(config, "tls.server.mode") === "enforcing";
  const needsCertificate = isEnforcing && isOn(config, "tls.server.authClient") &&
    textOf(config, "tls.server.need.client.auth").toLowerCase() === "require";

  if (needsCertificate) yield securityFinding("portNeedsCertificate", values);
  if (needsUser) yield* [securityFinding("portNeedsUser", values), ...gapsInAccessControl(config)];
  if (!needsUser && !needsCertificate) {
    const setting = hasUsers ? "accessDryRun=false" : `${usersKey(config)}=true`;
    yield securityFinding("portOpen", { ...values, setting });
  }
  if (isEnforcing && isOn(config, "tls.test.mode.enable")) {
    yield securityFinding("certificateSelfSigned", { server });
  }
  // While the main port is open, the others give nothing more away.
  if (isBroker && (hasUsers || isEnforcing)) yield* sidePorts(config);
  const port = isOn(config, "enableControllerInNamesrv")
    ? Number(textOf(config, "controllerMetricsPort"))
    : 0;
  if (port > 0 && (hasUsers || isEnforcing)) yield securityFinding("controllerMetricsOpen", { server, port });
}

/** The port keys of further protocols, and the keys of their addresses in a broker's runtime table. */
export const PROTOCOL_PORTS = new Map([
  ["grpcServerPort", "grpcAddress"],
  ["amqpPort", "amqpAddress"],
  ["mqttPort", "mqttAddress"],
]);

function clientPorts(config: ServerConfig): number[] {
  const [main, ...others] = ["listenPort", ...PROTOCOL_PORTS.keys()].map((key) =>
    Number(textOf(config, key))
  );
  if (isOn(config, "enableControllerInNamesrv") && config.entries.has("controllerListenPort")) {
    return [main, Number(textOf(config, "controllerListenPort"))];
  }
  return [main, ...config.isBroker ? [main - 2, ...others].filter((port) => port > 0) : []];
}

function* gapsInAccessControl(config: ServerConfig): Generator<SecurityFinding> {
  const { server, isBroker } = config;
  if (isBroker && !isOn(config, "aclEnable") && !isOn(config, "authorizationEnabled")) {
    yield securityFinding("rightsUnchecked", { server });
  }
  for (const key of ["authenticationWhitelist", "authorizationWhitelist"]) {
    const list = textOf(config, key);
    if (list !== "") yield securityFinding("whiteListed", { server, key, list });
  }
  const mode = textOf(config, "tls.server.mode");
  if (mode === "permissive" || mode === "disabled") yield securityFinding("plainAccepted", { server });
}

function* sidePorts(config: ServerConfig): Generator<SecurityFinding> {
  const { server } = config;
  // Apache reports the keys of its file that it ignores, but not the defaults of keys that only rmq has.
  const isStrict = textOf(config, "haAllowUnprotected").toLowerCase() === "false";
  if (!isStrict || !(isOn(config, "haTlsEnable") || textOf(config, "haSecretFile") !== "")) {
    yield securityFinding("replicationOpen", { server, port: textOf(config, "haListenPort") });
  }
  const metricsHost = textOf(config, "metricsPromExporterHost") || textOf(config, "brokerIP1");
  if (["PROM", "2"].includes(textOf(config, "metricsExporterType")) && !isLoopback(metricsHost)) {
    yield securityFinding("metricsOpen", { server, port: textOf(config, "metricsPromExporterPort") });
  }
}
