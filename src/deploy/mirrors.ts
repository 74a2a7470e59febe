// SPDX-License-Identifier: Apache-2.0
/** The mirrors that fill a described cluster. They sign at their target as the servers' own user. */
import { posix } from "node:path";
import type { Description, MirrorSource } from "./description.ts";
import { nameServerAddresses, type Site } from "./site.ts";

/** The dot keeps the name apart from those of sets. The names of a mirror's files and of its unit contain it. */
export const mirrorNameOf = ({ from }: MirrorSource) => `${from}.mirror`;

/** The mirror that a file of a host's configuration belongs to, if any. */
export const mirrorOfFile = (name: string) => /^([^.]+\.mirror)\./.exec(name)?.[1];
/** A set may be named `mirror` too, so the dots count. */
export const isMirrorUnit = (unit: string) => /^[^.]+\.[^.]+\.mirror\.service$/.test(unit);

/** The endings on a host of the files that a mirror's description names, by their keys. */
const GIVEN = { secretKeyFile: "source.secret", caFile: "ca.pem", certFile: "pem", keyFile: "key" } as const;

const innerSecretNameOf = (mirror: MirrorSource) => `${mirrorNameOf(mirror)}.inner.secret`;

/** For each file, its key in the description, its name on the host, and its path on this machine. */
export function givenMirrorFiles({ mirrors = [] }: Description, host: string) {
  return mirrors.flatMap((mirror, index) =>
    (mirror.hosts.includes(host) ? Object.entries(GIVEN) : []).map(([key, ending]) =>
      [
        `mirrors.${index}.${key}`,
        `${mirrorNameOf(mirror)}.${ending}`,
        mirror[key as keyof typeof GIVEN],
      ] as const
    )
  );
}

export function mirrorSecretFiles(mirror: MirrorSource, innerPassword: string): Record<string, string> {
  return { [innerSecretNameOf(mirror)]: `${innerPassword}\n` };
}

/** The text of the file that `--contexts` names. */
export function mirrorContextsOf(site: Site, host: string, mirror: MirrorSource, innerUser: string): string {
  const pathOf = (name: string) => posix.join(site.directories(host).config, name);
  const given = (key: keyof typeof GIVEN) => mirror[key] && pathOf(`${mirrorNameOf(mirror)}.${GIVEN[key]}`);
  const contexts = {
    [mirror.from]: {
      "namesrv": mirror.nameServers.join(";"),
      "access-key": mirror.accessKey,
      "secret-key-file": given("secretKeyFile"),
      "tls-ca": given("caFile"),
      "tls-cert": given("certFile"),
      "tls-key": given("keyFile"),
      "tls-verify": mirror.tlsVerify ?? (mirror.caFile ?? mirror.certFile ? "name" : undefined),
    },
    [site.description.name]: {
      "namesrv": nameServerAddresses(site).join(";"),
      "access-key": innerUser,
      "secret-key-file": pathOf(innerSecretNameOf(mirror)),
      "tls-ca": pathOf("ca.pem"),
      "tls-verify": "name",
    },
  };
  return `${JSON.stringify({ contexts }, null, 2)}\n`;
}

export function mirrorArgumentsOf(
  { description }: Site,
  mirror: MirrorSource,
  contextsFile: string,
): string[] {
  const { from, topics, maxBytesPerSecond } = mirror;
  return [
    ...["mirror", "run", "--contexts", contextsFile, "--from", from, "--to", description.name],
    `--topics=${topics.join(",")}`,
    ...maxBytesPerSecond === undefined ? [] : ["--max-bytes-per-second", String(maxBytesPerSecond)],
  ];
}
