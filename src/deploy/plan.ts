// SPDX-License-Identifier: Apache-2.0
/** Decides what a deployment changes. It asks no host, and changes nothing. */
import { compareVersions } from "../base/version.ts";
import { commitmentOfSet } from "./commitments.ts";
import { hasFailover } from "./description.ts";
import type { Generated, HostFile } from "./generate.ts";
import { commitmentsOn, type HostState, isDeployed, needs, type Survey } from "./host_state.ts";
import { isMirrorUnit, mirrorOfFile } from "./mirrors.ts";
import type { Program } from "./programs.ts";
import { hostProblems, requireEnoughHosts, stakesOf } from "./refusals.ts";
import { type Server, serversOf } from "./servers.ts";
import type { Site } from "./site.ts";
import { catchUpUnitNameOf, unitNameOf } from "./units.ts";
import { chooseEtcd, chooseRmq, type LocalPrograms, versionWarnings } from "./versions.ts";

export interface HostPlan {
  readonly name: string;
  readonly state: HostState;
  readonly servers: readonly Server[];
  readonly programs: readonly Program[];
  /** The files that differ from the host's. */
  readonly files: readonly HostFile[];
  /** Stopped servers, and those that can't serve until they have started again. */
  readonly starts: readonly Server[];
  readonly restarts: readonly Server[];
  /** The servers that were never installed here. */
  readonly added: readonly Server[];
  /** The brokers whose stores are given to the account. */
  readonly takeOvers: readonly Server[];
  /** Units of backups and mirrors that the description does not have. */
  readonly obsoleteUnits: readonly string[];
  /** The configuration and secrets of mirrors that the description does not have. */
  readonly obsoleteFiles: readonly string[];
}

export interface Plan {
  readonly site: Site;
  /** The plans of the hosts that answer. */
  readonly hosts: readonly HostPlan[];
  readonly absent: readonly string[];
  /** Empty members of etcd that join those which have data. */
  readonly rejoins: readonly Server[];
  /** etcd has lost the data of most members, so all begin empty. */
  readonly rebuildsEtcd: boolean;
  /** Brokers that start only once another member of their set serves its log. */
  readonly laterStarts: readonly Server[];
  readonly warnings: readonly string[];
}

export interface PlanOptions {
  readonly programs: LocalPrograms;
  /** Whether the command changes what a line of a host's commitments states. */
  readonly isReleased?: (commitment: string) => boolean;
  /** The cluster may go on with what its remaining members have. */
  readonly acceptsLoss?: boolean;
  /** The name of a set whose units the command removes. */
  readonly removedSet?: string;
}

/** @throws Error that names every problem of the hosts */
export function planDeployment(site: Site, generated: Generated, survey: Survey, options: PlanOptions): Plan {
  requireEnoughHosts(site, survey);
  const servers = serversOf(site).filter(({ host }) => survey.states.has(host));
  const stateOf = ({ host }: Server) => survey.states.get(host)!;
  const members = servers.filter(({ kind }) => kind === "etcd");
  const empty = members.filter((member) => !stateOf(member).hasEtcdData);
  const hasMajority = members.length - empty.length > site.description.nameServers.length / 2;
  // Without a proof, etcd is being founded, and members that have started wait for the others.
  const rebuildsEtcd = !hasMajority &&
    members.some((member) => isDeployed(stateOf(member)) && !needs(stateOf(member), member, "proof"));
  // Controllers rebuild their records from the brokers, which go on serving unless one of them may be lost.
  const hasAllBrokers = servers.every((server) =>
    !server.set || stateOf(server).withIdentity.includes(server.name)
  );
  const mustStart = ({ kind }: Server) =>
    rebuildsEtcd && (options.acceptsLoss || kind === "etcd" || kind === "namesrv");
  const hosts = hostPlans(site, generated, survey, servers, mustStart, options);
  const away = site.description.nameServers.filter((host) => survey.unreachable.has(host));
  if (rebuildsEtcd && away.length > 0) {
    throw new Error(`etcd has no majority without ${away.join(" and ")}. Start that host, or replace it.`);
  }
  if (rebuildsEtcd && !hasAllBrokers && !options.acceptsLoss) {
    const lost = empty.map(({ host }) => host);
    const emptied = lost.filter((host) => !survey.states.get(host)?.withLog.length);
    throw new Error([
      `etcd has no data on ${
        lost.join(" and ")
      }, and so no majority. If such a disk can return, nothing is lost.`,
      ...stakesOf(site, emptied),
      "Otherwise pass --accept-loss: etcd begins empty, and each set goes on with its longest log.",
    ].join("\n"));
  }
  return {
    site,
    hosts,
    absent: [...survey.unreachable.keys()],
    rejoins: hasMajority ? empty : [],
    rebuildsEtcd,
    laterStarts: laterStarts(site, hosts),
    warnings: [...versionWarnings(survey), ...hosts.flatMap((host) => hostWarnings(site, host, options))],
  };
}

