// SPDX-License-Identifier: Apache-2.0
/** Reads and checks PEM files. Deno accepts an unusable key silently and then fails every handshake. */
import { getLogger } from "@logtape/logtape";
import { createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { messageOf } from "../message_of.ts";
import { savedText } from "../text/saved_text.ts";

const logger = getLogger(["rmq", "tls"]);

export interface CertificatePaths {
  /** PEM file with this side's certificate, followed by its intermediate certificates. */
  readonly certPath?: string | undefined;
  /** PEM file with the private key of that certificate. */
  readonly keyPath?: string | undefined;
  readonly keyPassword?: string | undefined;
  /** PEM file with the authorities that may issue the peer's certificate, or with that certificate itself. */
  readonly trustCertPath?: string | undefined;
}

export interface Certificates {
  /** Options for `node:tls`; the key is decrypted. */
  readonly pem: { key?: string; cert?: string; ca?: string[]; allowPartialTrustChain?: boolean };
  readonly own: readonly X509Certificate[];
  readonly trusted: readonly X509Certificate[];
}

type Texts = readonly [cert: string, key: string, trust: string];

/** The last usable content of a set of files. */
export class CertificateFiles {
  readonly #paths: CertificatePaths;
  #texts: Texts;
  #current: Certificates;
  #lastProblem = "";

  /** @throws Error that names the unusable file */
  constructor(paths: CertificatePaths) {
    this.#paths = paths;
    this.#texts = readTexts(paths);
    this.#current = parse(paths, this.#texts);
  }

  get current(): Certificates {
    return this.#current;
  }

  /** Reads the files again. True if they have changed and are usable; a problem is logged once. */
  refresh(): boolean {
    try {
      const texts = readTexts(this.#paths);
      if (texts.every((text, index) => text === this.#texts[index])) return false;
      this.#texts = texts;
      this.#current = parse(this.#paths, texts);
      this.#lastProblem = "";
      return true;
    } catch (error) {
      const problem = messageOf(error);
      if (problem !== this.#lastProblem) logger.error("keeping the old certificates: {problem}", { problem });
      this.#lastProblem = problem;
      return false;
    }
  }
}

/** When the first of `certificates` expires; Infinity for none. */
export function expiryMs(certificates: readonly X509Certificate[]): number {
  return Math.min(...certificates.map(({ validTo }) => Date.parse(validTo)));
}

function readTexts({ certPath, keyPath, trustCertPath }: CertificatePaths): Texts {
  return [read("certificate", certPath), read("key", keyPath), read("trust", trustCertPath)];
}

function read(kind: string, path: string | undefined): string {
  try {
    return path === undefined ? "" : savedText(readFileSync(path));
  } catch (cause) {
    const reason = (cause as { code?: string }).code === "ENOENT" ? "no such file" : messageOf(cause);
    throw new Error(`can't read the TLS ${kind} file ${path}: ${reason}`, { cause });
  }
}

function parse(paths: CertificatePaths, [certText, keyText, trustText]: Texts): Certificates {
  const { certPath, keyPath, keyPassword, trustCertPath } = paths;
  const trusted = trustCertPath === undefined ? [] : parseCertificates(trustCertPath, trustText);
  // As in Java, every certificate in the file is trusted, not only a root.
  const trust = trusted.length === 0 ? {} : { ca: trusted.map(String), allowPartialTrustChain: true };
  if (certPath === undefined && keyPath === undefined) return { pem: trust, own: [], trusted };
  if (certPath === undefined || keyPath === undefined) {
    throw new Error(`TLS needs both a certificate and its key, but only ${certPath ?? keyPath} is given`);
  }
  const own = parseCertificates(certPath, certText);
  const privateKey = parseKey(keyPath, keyText, keyPassword);
  if (!own[0].checkPrivateKey(privateKey)) {
    throw new Error(`the key in ${keyPath} does not belong to the first certificate in ${certPath}`);
  }
  const key = privateKey.export({ type: "pkcs8", format: "pem" }) as string;
  return { pem: { ...trust, key, cert: own.join("\n") }, own, trusted };
}

function parseCertificates(path: string, text: string): X509Certificate[] {
  // A block without its end is matched too, so that a half-written file is an error.
  const blocks = text.match(/-----BEGIN CERTIFICATE-----[^-]*(-----END CERTIFICATE-----)?/g);
  if (blocks === null) throw new Error(`${path} contains no PEM certificate ("BEGIN CERTIFICATE")`);
  return blocks.map((block, index) => {
    try {
      return new X509Certificate(block);
    } catch (cause) {
      throw new Error(`certificate ${index + 1} in ${path} is damaged`, { cause });
    }
  });
}

function parseKey(path: string, text: string, passphrase: string | undefined): KeyObject {
  const [key] = /-----BEGIN ([A-Z ]*PRIVATE KEY)-----[^]*?-----END \1-----/.exec(text) ?? [];
  if (key === undefined) throw new Error(`${path} contains no PEM private key ("BEGIN PRIVATE KEY")`);
  const isEncrypted = /[ ,]ENCRYPTED/.test(key);
  if (isEncrypted && !passphrase) {
    throw new Error(`the key in ${path} is encrypted, but no password is given`);
  }
  try {
    return createPrivateKey(isEncrypted ? { key, passphrase } : key);
  } catch (cause) {
    const problem = isEncrypted
      ? "can't be decrypted: check the password, or convert it with openssl pkcs8 -topk8 -v2 aes-256-cbc"
      : "is damaged or of an unsupported type";
    throw new Error(`the key in ${path} ${problem}`, { cause });
  }
}
