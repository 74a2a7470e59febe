// SPDX-License-Identifier: Apache-2.0
/** Why a deployment must not touch a host. */
import { X509Certificate } from "node:crypto";
import { posix } from "node:path";
import { rmqCommand } from "../base/text/command_line.ts";
import { COMMITMENTS } from "./commitments.ts";
import { hasFailover, portsOf } from "./description.ts";
import type { HostFile } from "./generate.ts";
import { commitmentsOn, type HostState, isDeployed, settingsIn, type Survey } from "./host_state.ts";
import { latestRevision, revisionIn } from "./revision.ts";
import { certificatesIn } from "./secrets.ts";
import { serversOn } from "./servers.ts";
import type { Site } from "./site.ts";

const MAX_CLOCK_SKEW_MS = 60_000;

/** @param isReleased whether the command changes what a line of the commitments states */
export function* hostProblems(
  site: Site,
  survey: Survey,
  host: string,
  files: readonly HostFile[],
  isReleased: (commitment: string) => boolean,
): Generator<string> {
  const state = survey.states.get(host)!;
  const { backup } = site.description;
  const active = [...state.running, ...state.starting];
  const path = posix.join(site.directories(host).config, COMMITMENTS);
  if (!state.hasSystemd) yield "systemd does not run there.";
  if (state.clockSkewMs > MAX_CLOCK_SKEW_MS) {
    yield `its clock is ${Math.round(state.clockSkewMs / 1000)} s from this machine's. Synchronize both.`;
  }
  if (!isDeployed(state) && active.length > 0) {
    yield `the cluster runs there, but ${path} is missing. Was directories.config changed?`;
  }
  for (const { host: name, port, server } of portsOf(site.description)) {
    if (name === host && !active.includes(server) && state.listeningPorts.includes(port)) {
      yield `port ${port}, which ${server} needs, is in use.`;
    }
  }
  if (state.lacksBackupLocation && serversOn(site, host).some(({ set }) => set)) {
    yield `${backup!.location} (backup.location) is not a directory on this host. Mount it on every host.`;
  }
  // A cluster that already keeps its backups there must stay deployable; `rmq cluster backup` warns of it.
  const isHabit = [...survey.states.values()].some(({ localBackups }) => localBackups === "used");
  if (!isHabit) yield* localBackupProblem(site, host, state);
  // The other hosts vouch for what has changed while this one was away.
  const latest = latestRevision(survey);
  if (latest?.hosts.includes(host) && (revisionIn(state.files.config)?.number ?? 0) < latest.number) return;
  const contentOf = (name: string) => files.find((file) => file.name === name)!.content;
  // A rotation trusts the authority that the host was deployed with.
  const authorities = certificatesIn(contentOf("ca.pem")).map((one) =>
    new X509Certificate(one).fingerprint256
  );
  const kept = [...contentOf(COMMITMENTS).split("\n"), ...authorities.map((one) => `authority ${one}`)];
  for (const line of commitmentsOn(state).filter((one) => !kept.includes(one) && !isReleased(one))) {
    yield `it was deployed with "${line}", which deploy can't change. Restore that in the folder, or use ` +
      `\`rmq cluster replace\`, \`remove\` or \`rotate\`, or make the change by hand and delete that line from ${path}.`;
  }
  for (const name of changedSecrets(state, files)) {
    yield `secrets/${name} is not the one that it was deployed with, and would lock its servers out. ` +
      "Restore it, or get it with `rmq cluster fetch`. `rmq cluster rotate` replaces secrets.";
  }
}

function* changedSecrets(state: HostState, files: readonly HostFile[]): Generator<string> {
  const keysIn = (text = "") => text.split(/\s+/).filter((key) => key !== "");
  const [keyInUse] = keysIn(state.files.config.get("password.key"));
  const keys = keysIn(files.find(({ name }) => name === "password.key")!.content);
  if (keyInUse !== undefined && !keys.includes(keyInUse)) yield "password.key";
  const isLockedOut = files.filter(({ name }) => name.endsWith(".properties")).some(({ name, content }) => {
    const [before, after] = [state.files.config.get(name), content].map(innerCredentialsIn);
    return before?.accessKey === after?.accessKey && before?.secretKey !== after?.secretKey;
  });
  if (isLockedOut) yield "inner.secret";
}

export function innerCredentialsIn(properties: string | undefined) {
  return jsonSetting(properties, "innerClientAuthenticationCredentials");
}

/** Undefined if the key is missing or holds no JSON. */
export function jsonSetting(properties: string | undefined, key: string): Record<string, string> | undefined {
  try {
    return JSON.parse(settingsIn(properties).get(key) ?? "") ?? undefined;
  } catch {
    // A deployment replaces such a file.
    return undefined;
  }
}

/** @throws Error unless the hosts that don't answer have been part of the cluster, and it can serve without them */
export function requireEnoughHosts(site: Site, survey: Survey): void {
  const { states, unreachable } = survey;
  const known = latestRevision(survey)?.hosts;
  const hasCluster = [...states.values()].some(isDeployed);
  const errors = [...unreachable.values()].join("\n");
  if (unreachable.size > 0 && !hasCluster) throw new Error(errors);
  for (const [host, error] of unreachable) if (known?.includes(host) === false) throw new Error(error);
  if (unreachable.size === 0 || !hasFailover(site.description)) return;
  const { nameServers, sets } = site.description;
  const left = (hosts: readonly string[]) => hosts.filter((host) => states.has(host)).length;
  if (left(nameServers) > nameServers.length / 2 && sets.every(({ hosts }) => left(hosts) >= 2)) return;
  const lost = [...unreachable.keys()];
  const replace = rmqCommand`cluster replace FOLDER ${lost.flatMap((host) => [host, "NEW"])} --accept-loss`;
  throw new Error([
    errors,
    `Without ${
      lost.join(" and ")
    } the cluster can't serve. If a host can return, start it: nothing is lost then.`,
    ...stakesOf(site, lost),
    `If they are gone for good, run \`${replace}\` with empty machines.`,
  ].join("\n"));
}

/** What is lost with these hosts' disks, for each set that has no full copy elsewhere. */
export function stakesOf({ description }: Site, lost: readonly string[]): string[] {
  return description.sets.flatMap(({ name, hosts }) => {
    const left = hosts.filter((host) => !lost.includes(host));
    if (left.length === 0) return `${name} loses all its messages, unless a backup or a disk has them.`;
    if (!hasFailover(description) || hosts.length - left.length < 2) return [];
    return `${name} keeps what is on ${left.join(" and ")}. If that was out of sync, the set loses the ` +
      "messages that were acknowledged since.";
  });
}

/** Backups on a host's own disk are lost with it, and no other host can restore them. */
export function* localBackupProblem(
  site: Site,
  host: string,
  { localBackups }: HostState,
): Generator<string> {
  const { backup, hosts } = site.description;
  if (localBackups === undefined || hosts.length === 1 || !serversOn(site, host).some(({ set }) => set)) {
    return;
  }
  yield `${backup!.location} (backup.location) is on this host's own disk. Mount it on every host.`;
}
