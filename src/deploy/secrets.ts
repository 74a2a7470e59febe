// SPDX-License-Identifier: Apache-2.0
/** The secrets of a cluster. Each is made once, and only `rmq cluster rotate` replaces it. */
import { createPrivateKey, generateKeyPairSync, randomBytes, X509Certificate } from "node:crypto";
import { existsSync, mkdirSync, readFileSync } from "node:fs";
import { isIP } from "node:net";
import { join } from "node:path";
import { replaceSecretFile } from "../base/os/replace_file.ts";
import type { Authority } from "./certificates.ts";

export const SECRETS = "secrets";
export const ADMIN_SECRET = `${SECRETS}/admin.secret`;

export const AUTHORITY_NAMES = ["ca", "etcd-ca"] as const;
export type AuthorityName = typeof AUTHORITY_NAMES[number];

/** An authority, and during its rotation the next or former one. */
export interface Authorities {
  readonly name: AuthorityName;
  readonly cert: string;
  /** All their certificates, `cert` first. */
  readonly trusted: string;
  /** Hosts don't have an authority's key, so a fetched folder lacks it. The next authority then issues. */
  readonly issuer: Authority | undefined;
}

export const newPassword = () => `${randomBytes(16).toString("hex")}\n`;
export const newPasswordKey = () => `${randomBytes(32).toString("base64")}\n`;

export function newKey(): string {
  const { privateKey } = generateKeyPairSync("ec", { namedCurve: "prime256v1" });
  return privateKey.export({ type: "pkcs8", format: "pem" }) as string;
}

export async function newAuthorityCertificate(title: string, key: string): Promise<string> {
  return await (await import("./certificates.ts")).authorityCertificate(title, key);
}

/** The name of the servers' own user. A user has one password, so each rotation makes another user. */
export function innerUserOf(folder: string): string {
  return readIfPresent(join(folder, SECRETS, "inner.user"))?.trim() || "inner";
}

export const isInnerUser = (name: string) => /^inner(-\d+)?$/.test(name);

export function writeSecret(folder: string, name: string, content: string): void {
  mkdirSync(join(folder, SECRETS), { recursive: true, mode: 0o700 });
  replaceSecretFile(join(folder, SECRETS, name), content);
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

  /** @throws Error if its certificate is lost, or does not fit its key */
  async authority(name: AuthorityName, title: string): Promise<Authorities> {
    const key = this.#isNewCluster ? await this.shared(`${name}.key`, newKey) : this.#read(`${name}.key`);
    const cert = await this.shared(`${name}.pem`, () => newAuthorityCertificate(title, key!));
    if (key !== undefined && !isCertificateOf(cert, key)) {
      throw new Error(`${join(this.#folder, SECRETS, name)}.pem is not the certificate of ${name}.key.`);
    }
    const [nextCert, nextKey] = [this.#read(`${name}.next.pem`), this.#read(`${name}.next.key`)];
    const next = nextCert && nextKey ? { cert: nextCert, key: nextKey } : undefined;
    const trusted = [cert, nextCert, this.#read(`${name}.former.pem`)].join("");
    return { name, cert, trusted, issuer: key === undefined ? next : { key, cert } };
  }

  /** A host's key, and its certificate: `known` if that is still right, or else a new one. */
  async identity(
    keyName: string,
    { name, cert, issuer }: Authorities,
    wanted: { names: readonly string[]; notAfter: Date; known: string | undefined },
  ): Promise<{ key: string; cert: string }> {
    const { names, notAfter, known } = wanted;
    const key = this.#read(keyName) ?? this.#add(keyName, newKey());
    if (known !== undefined && isCertificateOf(known, key)) {
      const certificate = new X509Certificate(known);
      const isCurrent = Date.parse(certificate.validTo) === notAfter.getTime() &&
        certificate.subjectAltName?.split(", ").length === names.length &&
        names.every((one) => namesHost(certificate, one));
      const isIssuedBy = (one: string) => certificate.verify(new X509Certificate(one).publicKey);
      if (isCurrent && [cert, issuer?.cert ?? cert].some(isIssuedBy)) return { key, cert: known };
    }
    if (issuer === undefined) {
      throw new Error(
        `${names[0]} needs a new certificate, but ${join(this.#folder, SECRETS, name)}.key is missing. ` +
          "Restore it from a backup, or make a new authority with `rmq cluster rotate FOLDER authority`.",
      );
    }
    const { validTo } = new X509Certificate(issuer.cert);
    if (!(notAfter.getTime() > Date.now() && notAfter.getTime() <= Date.parse(validTo))) {
      throw new Error(`certificatesValidUntil must lie between today and ${validTo}.`);
    }
    const { hostCertificate } = await import("./certificates.ts");
    return { key, cert: await hostCertificate(issuer, names, key, notAfter) };
  }

  #read(name: string): string | undefined {
    return readIfPresent(join(this.#folder, SECRETS, name));
  }

  #add(name: string, content: string): string {
    this.made.set(`${SECRETS}/${name}`, content);
    return content;
  }
}

export function namesHost(certificate: X509Certificate, host: string): boolean {
  return (isIP(host) === 0 ? certificate.checkHost(host) : certificate.checkIP(host)) !== undefined;
}

/** Each certificate of a PEM file. */
export function certificatesIn(pem: string): string[] {
  return (pem.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g) ?? []).map((one) =>
    `${one}\n`
  );
}

export function isCertificateOf(cert: string, key: string): boolean {
  try {
    return new X509Certificate(cert).checkPrivateKey(createPrivateKey(key));
  } catch {
    // Damaged.
    return false;
  }
}