function hostPlans(
  site: Site,
  generated: Generated,
  survey: Survey,
  all: readonly Server[],
  mustStart: (server: Server) => boolean,
  { programs, isReleased = () => false }: PlanOptions,
): HostPlan[] {
  const problems: string[] = [];
  const plans = Array.from(survey.states, ([name, state]): HostPlan => {
    const servers = all.filter(({ host }) => host === name);
    const own = generated.hostFiles.filter(({ host }) => host === name);
    const choices = [chooseRmq(survey, name, programs)];
    if (servers.some(({ kind }) => kind === "etcd")) {
      choices.push(chooseEtcd(survey, name, site.description.nameServers, programs));
    }
    const found = [
      ...hostProblems(site, survey, name, own, isReleased),
      ...choices.flatMap((one) => one.problem ?? []),
    ];
    problems.push(...found.map((problem) => `${name}: ${problem}`));

    const files = own.filter((file) => state.files[file.place].get(file.name) !== file.content);
    const readers = files.flatMap((file) => file.readers.map(({ name }) => name));
    if (files.some(({ name }) => /^(server|own)\.pem$/.test(name)) && !consoleReloads(state)) {
      readers.push("namesrv");
    }
    const isOutdated = (server: Server) => readers.includes(server.name) || needs(state, server, "restart");
    const starts = servers.filter((server) => {
      if (mustStart(server) || (server.kind === "etcd" && !state.hasEtcdData)) return true;
      // A server that is still starting may be recovering its store, and is left alone if nothing changed.
      return state.starting.includes(server.name) ? isOutdated(server) : !state.running.includes(server.name);
    });
    return {
      name,
      state,
      servers,
      programs: choices.flatMap(({ program }) => program ?? []),
      files,
      starts,
      restarts: servers.filter((server) => isOutdated(server) && !starts.includes(server)),
      added: servers.filter(({ set }) =>
        !isDeployed(state) || (set && !commitmentsOn(state).includes(commitmentOfSet(set)))
      ),
      takeOvers: starts.filter((server) => state.withForeignStore.includes(server.name)),
      obsoleteUnits: [...state.files.systemd.keys()].sort().reverse()
        .filter((unit) => isRemovable(unit) && !own.some((file) => file.name === unit)),
      obsoleteFiles: [...state.files.config.keys()].filter((file) =>
        mirrorOfFile(file) !== undefined && !own.some((one) => one.name === file) &&
        !servers.some((server) => file.startsWith(`${server.name}.needs-`))
      ),
    };
  });
  if (problems.length > 0) throw new Error(problems.join("\n"));
  return plans;
}

/** Before 0.3.0, the console in a name server read its certificate only at the start. */
const consoleReloads = ({ rmq }: HostState) => compareVersions(rmq?.build?.version ?? "0.0.0", "0.3.0") >= 0;

/** A set may be named `backup` too, so the dots count. */
const isBackupUnit = (unit: string) => /^[^.]+\.[^.]+\.backup\.(service|timer)$/.test(unit);

/** A deployment removes such a unit once the description lacks it. */
const isRemovable = (unit: string) => isBackupUnit(unit) || isMirrorUnit(unit);

function hostWarnings(site: Site, { name, state, servers }: HostPlan, options: PlanOptions): string[] {
  const { programs: { rmq }, removedSet = "" } = options;
  const expected = [...servers, { name: removedSet }].map((server) => unitNameOf(site, server))
    .concat(catchUpUnitNameOf(site));
  const strays = [...state.files.systemd.keys()]
    .filter((unit) => unit.endsWith(".service") && !isRemovable(unit) && !expected.includes(unit));
  return [
    ...strays.map((unit) => `${name} has ${unit}, which cluster.yml lacks. It is left alone.`),
    ...rmq && state.rmq && state.rmq.digest !== rmq.digest
      ? [`${name} keeps another executable than this one. \`rmq cluster upgrade\` replaces it.`]
      : [],
  ];
}

/**
 * With failover, the first member to register becomes master, and the others then set aside what it lacks. So in a
 * set that has a log, the first member with a log starts before the rest; in a set that was removed, its last master.
 * A classic master without a log copies its slave's, but begins a new one if it finds no slave.
 */
function laterStarts(site: Site, hosts: readonly HostPlan[]): Server[] {
  const stateOf = ({ host }: Server) => hosts.find(({ name }) => name === host)!.state;
  const hasLog = (server: Server) => stateOf(server).withLog.includes(server.name);
  const rank = ({ set, host }: Server) => set!.hosts.indexOf(host);
  const turn = (server: Server) => stateOf(server).lastMasters.includes(server.name) ? -1 : rank(server);
  const withLog = hosts.flatMap(({ servers }) => servers).filter(hasLog).sort((a, b) => turn(a) - turn(b));
  return hosts.flatMap(({ starts }) => starts).filter((server) => {
    const first = withLog.find(({ name }) => name === server.name);
    if (first === undefined || first === server) return false;
    if (!hasFailover(site.description)) return rank(server) === 0;
    // A member that has served this set may be needed for an election.
    const state = stateOf(server);
    return !(hasLog(server) && state.withIdentity.includes(server.name) &&
      !state.withForeignStore.includes(server.name));
  });
}
