// SPDX-License-Identifier: Apache-2.0
/** Makes authorities and certificates. Loaded only when one is needed. All keys and results are PEM. */
import "reflect-metadata";
import * as x509 from "@peculiar/x509";
import { createPrivateKey, createPublicKey } from "node:crypto";
import { isIP } from "node:net";

const DAY_MS = 86_400_000;
const AUTHORITY_DAYS = 20 * 365;
const ALGORITHM = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };

export interface Authority {
  readonly key: string;
  readonly cert: string;
}

export async function authorityCertificate(name: string, key: string): Promise<string> {
  const keys = await keyPairOf(key);
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    name: [{ CN: [name] }],
    notBefore: yesterday(),
    notAfter: new Date(Date.now() + AUTHORITY_DAYS * DAY_MS),
    signingAlgorithm: ALGORITHM,
    keys,
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign, true),
      await x509.SubjectKeyIdentifierExtension.create(keys.publicKey),
    ],
  }, crypto);
  return `${certificate.toString("pem")}\n`;
}

/** Servers also connect to each other, so the certificate is for both ends. @param names the host comes first */
export async function hostCertificate(
  authority: Authority,
  names: readonly string[],
  key: string,
  notAfter: Date,
): Promise<string> {
  const issuer = await keyPairOf(authority.key);
  const { publicKey } = await keyPairOf(key);
  const certificate = await x509.X509CertificateGenerator.create({
    // A common name has at most 64 characters.
    subject: [{ CN: [names[0].slice(0, 64)] }],
    issuer: new x509.X509Certificate(authority.cert).subjectName,
    notBefore: yesterday(),
    notAfter,
    signingAlgorithm: ALGORITHM,
    publicKey,
    signingKey: issuer.privateKey,
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      new x509.ExtendedKeyUsageExtension([
        x509.ExtendedKeyUsage.serverAuth,
        x509.ExtendedKeyUsage.clientAuth,
      ]),
      new x509.SubjectAlternativeNameExtension(
        names.map((value) => ({ type: isIP(value) === 0 ? "dns" as const : "ip" as const, value })),
      ),
      await x509.AuthorityKeyIdentifierExtension.create(issuer.publicKey),
    ],
  }, crypto);
  return `${certificate.toString("pem")}\n`;
}

/** A host's clock may be behind. */
const yesterday = () => new Date(Date.now() - DAY_MS);

async function keyPairOf(pem: string): Promise<CryptoKeyPair> {
  const pkcs8 = new Uint8Array(createPrivateKey(pem).export({ type: "pkcs8", format: "der" }));
  const spki = new Uint8Array(createPublicKey(pem).export({ type: "spki", format: "der" }));
  return {
    privateKey: await crypto.subtle.importKey("pkcs8", pkcs8, ALGORITHM, false, ["sign"]),
    publicKey: await crypto.subtle.importKey("spki", spki, ALGORITHM, true, ["verify"]),
  };
}
