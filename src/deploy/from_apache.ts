// SPDX-License-Identifier: Apache-2.0
/** Describes a cluster like the one that existing broker configuration files are for. */
import { readFileSync } from "node:fs";
import { splitAddresses } from "../base/net/addresses.ts";
import { UsageError } from "../base/usage_error.ts";
import { brokerKeys } from "../config/broker_config.ts";
import type { KeyTable } from "../config/key.ts";
import { parseProperties, textOfBytes } from "../config/properties_file.ts";
import { dledgerPeersOf } from "../config/set_checks.ts";
import { parseAddress } from "../remoting/host_address.ts";
import { type BrokerSet, type Layout, SET_SIZES } from "./description.ts";
import { filledHosts, NAME_SERVER_COUNT, unusedSet } from "./placement.ts";

export interface BrokerFile {
  readonly path: string;
  readonly keys: ReadonlyMap<string, string>;
}

/** Keys about one broker's role and place, which the sets of the description replace. */
const REPLACED =
  /^(brokerId|brokerRole|brokerElectionPriority|controllerAddr|enableControllerMode|haMasterAddress|preferredLeaderId)$|DLeger|^dLeger|^storePath/;

/** Keys that mean something else to a set with failover, or would leave acknowledged messages on one host. */
const OF_CLASSIC_SETS =
  /^(totalReplicas|(min|enableAuto)InSyncReplicas|inSyncReplicas|enableSlaveActingMaster|enableRemoteEscape)$/;

/** @throws Error if a file is unreadable, or does not name its broker */
export function readBrokerFiles(paths: readonly string[]): BrokerFile[] {
  const files = paths.map((path) => {
    try {
      const properties = parseProperties(textOfBytes(readFileSync(path)));
      return { path, keys: new Map(properties.map(({ key, value }) => [key, value.trim()])) };
    } catch (cause) {
      throw new Error(`${path} can't be read: ${(cause as Error).message}`, { cause });
    }
  });
  const unnamed = files.find(({ keys }) => !keys.get("brokerName"));
  if (unnamed !== undefined) {
    throw new Error(`${unnamed.path} has no brokerName. Add the name that \`mqadmin clusterList\` shows.`);
  }
  return files.toSorted((a, b) => Number(isSlave(a)) - Number(isSlave(b)));
}

const isSlave = ({ keys }: BrokerFile) => keys.get("brokerRole") === "SLAVE";
const isOn = ({ keys }: BrokerFile, key: string) => keys.get(key)?.toLowerCase() === "true";
const isDLedger = (file: BrokerFile) => isOn(file, "enableDLegerCommitLog");
const isReachable = (host: string) => !/^(127\.|localhost$|::1$|0\.0\.0\.0$|$)/.test(host);

export function layoutOf(files: readonly BrokerFile[]): Layout {
  if (files.some((file) => isDLedger(file) || isOn(file, "enableControllerMode"))) return "failover";
  if (files.some(({ keys }) => keys.get("brokerRole") === "SYNC_MASTER")) return "2m-2s-sync";
  return files.some(isSlave) ? "2m-2s-async" : "2m-noslave";
}

/**
 * Keeps the names, and the hosts and ports that the files state, because stores and clients refer to them.
 * @param givenHosts take the place of hosts that they do not include
 */
