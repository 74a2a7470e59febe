// SPDX-License-Identifier: Apache-2.0
/** What a host has of a cluster. Plans are made from these values alone. */
import { Buffer } from "node:buffer";
import { posix } from "node:path";
import { type Build, parseVersionLine } from "../base/version.ts";
import { parseProperties } from "../config/properties_file.ts";
import { RESTORE_MARK } from "../store/checkpoint/store_contents.ts";
import { COMMITMENTS } from "./commitments.ts";
import type { HostFile } from "./generate.ts";
import { type Server, serversOn } from "./servers.ts";
import { type Site, storeOf } from "./site.ts";
import { sh, type Ssh } from "./ssh.ts";
import { ACCOUNT, EXECUTABLE, unitNameOf } from "./units.ts";

/** A file in the store of the member that was master when its set was removed. */
export const LAST_MASTER_MARK = "rmq-last-master";
export const UNITS = "/etc/systemd/system";

/**
 * A mark is an empty file beside the configuration, which outlives an interrupted command. A server needs a
 * `restart` for its new files, the cluster's `users`, or the `proof` that it has ever served in a whole cluster.
 */
export type Need = "restart" | "users" | "proof";

export const markOf = ({ name }: Server, need: Need) => `${name}.needs-${need}`;

export interface HostState {
  readonly hasSystemd: boolean;
  /** How far the host's clock is from this machine's, at least. */
  readonly clockSkewMs: number;
  readonly coreCount: number;
  /** `build` is undefined if the executable does not run. */
  readonly rmq: { readonly digest: string; readonly build: Build | undefined } | undefined;
  readonly etcd: { readonly path: string; readonly digest: string; readonly version: string } | undefined;
  readonly hasEtcdData: boolean;
  readonly lacksBackupLocation: boolean;
  /** Set if the directory for backups is on the root file system, as a mount point is before it is mounted. */
  readonly localBackups?: "empty" | "used";
  readonly listeningPorts: readonly number[];
  /** The contents of the cluster's configuration files and units, by name. */
  readonly files: Readonly<Record<HostFile["place"], ReadonlyMap<string, string>>>;
  /** The remaining fields list servers by name. */
  readonly running: readonly string[];
  readonly starting: readonly string[];
  readonly withLog: readonly string[];
  /** Brokers that have an id in a set with failover. */
  readonly withIdentity: readonly string[];
  /** Brokers that were master when their set was removed, and have not served since. */
  readonly lastMasters: readonly string[];
  /** Brokers whose store belongs to another account, as an imported one does. */
  readonly withForeignStore: readonly string[];
  /** Brokers whose store is being restored. */
  readonly withPartialStore: readonly string[];
}

export interface Survey {
  /** The state of each host that answers. */
  readonly states: ReadonlyMap<string, HostState>;
  /** The error of each other host. */
  readonly unreachable: ReadonlyMap<string, string>;
}

export const isDeployed = ({ files }: HostState) => files.config.has(COMMITMENTS);
export const needs = ({ files }: HostState, server: Server, need: Need) =>
  files.config.has(markOf(server, need));

export function commitmentsOn({ files }: HostState): string[] {
  return files.config.get(COMMITMENTS)?.split("\n").filter((line) => line !== "") ?? [];
}

/** The keys of a properties file; none if it is missing or damaged. */
export function settingsIn(text: string | undefined): Map<string, string> {
  try {
    return new Map(parseProperties(text ?? "").map(({ key, value }) => [key, value]));
  } catch {
    // A deployment replaces such a file.
    return new Map();
  }
}

/** Lines that print `config NAME BASE64` for each file of a configuration directory. */
export function listConfiguration(directory: string): string[] {
  return [
    `show() { if [ -f "$2" ]; then echo "$1 \${2##*/} $(head -c 1M "$2" | base64 -w 0)"; fi; }`,
    sh`for file in ${directory}/*; do case $file in *.bak|*.new) ;; *) show config "$file";; esac; done`,
  ];
}

/** The rest of each line of `output` that begins with `key`. */
function valuesIn(output: string, key: string): string[] {
  return output.split("\n").filter((line) => line.startsWith(`${key} `)).map((line) =>
    line.slice(key.length + 1)
  );
}

export function filesIn(output: string, place: HostFile["place"]): Map<string, string> {
  return new Map(
    valuesIn(output, place).map((line) => {
      const end = line.lastIndexOf(" ");
      return [line.slice(0, end), Buffer.from(line.slice(end + 1), "base64").toString()];
    }),
  );
}

