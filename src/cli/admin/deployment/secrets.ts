// SPDX-License-Identifier: Apache-2.0
/** The secrets of a cluster. Each is made once, and never replaced. */
import { createPrivateKey, generateKeyPairSync, randomBytes, X509Certificate } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Authority } from "./certificates.ts";

export const SECRETS = "secrets";
export const ADMIN_SECRET = `${SECRETS}/admin.secret`;

export const newPassword = () => `${randomBytes(16).toString("hex")}\n`;
export const newPasswordKey = () => `${randomBytes(32).toString("base64")}\n`;

function newKey(): string {
  const { privateKey } = generateKeyPairSync("ec", { namedCurve: "prime256v1" });
  return privateKey.export({ type: "pkcs8", format: "pem" }) as string;
}

export function readIfPresent(path: string): string | undefined {
  return existsSync(path) ? readFileSync(path, "utf8") : undefined;
}

/** Reads secrets and makes missing ones, but writes nothing. */
export class Secrets {
  /** The new secrets, by their paths in the folder. */
  readonly made = new Map<string, string>();
  readonly #folder: string;
  readonly #isNewCluster: boolean;

  constructor(folder: string) {
    this.#folder = folder;
    this.#isNewCluster = !existsSync(join(folder, "hosts")) && !existsSync(join(folder, "ca.pem"));
  }

  /** A secret of all hosts. @throws Error if it was lost, because a new one would lock the servers out */
  async shared(name: string, make: () => string | Promise<string>): Promise<string> {
    const path = join(this.#folder, SECRETS, name);
    const known = readIfPresent(path);
    if (known?.trim()) return known;
    if (known !== undefined || !this.#isNewCluster) {
      throw new Error(`${path} is missing or empty. Restore it from a backup: a running cluster needs it.`);
    }
    return this.#add(name, await make());
  }

  async authority(name: string, title: string): Promise<Authority> {
    const key = await this.shared(`${name}.key`, newKey);
    const make = async () => await (await import("./certificates.ts")).authorityCertificate(title, key);
    const cert = await this.shared(`${name}.pem`, make);
    if (isCertificateOf(cert, key)) return { key, cert };
    throw new Error(`${join(this.#folder, SECRETS, name)}.pem is not the certificate of ${name}.key.`);
  }

  /** A host's key, and its certificate: `known` if that is still right, or else a new one. */
  async identity(
    keyName: string,
    authority: Authority,
    wanted: { host: string; notAfter: Date; known: string | undefined },
  ): Promise<{ key: string; cert: string }> {
    const { host, notAfter, known } = wanted;
    const key = readIfPresent(join(this.#folder, SECRETS, keyName)) ?? this.#add(keyName, newKey());
    const issuer = new X509Certificate(authority.cert);
    if (known !== undefined && isCertificateOf(known, key)) {
      const certificate = new X509Certificate(known);
      const isCurrent = Date.parse(certificate.validTo) === notAfter.getTime();
      if (isCurrent && certificate.verify(issuer.publicKey)) return { key, cert: known };
    }
    if (!(notAfter.getTime() > Date.now() && notAfter.getTime() <= Date.parse(issuer.validTo))) {
      throw new Error(`certificatesValidUntil must lie between today and ${issuer.validTo}.`);
    }
    const { hostCertificate } = await import("./certificates.ts");
    return { key, cert: await hostCertificate(authority, host, key, notAfter) };
  }

  #add(name: string, content: string): string {
    this.made.set(`${SECRETS}/${name}`, content);
    return content;
  }
}

function isCertificateOf(cert: string, key: string): boolean {
  try {
    return new X509Certificate(cert).checkPrivateKey(createPrivateKey(key));
  } catch {
    // Damaged.
    return false;
  }
}
