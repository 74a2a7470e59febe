// SPDX-License-Identifier: Apache-2.0
/** Compares the programs of a cluster's hosts, and chooses those that a host lacks. */
import { type Build, buildText, compareVersions } from "../base/version.ts";
import type { Description } from "./description.ts";
import { isDeployed, type Survey } from "./host_state.ts";
import {
  ETCD_PACKAGES,
  isRecentEtcd,
  localEtcd,
  localRmq,
  NOT_THE_EXECUTABLE,
  type OwnProcess,
  placeOf,
  type Program,
} from "./programs.ts";

/** What this machine can copy to hosts. */
export interface LocalPrograms {
  readonly rmq: Program | undefined;
  /** The operator has named `rmq`, perhaps for another processor than the cluster's. */
  readonly isRmqGiven: boolean;
  readonly etcd: Program | undefined;
}

export function localPrograms(executable: string | undefined, own: OwnProcess): LocalPrograms {
  return {
    rmq: localRmq(executable, own),
    isRmqGiven: executable !== undefined,
    etcd: localEtcd(own),
  };
}

/** A program to copy, none, or why the host can't get one. */
export type Choice = { readonly program?: Program; readonly problem?: string };

const minorOf = (version: string) => version.split(".", 2).join(".");

/** A new host gets the version that the cluster runs, whichever this machine has. */
export function chooseRmq({ states }: Survey, host: string, local: LocalPrograms): Choice {
  if (states.get(host)!.rmq !== undefined) return {};
  const peers = [...states].flatMap(([name, state]) =>
    isDeployed(state) && state.rmq?.build ? { name, digest: state.rmq.digest, ...state.rmq.build } : []
  ).sort((a, b) => compareVersions(b.version, a.version));
  if (peers.length === 0) {
    return local.rmq ? { program: local.rmq } : { problem: `rmq is missing, and ${NOT_THE_EXECUTABLE}` };
  }
  const [{ name, digest, version }] = peers;
  if (local.rmq && (local.isRmqGiven || local.rmq.digest === digest)) {
    return { program: { ...local.rmq, version } };
  }
  const path = placeOf("rmq");
  return { program: { name: "rmq", host: name, file: path, digest, version, path } };
}

/** A member of another minor version can make the others panic. @param members the hosts that run etcd */
export function chooseEtcd(
  { states }: Survey,
  host: string,
  members: readonly string[],
  local: LocalPrograms,
): Choice {
  const { etcd: own, hasEtcdData } = states.get(host)!;
  if (own !== undefined && hasEtcdData) return {};
  const path = placeOf("etcd");
  const peers = [...states].filter(([name]) => members.includes(name))
    .sort(([, a], [, b]) => Number(b.hasEtcdData) - Number(a.hasEtcdData))
    .flatMap(([name, { etcd }]): Program[] =>
      etcd && isRecentEtcd(etcd.version) ? [{ ...etcd, name: "etcd", host: name, file: etcd.path, path }] : []
    );
  const wanted = peers.at(0) ?? local.etcd;
  if (wanted === undefined) {
    return { problem: `etcd is ${own?.version ?? "missing"}. ${ETCD_PACKAGES}, there or on this machine.` };
  }
  const minor = minorOf(wanted.version!);
  if (own !== undefined && minorOf(own.version) === minor) return {};
  if (own?.path === path) {
    return { problem: `${path} is etcd ${own.version}, but the cluster needs ${minor}.` };
  }
  return { program: local.etcd?.digest === wanted.digest ? local.etcd : wanted };
}

/** What each host runs, such as `0.2.0 on a, b; 0.3.0 on c`. Undefined if they agree. */
export function mixOf(versions: readonly (readonly [host: string, version: string])[]): string | undefined {
  const groups = Map.groupBy(versions, ([, version]) => version);
  if (groups.size < 2) return undefined;
  return Array.from(groups, ([version, some]) => `${version} on ${some.map(([host]) => host).join(", ")}`)
    .join("; ");
}

export function versionWarnings({ states }: Survey): string[] {
  const all = [...states];
  const ofRmq = mixOf(all.flatMap(([host, { rmq }]) => rmq ? [[host, buildName(rmq.build)] as const] : []));
  const ofEtcd = mixOf(
    all.flatMap(([host, { etcd, hasEtcdData }]) =>
      etcd && hasEtcdData ? [[host, minorOf(etcd.version)] as const] : []
    ),
  );
  return [
    ...ofRmq
      ? [`the hosts have different builds of rmq: ${ofRmq}. \`rmq cluster upgrade\` makes them equal.`]
      : [],
    ...ofEtcd ? [`the hosts have different versions of etcd: ${ofEtcd}.`] : [],
  ];
}

export const buildName = (build: Build | undefined) =>
  build ? buildText(build) : "an executable that does not run";

/** @throws Error if the cluster uses what `build` lacks, so that its rollout would stop halfway */
export function requireFeatures({ catalogSet, mirrors }: Description, build: Build): void {
  if (compareVersions(build.version, "0.3.0") >= 0) return;
  const used = catalogSet !== undefined ? "a catalog (catalogSet)" : mirrors?.length ? "mirrors" : undefined;
  if (used === undefined) return;
  throw new Error(
    `this cluster has ${used}, which ${buildText(build)} lacks. It can go back to 0.3.0 at most.`,
  );
}

/** @throws Error if a host has a later version than `build` */
export function requireNoDowngrade({ states }: Survey, build: Build): void {
  for (const [host, { rmq }] of states) {
    if (!rmq?.build || compareVersions(rmq.build.version, build.version) <= 0) continue;
    throw new Error(
      `${host} has ${buildText(rmq.build)}, and this executable is the older ${buildText(build)}. ` +
        "Read docs/operate/upgrade.md, and pass --allow-downgrade to go back.",
    );
  }
}
