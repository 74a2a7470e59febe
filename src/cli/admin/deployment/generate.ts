// SPDX-License-Identifier: Apache-2.0
/** Turns a description into the files of its folder. The same description gives the same files. */
import { chmodSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { join, resolve } from "node:path";
import { messageOf } from "../../../base/message_of.ts";
import { replaceFile, replaceSecretFile } from "../../../base/os/replace_file.ts";
import type { Authority } from "./certificates.ts";
import { COMMITMENTS, commitmentsOf } from "./commitments.ts";
import { descriptionFile, hasFailover, hasOwnEtcd } from "./description.ts";
import { newPassword, newPasswordKey, readIfPresent, SECRETS, Secrets } from "./secrets.ts";
import { configurationOf, GENERATED, hasSecretSetting, yamlText } from "./server_settings.ts";
import { configFileOf, type Server, serversOf } from "./servers.ts";
import { addressAt, nameServerAddresses, type Site } from "./site.ts";
import { unitNameOf, unitOf } from "./units.ts";

export interface HostFile {
  readonly host: string;
  /** Whether it belongs in the configuration directory or among systemd's units. */
  readonly place: "config" | "systemd";
  readonly name: string;
  readonly content: string;
  /** The servers that read it. */
  readonly readers: readonly Server[];
}

export interface Generated {
  readonly hostFiles: readonly HostFile[];
  /** All files to write, by their paths in the folder. New secrets come first. */
  readonly files: ReadonlyMap<string, string>;
}

const IGNORED =
  `# These hold keys and passwords. Back up ${SECRETS}/ elsewhere.\n${SECRETS}/\nhosts/\nlocal/\n`;

const pathOf = ({ host, place, name }: Pick<HostFile, "host" | "place" | "name">) =>
  `hosts/${host}/${place}/${name}`;

/** Writes nothing. @throws Error */
export async function generate(site: Site): Promise<Generated> {
  const { name, hosts } = site.description;
  const secrets = new Secrets(site.folder);
  const passwords = {
    admin: (await secrets.shared("admin.secret", newPassword)).trim(),
    inner: (await secrets.shared("inner.secret", newPassword)).trim(),
    etcd: readGiven(site, "passwordFile")?.trim(),
  };
  const passwordKey = await secrets.shared("password.key", newPasswordKey);
  const authority = await secrets.authority("ca", `rmq ${name}`);
  // Made for every layout, so that a missing one is always a lost one.
  const etcdAuthority = await secrets.authority("etcd-ca", `rmq ${name} etcd`);

  const hostFiles: HostFile[] = [];
  for (const host of hosts) {
    const servers = serversOf(site).filter((server) => server.host === host);
    const add = (place: HostFile["place"], readers: Server[], files: Record<string, string | undefined>) => {
      for (const [name, content] of Object.entries(files)) {
        if (content !== undefined) hostFiles.push({ host, place, name, content, readers });
      }
    };
    add("config", [], { [COMMITMENTS]: commitmentsOf(site, host, authority.cert) });
    for (const server of servers) {
      add("config", [server], { [configFileOf(server)]: configurationOf(site, server, passwords) });
      if (!site.isLocal) add("systemd", [server], { [unitNameOf(site, server)]: unitOf(site, server) });
    }
    const ofRmq = servers.filter(({ kind }) => kind !== "etcd");
    if (ofRmq.length === 0) {
      throw new Error(`${host} has no server. Add it to a set, or remove it from hosts.`);
    }
    const identity = await identityFiles(site, secrets, host, "server", authority);
    add("config", ofRmq, { ...identity, "ca.pem": authority.cert, "password.key": passwordKey });
    const ofEtcd = servers.filter(({ kind }) => kind !== "broker");
    if (ofEtcd.length === 0) continue;
    if (hasOwnEtcd(site.description)) {
      const member = await identityFiles(site, secrets, host, "etcd", etcdAuthority);
      add("config", ofEtcd, { ...member, "etcd-ca.pem": etcdAuthority.cert });
    }
    add("config", ofEtcd, {
      "etcd-ca.pem": readGiven(site, "caFile"),
      "etcd.pem": readGiven(site, "certFile"),
      "etcd.key": readGiven(site, "keyFile"),
    });
  }
  const files = new Map([
    ...secrets.made,
    ["ca.pem", authority.cert],
    ["prometheus.yml", GENERATED + yamlText(scrapeConfiguration(site))],
    ...hostFiles.map((file) => [pathOf(file), file.content] as const),
  ]);
  if (!site.isLocal && !existsSync(join(site.folder, ".gitignore"))) files.set(".gitignore", IGNORED);
  return { hostFiles, files };
}

/** A file for an existing etcd. @throws Error */
function readGiven(site: Site, key: "caFile" | "certFile" | "keyFile" | "passwordFile"): string | undefined {
  const path = site.description.etcd?.[key];
  try {
    return path === undefined ? undefined : readFileSync(resolve(site.source, path), "utf8");
  } catch (cause) {
    throw new Error(`etcd.${key} can't be read: ${messageOf(cause)}`, { cause });
  }
}

async function identityFiles(site: Site, secrets: Secrets, host: string, stem: string, authority: Authority) {
  const { key, cert } = await secrets.identity(`${host}.${stem}.key`, authority, {
    host: site.host(host),
    notAfter: new Date(`${site.description.certificatesValidUntil}T23:59:59Z`),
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
