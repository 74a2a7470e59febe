// SPDX-License-Identifier: Apache-2.0
/** Limits TLS versions and cipher suites, which are named as in Java. */
import type { SecureContextOptions, TLSSocket } from "node:tls";
import { CAN_LIMIT_CIPHERS } from "../runtime/tls.ts";

export interface TlsPolicy {
  /** `TLSv1.2`, `TLSv1.3`; both by default. */
  readonly protocols?: readonly string[] | undefined;
  /** Standard names of cipher suites; by default those of the runtime. */
  readonly ciphers?: readonly string[] | undefined;
}

/** Bun can't turn off suites of TLS 1.3, and may pick either of these. */
const AES_1_3 = ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384"];
const SUITES_1_3 = [...AES_1_3, "TLS_CHACHA20_POLY1305_SHA256"];
/** The suites with forward secrecy and AEAD, with their names in OpenSSL. */
const SUITES_1_2 = new Map<string, string>(["ECDSA", "RSA"].flatMap((key) => [
  [`TLS_ECDHE_${key}_WITH_AES_128_GCM_SHA256`, `ECDHE-${key}-AES128-GCM-SHA256`],
  [`TLS_ECDHE_${key}_WITH_AES_256_GCM_SHA384`, `ECDHE-${key}-AES256-GCM-SHA384`],
  [`TLS_ECDHE_${key}_WITH_CHACHA20_POLY1305_SHA256`, `ECDHE-${key}-CHACHA20-POLY1305`],
]));
const ALL_SUITES = [...SUITES_1_3, ...SUITES_1_2.keys()];
export const TLS_VERSIONS = ["TLSv1.2", "TLSv1.3"] as const;

/** `node:tls` takes milliseconds to load, which a process without TLS should not pay. */
export const nodeTls = () => process.getBuiltinModule("node:tls");

function versionsOf({ protocols = TLS_VERSIONS, ciphers = ALL_SUITES }: TlsPolicy) {
  return TLS_VERSIONS.filter((version) =>
    protocols.includes(version) && ciphers.some((name) => SUITES_1_2.has(name) === (version === "TLSv1.2"))
  );
}

/** Why the policy can't be kept, if so. */
export function policyProblem(policy: TlsPolicy): string | undefined {
  if (policy.ciphers && !CAN_LIMIT_CIPHERS) return "Deno can't limit cipher suites; use the rmq executable";
  const { ciphers = ALL_SUITES } = policy;
  const unknown = ciphers.find((name) => !ALL_SUITES.includes(name));
  if (unknown !== undefined) return `${unknown} is not supported; choose from ${ALL_SUITES.join(", ")}`;
  const versions = versionsOf(policy);
  if (versions.length === 0) return "no cipher suite fits an allowed version of TLS";
  const isTooNarrow = versions.includes("TLSv1.3") && !AES_1_3.every((name) => ciphers.includes(name));
  return isTooNarrow ? `TLS 1.3 needs both ${AES_1_3.join(" and ")}` : undefined;
}

/** @throws Error if the policy can't be kept */
export function policyOptions(policy: TlsPolicy): SecureContextOptions {
  const problem = policyProblem(policy);
  if (problem !== undefined) throw new Error(problem);
  const versions = versionsOf(policy);
  const ciphers = policy.ciphers?.flatMap((name) => SUITES_1_2.get(name) ?? []).join(":");
  return { minVersion: versions[0], maxVersion: versions.at(-1), ...ciphers ? { ciphers } : {} };
}

/** Checks a finished handshake, because the list of suites has no effect on TLS 1.3. */
export function policyBreach({ ciphers }: TlsPolicy, socket: TLSSocket): string | undefined {
  if (ciphers === undefined) return undefined;
  const { standardName } = socket.getCipher();
  return ciphers.includes(standardName) ? undefined : `the cipher suite ${standardName} is not allowed`;
}
