// SPDX-License-Identifier: Apache-2.0
/** The files on this machine that a description names, and that its hosts get. */
import { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import { messageOf } from "../base/message_of.ts";
import { givenMirrorFiles } from "./mirrors.ts";
import { certificatesIn, isCertificateOf, namesHost } from "./secrets.ts";
import type { Site } from "./site.ts";

export interface GivenFile {
  /** The key in the description. */
  readonly key: string;
  /** The name on the host. */
  readonly name: string;
  readonly path: string;
}

export function givenFilesOf({ description, source }: Site, host: string): GivenFile[] {
  const { certificates, backup, nameServers } = description;
  const etcd = nameServers.includes(host) ? description.etcd : undefined;
  const all = [
    ["etcd.caFile", "etcd-ca.pem", etcd?.caFile],
    ["etcd.certFile", "etcd.pem", etcd?.certFile],
    ["etcd.keyFile", "etcd.key", etcd?.keyFile],
    ["certificates.caFile", "own-ca.pem", certificates?.caFile],
    ["certificates.certFile", "own.pem", certificates?.certFile.replaceAll("{host}", host)],
    ["certificates.keyFile", "own.key", certificates?.keyFile.replaceAll("{host}", host)],
    ["backup.credentialsFile", "backup.credentials", backup?.credentialsFile],
    ...givenMirrorFiles(description, host),
  ] as const;
  return all.flatMap(([key, name, path]) =>
    path === undefined ? [] : { key, name, path: resolve(source, path) }
  );
}

/** @throws Error that names the key */
export function readGiven(key: string, path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch (cause) {
    throw new Error(`${key} can't be read: ${messageOf(cause)}`, { cause });
  }
}

/** By their names on the host. @throws Error if one is unreadable, or a certificate would be refused */
export function readGivenFiles(site: Site, host: string): Record<string, string> {
  const files = Object.fromEntries(
    givenFilesOf(site, host).map(({ key, name, path }) => [name, readGiven(key, path)]),
  );
  const problem = site.description.certificates &&
    certificateProblem(host, files["own.pem"], files["own.key"], files["own-ca.pem"]);
  if (problem) throw new Error(`certificates.certFile of ${host} ${problem}.`);
  return files;
}

/** All hosts get new certificates at once, so a wrong one would stop the whole cluster. */
function certificateProblem(host: string, chain: string, key: string, trusted: string): string | undefined {
  if (!isCertificateOf(chain, key)) return "is not the certificate of keyFile, or that key is encrypted";
  const [own, authorities] = [chain, trusted].map((pem) =>
    certificatesIn(pem).map((one) => new X509Certificate(one))
  );
  if (!namesHost(own[0], host)) return "does not name that host";
  for (const [index, certificate] of own.entries()) {
    const { validFrom, validTo } = certificate;
    if (!(Date.parse(validFrom) <= Date.now() && Date.now() < Date.parse(validTo))) {
      return `is valid only from ${validFrom} to ${validTo}`;
    }
    const isTrusted = ({ publicKey, fingerprint256 }: X509Certificate) =>
      fingerprint256 === certificate.fingerprint256 || certificate.verify(publicKey);
    if (authorities.some(isTrusted)) return undefined;
    if (index + 1 === own.length || !certificate.verify(own[index + 1].publicKey)) break;
  }
  return "was not issued by an authority in caFile, or lacks its intermediate certificates";
}
