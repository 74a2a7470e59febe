// SPDX-License-Identifier: Apache-2.0
/** Checks a host, and decides what a deployment changes there. */
import { commitmentOfSet, COMMITMENTS } from "./commitments.ts";
import { hasFailover, portsOf } from "./description.ts";
import type { Generated, HostFile } from "./generate.ts";
import type { Host, HostState } from "./host.ts";
import { ETCD_PACKAGES, isRecentEtcd, NOT_THE_EXECUTABLE, type Program } from "./programs.ts";
import type { Server } from "./servers.ts";

const MAX_CLOCK_SKEW_MS = 60_000;
const SHOWN_FILES = 8;

export interface HostPlan {
  readonly host: Host;
  readonly programs: readonly Program[];
  readonly files: readonly HostFile[];
  readonly starts: readonly Server[];
  readonly restarts: readonly Server[];
  /** The servers that were never installed here. */
  readonly added: readonly Server[];
  /** The servers that an interrupted deployment has added, but not given the cluster's users. */
  readonly lackingUsers: readonly Server[];
  readonly withLog: readonly Server[];
  /** The brokers whose stores are given to the account. */
  readonly takeOvers: readonly Server[];
  readonly warnings: readonly string[];
  readonly hasEtcdData: boolean;
}

/** What this machine can copy to hosts. */
export interface LocalPrograms {
  readonly rmq: Program | undefined;
  readonly etcd: Program | undefined;
}

/** @throws Error that names every problem of the host */
export async function planHost(host: Host, generated: Generated, local: LocalPrograms): Promise<HostPlan> {
  const own = generated.hostFiles.filter((file) => file.host === host.name);
  const commitments = own.find(({ name }) => name === COMMITMENTS)!.content.split("\n");
  const state = await host.inspect(own);
  const problems = [...problemsOf(host, state, commitments)];
  const programs: Program[] = [];
  if (state.rmqDigest === undefined) {
    if (local.rmq === undefined) problems.push(`rmq is missing, and ${NOT_THE_EXECUTABLE}`);
    else programs.push(local.rmq);
  }
  const hasEtcd = state.etcdVersion !== undefined && isRecentEtcd(state.etcdVersion);
  if (!hasEtcd && host.servers.some(({ kind }) => kind === "etcd")) {
    if (state.etcdVersion === undefined && local.etcd !== undefined) programs.push(local.etcd);
    else problems.push(`etcd is ${state.etcdVersion ?? "missing"}. ${ETCD_PACKAGES}.`);
  }
  if (problems.length > 0) throw new Error(problems.map((problem) => `${host.name}: ${problem}`).join("\n"));

  const readers = state.changedFiles.flatMap((file) => file.readers.map(({ name }) => name));
  const outdated = host.servers.filter((server) =>
    state.marked.includes(server) || readers.includes(server.name)
  );
  const restarts = outdated.filter((server) => state.running.includes(server));
  // A server that is still starting may be recovering its store, and is left alone if nothing changed.
  const starts = host.servers.filter((server) =>
    state.stopped.includes(server) || (outdated.includes(server) && !restarts.includes(server))
  );
  const warnings = state.strayUnits.map((unit) => `has ${unit}, which cluster.yml lacks. It is left alone.`);
  if (local.rmq && state.rmqDigest && state.rmqDigest !== local.rmq.digest) {
    warnings.push("keeps another executable than this one. `rmq cluster upgrade` replaces it.");
  }
  const isNew = state.commitments.length === 0;
  const { changedFiles: files, hasEtcdData, lackingUsers, withLog } = state;
  const added = host.servers.filter(({ set }) =>
    isNew || (set && !state.commitments.includes(commitmentOfSet(set)))
  );
  const takeOvers = state.withForeignStore.filter((server) => starts.includes(server));
  return {
    host,
    programs,
    files,
    starts,
    restarts,
    added,
    lackingUsers,
    withLog,
    takeOvers,
    warnings,
    hasEtcdData,
  };
}

function* problemsOf(host: Host, state: HostState, commitments: readonly string[]): Generator<string> {
  if (!state.hasSystemd) yield "systemd does not run there.";
  if (state.clockSkewMs > MAX_CLOCK_SKEW_MS) {
    yield `its clock is ${Math.round(state.clockSkewMs / 1000)} s from this machine's. Synchronize both.`;
  }
  const file = host.configPath(COMMITMENTS);
  if (state.commitments.length === 0 && state.stopped.length < host.servers.length) {
    yield `the cluster runs there, but ${file} is missing. Was directories.config changed?`;
  }
  for (const line of state.commitments.filter((one) => !commitments.includes(one))) {
    yield `it was deployed with "${line}", which deploy can't change. Restore that in the folder, or make ` +
      `the change by hand and delete that line from ${file}.`;
  }
  for (const { host: name, port, server } of portsOf(host.site.description)) {
    const isNeeded = name === host.name && state.stopped.some((stopped) => stopped.name === server);
    if (isNeeded && state.listeningPorts.includes(port)) {
      yield `port ${port}, which ${server} needs, is in use.`;
    }
  }
}

/**
 * The first member to register becomes master, and the others then set aside what it lacks. So in a set that has
 * a log, the members start one after the other: the first one with a log, and the rest once there is a master.
 * @returns the brokers that must wait
 */
export function laterStarts(plans: readonly HostPlan[]): Server[] {
  if (!hasFailover(plans[0].host.site.description)) return [];
  const withLog = plans.flatMap((plan) => plan.withLog);
  const imported = plans.flatMap((plan) => [...plan.added, ...plan.takeOvers]);
  return plans.flatMap(({ starts }) => starts).filter((server) => {
    const rank = ({ host }: Server) => server.set!.hosts.indexOf(host);
    const [first] = withLog.filter(({ set }) => set === server.set).sort((a, b) => rank(a) - rank(b));
    // A member that has served this set may be needed for an election.
    return first !== undefined && first !== server &&
      (!withLog.includes(server) || imported.includes(server));
  });
}

export function planLines({ programs, files, takeOvers, starts, restarts }: HostPlan): string[] {
  const line = (verb: string, items: readonly { name: string }[]) =>
    items.length === 0 ? [] : [`${verb} ${items.map(({ name }) => name).join(", ")}`];
  return [
    ...programs.map(({ file, path }) => `copy ${file} to ${path}`),
    ...files.length > SHOWN_FILES ? [`write ${files.length} files`] : line("write", files),
    ...line("take over the store of", takeOvers),
    ...line("start", starts),
    ...line("restart", restarts),
  ];
}