export function placesOf(
  files: readonly BrokerFile[],
  layout: Layout,
  givenHosts: readonly string[] | undefined,
) {
  const names = new Set(files.map(({ keys }) => keys.get("brokerClusterName") || "DefaultCluster"));
  if (names.size > 1) throw new Error(`the files are of several clusters: ${[...names].join(", ")}.`);
  const usable = (hosts: string[]) =>
    [...new Set(hosts)].filter((host) => isReachable(host) && (givenHosts?.includes(host) ?? true));
  const groups = Array.from(Map.groupBy(files, ({ keys }) => keys.get("brokerName")!), ([name, members]) => {
    return {
      name,
      hosts: usable(members.flatMap(hostsOf)),
      port: Number(members[0].keys.get("listenPort") || 10911),
    };
  }).sort((a, b) => a.name < b.name ? -1 : 1);
  const addresses = files.flatMap(({ keys }) => splitAddresses(keys.get("namesrvAddr") ?? "")).map(
    parseAddress,
  );
  const nameServers = usable(addresses.map(({ host }) => host));
  const hosts = givenHosts ?? [...new Set([...groups.flatMap(({ hosts }) => hosts), ...nameServers])];
  const unplaced = groups.find((group) => group.hosts.length === 0);
  if (givenHosts === undefined && (unplaced !== undefined || hosts.length < SET_SIZES[layout])) {
    const lack = unplaced
      ? `where ${unplaced.name} runs`
      : `the ${SET_SIZES[layout]} hosts of the layout ${layout}`;
    throw new UsageError(`the files do not say ${lack}. Name the hosts with --hosts.`);
  }
  const sets: BrokerSet[] = [];
  for (const group of groups) {
    const set = unusedSet(sets, filledHosts(layout, hosts, sets, group.hosts));
    // A broker also uses the two ports below its own, and the one above.
    const isFree = sets.every((other) =>
      Math.abs(other.port - group.port) > 3 || !other.hosts.some((host) => set.hosts.includes(host))
    );
    sets.push({ ...set, name: group.name, port: isFree ? group.port : set.port });
  }
  const port = addresses[0]?.port ?? 9876;
  return {
    name: [...names][0],
    hosts,
    nameServers: [...new Set([...nameServers, ...hosts])].slice(
      0,
      Math.max(NAME_SERVER_COUNT, nameServers.length),
    ),
    sets,
    ...port !== 9876 && { ports: { nameServer: port } },
  };
}

/** One file of a DLedger group names all its members. */
function hostsOf(file: BrokerFile): string[] {
  const { keys } = file;
  if (!isDLedger(file)) return [keys.get("brokerIP1") ?? ""];
  const isPreferred = ({ id }: { id: string }) => Number(id === keys.get("preferredLeaderId"));
  return dledgerPeersOf(keys.get("dLegerPeers")).sort((a, b) => isPreferred(b) - isPreferred(a))
    .map(({ host }) => host);
}

/**
 * The settings to keep, and a sentence about each kind of key that is left out.
 * @param managed the keys that follow from the rest of the description
 */
export function settingsOf(files: readonly BrokerFile[], layout: Layout, managed: readonly string[]) {
  const gainsFailover = layout === "failover" && !files.some((file) => isOn(file, "enableControllerMode"));
  const settings: Record<string, string> = {};
  const notes: string[] = [];
  const leftOut: [name: string, reason: string][] = [];
  for (const name of new Set(files.flatMap(({ keys }) => [...keys.keys()]))) {
    if (REPLACED.test(name) || managed.includes(name)) continue;
    const reason = gainsFailover && OF_CLASSIC_SETS.test(name)
      ? "sets with failover have their own rules for copies"
      : reasonAgainst(name);
    if (reason !== undefined) {
      leftOut.push([name, reason]);
      continue;
    }
    const { path, keys } = files.find(({ keys }) => keys.has(name))!;
    settings[name] = keys.get(name)!;
    if (files.some((file) => file.keys.get(name) !== settings[name])) {
      notes.push(`The files differ in ${name}. All brokers get ${settings[name]}, from ${path}.`);
    }
  }
  for (const { path, keys } of files.filter(({ keys }) => keys.get("storePathCommitLog"))) {
    notes.push(
      `${path} has its log in ${
        keys.get("storePathCommitLog")
      } (storePathCommitLog). The cluster keeps each log ` +
        "in its store: move the files into the store's folder commitlog, or mount that disk there.",
    );
  }
  for (const [reason, keys] of Map.groupBy(leftOut, ([, reason]) => reason)) {
    notes.push(`Left out, because ${reason}: ${keys.map(([name]) => name).join(", ")}.`);
  }
  return { settings, notes };
}

function reasonAgainst(name: string): string | undefined {
  const key = Object.hasOwn(brokerKeys, name) ? (brokerKeys as KeyTable)[name] : undefined;
  if (key === undefined || key.support === "ignored") return "they have no effect in rmq";
  if (key.support === "fixed") return "rmq supports only their defaults";
  if (key.secret) return "cluster.yml holds no secrets";
  if (name === "aclEnable") return "the cluster has users and rules in place of plain_acl.yml";
  return name === "rocketmqHome" || name === "brokerConfigPath" ? "they name Apache's files" : undefined;
}
