// SPDX-License-Identifier: Apache-2.0
/** Turns a description into the files of its folder. The same description gives the same files. */
import { chmodSync, existsSync, mkdirSync, readdirSync, rmSync, statSync } from "node:fs";
import { join, resolve } from "node:path";
import { replaceFile, replaceSecretFile } from "../base/os/replace_file.ts";
import { COMMITMENTS, commitmentsOf } from "./commitments.ts";
import { descriptionFile, hasFailover } from "./description.ts";
import { readGiven, readGivenFiles } from "./given_files.ts";
import { mirrorOfFile, mirrorSecretFiles } from "./mirrors.ts";
import {
  type Authorities,
  certificatesIn,
  innerUserOf,
  newPassword,
  newPasswordKey,
  readIfPresent,
  SECRETS,
  Secrets,
} from "./secrets.ts";
import { configurationOf, GENERATED, hasSecretSetting, yamlText } from "./server_settings.ts";
import { configFileOf, type Server, serversOn } from "./servers.ts";
import { addressAt, nameServerAddresses, type Site } from "./site.ts";
import { backupUnitsOf, catchUpUnitNameOf, catchUpUnitOf, unitNameOf, unitOf } from "./units.ts";

export interface HostFile {
  readonly host: string;
  /** Whether it belongs in the configuration directory or among systemd's units. */
  readonly place: "config" | "systemd";
  readonly name: string;
  readonly content: string;
  /** The servers that read it only at their start. */
  readonly readers: readonly Server[];
}

export interface Generated {
  readonly hostFiles: readonly HostFile[];
  /** All files to write, by their paths in the folder. New secrets come first. */
  readonly files: ReadonlyMap<string, string>;
}

export const IGNORED =
  `# These hold keys and passwords. Back up ${SECRETS}/ elsewhere.\n${SECRETS}/\nhosts/\nlocal/\n`;

/** Servers reload all other keys and certificates. */
const READ_ONCE_BY: Readonly<Record<string, readonly Server["kind"][]>> = {
  "password.key": ["namesrv", "broker"],
  "etcd-ca.pem": ["etcd"],
  "ca.pem": ["mirror"],
};

const pathOf = ({ host, place, name }: Pick<HostFile, "host" | "place" | "name">) =>
  `hosts/${host}/${place}/${name}`;

/** Writes nothing. @throws Error */
export async function generate(site: Site): Promise<Generated> {
  const { name, hosts, etcd, certificates } = site.description;
  const secrets = new Secrets(site.folder);
  const passwords = {
    admin: (await secrets.shared("admin.secret", newPassword)).trim(),
    inner: (await secrets.shared("inner.secret", newPassword)).trim(),
    innerUser: innerUserOf(site.folder),
    etcd: etcd?.passwordFile &&
      readGiven("etcd.passwordFile", resolve(site.source, etcd.passwordFile)).trim(),
  };
  const passwordKey = await secrets.shared("password.key", newPasswordKey);
  const authority = await secrets.authority("ca", `rmq ${name}`);
  // Made for every layout, so that a missing one is always a lost one.
  const etcdAuthority = await secrets.authority("etcd-ca", `rmq ${name} etcd`);
  const ownAuthorities = certificates &&
    readGiven("certificates.caFile", resolve(site.source, certificates.caFile));
  const trusted = authority.trusted + certificatesIn(ownAuthorities ?? "").join("");

  const hostFiles: HostFile[] = [];
  for (const host of hosts) {
    const servers = serversOn(site, host);
    const ofKinds = (...kinds: Server["kind"][]) => servers.filter(({ kind }) => kinds.includes(kind));
    const add = (place: HostFile["place"], files: Record<string, string>, readers?: Server[]) => {
      for (const [name, content] of Object.entries(files)) {
        hostFiles.push({
          host,
          place,
          name,
          content,
          readers: readers ??
            servers.filter((one) =>
              READ_ONCE_BY[name]?.includes(one.kind) || one.name === mirrorOfFile(name)
            ),
        });
      }
    };
    if (ofKinds("namesrv", "broker").length === 0) {
      throw new Error(`${host} has no server. Add it to a set, or remove it from hosts.`);
    }
    add("config", { [COMMITMENTS]: commitmentsOf(site, host, authority.cert) });
    for (const server of servers) {
      add("config", { [configFileOf(server)]: configurationOf(site, server, passwords) }, [server]);
      if (server.source) add("config", mirrorSecretFiles(server.source, passwords.inner));
      if (site.isLocal) continue;
      add("systemd", { [unitNameOf(site, server)]: unitOf(site, server) }, [server]);
      add("systemd", backupUnitsOf(site, server));
    }
    if (!site.isLocal) add("systemd", { [catchUpUnitNameOf(site)]: catchUpUnitOf(site, host) });
    const identity = await identityFiles(site, secrets, host, "server", authority);
    add("config", { ...identity, "ca.pem": trusted, "password.key": passwordKey });
    if (certificates) add("config", { "cluster-ca.pem": authority.trusted });
    if (ofKinds("etcd").length > 0) {
      const member = await identityFiles(site, secrets, host, "etcd", etcdAuthority);
      add("config", { ...member, "etcd-ca.pem": etcdAuthority.trusted });
    }
    add("config", readGivenFiles(site, host));
  }
  const files = new Map([
    ...secrets.made,
    ["ca.pem", trusted],
    ["prometheus.yml", GENERATED + yamlText(scrapeConfiguration(site))],
    ...hostFiles.map((file) => [pathOf(file), file.content] as const),
  ]);
  if (!site.isLocal && !existsSync(join(site.folder, ".gitignore"))) files.set(".gitignore", IGNORED);
  return { hostFiles, files };
}

