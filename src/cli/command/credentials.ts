// SPDX-License-Identifier: Apache-2.0
/** Finds the keys that sign admin requests, and the certificates for TLS. */
import { join } from "node:path";
import { readSecretKey, readText } from "../../base/text/text_file.ts";
import type { Credentials } from "../../remoting/signature.ts";
import { UsageError } from "../../base/usage_error.ts";
import type { ClientTls } from "../../base/tls/connect.ts";
import type { Given, Options } from "./args.ts";

export interface GivenCredentials {
  readonly "access-key"?: string | undefined;
  readonly "secret-key-file"?: string | undefined;
}

/**
 * Takes the keys from the options, or else, like mqadmin, from `$ROCKETMQ_HOME/conf/tools.yml`.
 * @throws UsageError, or Error if a file is unreadable
 */
export function credentialsOf(
  { "access-key": accessKey, "secret-key-file": file }: GivenCredentials,
  environment: Readonly<Record<string, string | undefined>> = {},
): Credentials | undefined {
  if (accessKey !== undefined || file !== undefined) {
    if (accessKey === undefined || file === undefined) {
      throw new UsageError("--access-key and --secret-key-file must be used together.");
    }
    return { accessKey, secretKey: readSecretKey(file) };
  }
  const home = environment.ROCKETMQ_HOME;
  return home ? credentialsInHome(join(home, "conf", "tools.yml")) : undefined;
}

export const tlsOptions = {
  tls: { help: "Connect with TLS, trusting the public authorities" },
  "tls-ca": { value: "FILE", help: "Connect with TLS, trusting these authorities (PEM)" },
  "tls-cert": { value: "FILE", help: "Client certificate (PEM)" },
  "tls-key": { value: "FILE", help: "Its private key; a password is read from $RMQ_TLS_KEY_PASSWORD" },
  "tls-verify": {
    value: "WHAT",
    help: "What to verify of servers: name, chain or none\n(default: chain with --tls-ca, otherwise name)",
  },
} as const satisfies Options;

/** Any of the options turns TLS on. @throws UsageError */
export function tlsOf(
  given: Partial<Given<typeof tlsOptions>>,
  environment: Readonly<Record<string, string | undefined>> = {},
): ClientTls | undefined {
  const { "tls-ca": trustCertPath, "tls-cert": certPath, "tls-key": keyPath, "tls-verify": verify } = given;
  if (!given.tls && (trustCertPath ?? certPath ?? keyPath ?? verify) === undefined) return undefined;
  if ((certPath === undefined) !== (keyPath === undefined)) {
    throw new UsageError("--tls-cert and --tls-key must be used together.");
  }
  if (verify !== undefined && !["name", "chain", "none"].includes(verify)) {
    throw new UsageError(`--tls-verify takes name, chain or none, not ${verify}.`);
  }
  return {
    trustCertPath,
    certPath,
    keyPath,
    keyPassword: environment.RMQ_TLS_KEY_PASSWORD,
    ...verify && { verifiesServer: verify !== "none", verifiesHostname: verify === "name" },
  };
}

function credentialsInHome(path: string): Credentials | undefined {
  const text = readText(path, "");
  const accessKey = scalar(text, "accessKey");
  const secretKey = scalar(text, "secretKey");
  return accessKey && secretKey ? { accessKey, secretKey } : undefined;
}

/** Reads one top-level `key: value` of a YAML file, ignoring everything else. */
function scalar(yaml: string, key: string): string | undefined {
  for (const line of yaml.split("\n")) {
    const [, name, rest] = /^([A-Za-z]+)\s*:\s+(.*)$/.exec(line) ?? [];
    if (name !== key) continue;
    const [, double, single] = /^(?:"([^"\\]*)"|'([^']*)')\s*(?:#.*)?$/.exec(rest) ?? [];
    return double ?? single ?? rest.replace(/(^|\s)#.*$/, "").trim();
  }
  return undefined;
}
