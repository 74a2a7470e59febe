// SPDX-License-Identifier: Apache-2.0
/** Finds TLS settings that can't be kept, and those that protect less than they seem to. */
import { isLoopback } from "../base/net/hosts.ts";
import { policyProblem } from "../base/tls/tls_policy.ts";
import { haProtection, type HaProtectionValues, tlsSettings, type TlsValues } from "./keys/tls.ts";

export function tlsContradiction(values: TlsValues) {
  const reason = policyProblem(tlsSettings(values).server);
  return reason === undefined ? undefined : { key: "tls.ciphers", reason };
}

export function haContradiction(values: HaProtectionValues) {
  const missing = ([
    "tls.server.certPath",
    "tls.server.keyPath",
    values.haTrustCertPath ? "haTrustCertPath" : "tls.server.trustCertPath",
    "tls.client.certPath",
    "tls.client.keyPath",
    "tls.client.trustCertPath",
  ] as const).filter((name) => !values[name]);
  if (!values.haTlsEnable || missing.length === 0) return undefined;
  return { key: "haTlsEnable", reason: `it needs ${missing.join(", ")}` };
}

export function tlsRisks(values: TlsValues): string[] {
  const { server: { mode, clientAuth, verifiesClients, needsCertificate }, client } = tlsSettings(values);
  const hasFiles = !!(values["tls.server.certPath"] || values["tls.server.keyPath"]);
  const ofServer = [
    !needsCertificate && (hasFiles || mode === "enforcing") &&
    "TLS uses a self-signed certificate, which clients can't verify; set tls.server.certPath and " +
      "tls.server.keyPath, without tls.test.mode.enable=true.",
    clientAuth !== "none" && !verifiesClients &&
    "Any client certificate is accepted; set tls.server.trustCertPath and tls.server.authClient=true.",
    clientAuth === "require" && mode === "permissive" &&
    "Clients without TLS need no certificate; set tls.server.mode=enforcing.",
    clientAuth === "none" && verifiesClients &&
    "Clients are not asked for a certificate; to require one, set tls.server.need.client.auth=require.",
  ];
  const ofClient = client?.verifiesServer === false &&
    "Outgoing TLS accepts any server; set tls.client.trustCertPath and tls.client.authServer=true.";
  return [...mode === "disabled" ? [] : ofServer, ofClient].filter((risk) => typeof risk === "string");
}

export function haRisks(
  values:
    & HaProtectionValues
    & { bindAddress: string }
    & Record<"aclEnable" | "authenticationEnabled" | "authorizationEnabled", unknown>,
): string[] {
  const protection = haProtection(values);
  const risk = "Anyone who reaches the replication port (haListenPort) can read every message";
  if (protection?.allowsUnprotected) {
    return [`${risk}; remove haAllowUnprotected once all brokers are set up.`];
  }
  const isGuarded = values.aclEnable || values.authenticationEnabled || values.authorizationEnabled ||
    values["tls.server.mode"] === "enforcing";
  const isOpen = protection === undefined && !isLoopback(values.bindAddress);
  return isGuarded && isOpen ? [`${risk}; set haSecretFile or haTlsEnable, or block it in a firewall.`] : [];
}