/** Changes nothing. */
export async function inspect(ssh: Ssh, site: Site, host: string): Promise<HostState> {
  const beforeMs = Date.now();
  const output = await ssh.run(host, inspection(site, host));
  const all = (key: string) => valuesIn(output, key);
  const hostMs = Number(all("time")[0]) * 1000;
  const [[rmqDigest], [version]] = [all("rmq-digest"), all("etcd-version")];
  return {
    hasSystemd: all("has").includes("systemd"),
    clockSkewMs: Math.max(0, beforeMs - hostMs, hostMs - Date.now()),
    coreCount: Number(all("cores")[0]) || 0,
    rmq: rmqDigest ? { digest: rmqDigest, build: parseVersionLine(output) } : undefined,
    etcd: version ? { version, path: all("etcd-path")[0], digest: all("etcd-digest")[0] } : undefined,
    hasEtcdData: all("has").includes("etcd-data"),
    lacksBackupLocation: all("lacks").includes("backup-location"),
    ...all("has").includes("local-backup-location") &&
      { localBackups: all("has").includes("backups") ? "used" : "empty" },
    listeningPorts: all("port").map((hex) => parseInt(hex, 16)),
    files: { config: filesIn(output, "config"), systemd: filesIn(output, "systemd") },
    running: all("active"),
    starting: all("activating"),
    withLog: all("log"),
    withIdentity: all("identity"),
    lastMasters: all("last-master").filter((name) => !all("identity").includes(name)),
    withForeignStore: all("foreign"),
    withPartialStore: all("partial"),
  };
}

function backupInspection(location: string): string[] {
  return [
    sh`[ -d ${location} ] || echo lacks backup-location`,
    // The listing comes first, because it triggers an automount.
    sh`if [ -n "$(ls ${location} 2>/dev/null)" ]; then echo has backups; fi`,
    sh`if [ "$(findmnt -n -o TARGET -T ${location} 2>/dev/null)" = / ]; then echo has local-backup-location; fi`,
  ];
}

function inspection(site: Site, host: string): string[] {
  const { config, data } = site.directories(host);
  const { name, backup } = site.description;
  const servers = serversOn(site, host);
  return [
    'digest() { if [ -f "$2" ]; then echo "$1 $(sha256sum <"$2" | cut -c1-64)"; fi; }',
    'echo "time $(date +%s)"',
    'echo "cores $(nproc 2>/dev/null)"',
    "if [ -d /run/systemd/system ]; then echo has systemd; fi",
    "etcd --version 2>/dev/null | sed -n 's/^etcd Version:/etcd-version/p'",
    'etcd=$(command -v etcd || true); echo "etcd-path $etcd"; digest etcd-digest "$etcd"',
    sh`if [ -d ${posix.join(data, "etcd/member/wal")} ]; then echo has etcd-data; fi`,
    sh`digest rmq-digest ${EXECUTABLE}`,
    sh`${EXECUTABLE} --version 2>/dev/null | grep '^rmq ' || true`,
    ...backup?.location.startsWith("/") ? backupInspection(backup.location) : [],
    sh`cat /proc/net/tcp /proc/net/tcp6 2>/dev/null | sed -n 's/^ *[0-9]*: [^:]*:\(....\) [^ ]* 0A .*/port \1/p'`,
    ...listConfiguration(config),
    sh`for file in ${`${UNITS}/rmq-${name}.`}*; do show systemd "$file"; done`,
    ...servers.map((server) =>
      sh`echo "$(systemctl is-active ${unitNameOf(site, server)} 2>/dev/null)" ${server.name}`
    ),
    ...servers.filter(({ set }) => set !== undefined).flatMap((server) => {
      const store = storeOf(site, host, server);
      return [
        sh`if [ -n "$(ls -A ${`${store}/commitlog`} 2>/dev/null)" ]; then echo log ${server.name}; fi`,
        sh`if [ -s ${`${store}/brokerIdentity`} ]; then echo identity ${server.name}; fi`,
        sh`if [ -e ${`${store}/${LAST_MASTER_MARK}`} ]; then echo last-master ${server.name}; fi`,
        sh`if [ -e ${`${store}/${RESTORE_MARK}`} ]; then echo partial ${server.name}; fi`,
        sh`if [ -d ${store} ] && [ "$(stat -L -c %U ${store})" != ${ACCOUNT} ]; then echo foreign ${server.name}; fi`,
      ];
    }),
  ];
}