async function identityFiles(
  site: Site,
  secrets: Secrets,
  host: string,
  stem: string,
  authority: Authorities,
) {
  const { certificateNames = [], certificatesValidUntil } = site.description;
  const { key, cert } = await secrets.identity(`${host}.${stem}.key`, authority, {
    names: [...new Set([site.host(host), ...stem === "server" ? certificateNames : []])],
    notAfter: new Date(`${certificatesValidUntil}T23:59:59Z`),
    known: readIfPresent(join(site.folder, pathOf({ host, place: "config", name: `${stem}.pem` }))),
  });
  return { [`${stem}.key`]: key, [`${stem}.pem`]: cert };
}

/** The jobs have the names that the alert rules in conf/prometheus expect. */
function scrapeConfiguration(site: Site) {
  const job = (name: string, targets: string[]) => ({ job_name: name, static_configs: [{ targets }] });
  const brokers = site.description.sets.flatMap(({ hosts, metricsPort }) =>
    hosts.map((host) => addressAt(site, host, metricsPort))
  );
  const controllers = hasFailover(site.description)
    ? [job("rocketmq-controller", nameServerAddresses(site, "controllerMetrics"))]
    : [];
  return { scrape_configs: [job("rocketmq", brokers), ...controllers] };
}

/** Writes the files that differ, and deletes others under `hosts/`. @returns the paths of both */
export function writeGenerated({ folder, source, description }: Site, { files }: Generated): string[] {
  if (hasSecretSetting(description)) restrict(descriptionFile(source), 0o600);
  const changed: string[] = [];
  for (const [path, content] of files) {
    const [directory, ...rest] = path.split("/");
    const isPrivate = rest.length > 0;
    if (isPrivate) {
      mkdirSync(join(folder, directory), { recursive: true });
      restrict(join(folder, directory), 0o700);
    }
    if (readIfPresent(join(folder, path)) !== content) {
      (isPrivate ? replaceSecretFile : replaceFile)(join(folder, path), content);
      changed.push(path);
    }
    if (isPrivate) restrict(join(folder, path), 0o600);
  }
  // A copy from a backup may have lost its modes.
  restrict(join(folder, SECRETS), 0o700);
  for (const entry of readdirSync(join(folder, SECRETS), { withFileTypes: true })) {
    if (entry.isFile()) restrict(join(folder, SECRETS, entry.name), 0o600);
  }
  const paths = [...files.keys()];
  for (const entry of readdirSync(join(folder, "hosts"), { recursive: true, encoding: "utf8" })) {
    const path = `hosts/${entry}`;
    if (paths.some((wanted) => `${wanted}/`.startsWith(`${path}/`))) continue;
    if (statSync(join(folder, path), { throwIfNoEntry: false }) === undefined) continue;
    rmSync(join(folder, path), { recursive: true });
    changed.push(path);
  }
  return changed;
}

/** Sets the mode if others than the owner have access. */
function restrict(path: string, mode: number): void {
  if ((statSync(path).mode & 0o077) !== 0) chmodSync(path, mode);
}
