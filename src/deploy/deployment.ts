// SPDX-License-Identifier: Apache-2.0
/** Brings the hosts to what a description says. Every command that changes a cluster ends with this. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";
import type { Cluster } from "../admin/cluster.ts";
import { CONFIG_BUNDLES_NAMESPACE } from "../protocol/headers/name_server.ts";
import { handOverCatalog, movesCatalog, recoverCatalog } from "./catalog.ts";
import { asAdministrator, asInnerUser } from "./administrator.ts";
import { descriptionFile, descriptionOf, hasFailover, readDocument } from "./description.ts";
import { rejoinEtcd } from "./etcd_members.ts";
import type { Fleet } from "./fleet.ts";
import { generate, type Generated, type HostFile, writeGenerated } from "./generate.ts";
import type { Host } from "./host.ts";
import { needs, settingsIn, type Survey } from "./host_state.ts";
import { unfinishedIn } from "./journal.ts";
import {
  copyUsers,
  deleteFormerInnerUsers,
  planUserCopy,
  setAdministratorPassword,
  type UserCopy,
} from "./new_users.ts";
import { nameServerAt, sealedBundle } from "./config_bundles.ts";
import { type HostPlan, type Plan, planDeployment, type PlanOptions } from "./plan.ts";
import { absenceWarnings, planLines } from "./plan_text.ts";
import { Repairs } from "./repairs.ts";
import {
  folderRevision,
  latestRevision,
  noteRevisions,
  requireCurrent,
  REVISION_ON_HOST,
} from "./revision.ts";
import { type Rollout, rolloutOn } from "./rollout.ts";
import { ADMIN_SECRET } from "./secrets.ts";
import { configFileOf, isAmong, type Server, titleOf } from "./servers.ts";
import { backUpSet } from "./set_backup.ts";
import { addressAt, hostsSite, type Site } from "./site.ts";
import { onEach } from "./ssh.ts";
import { ETCD_JOINED, unitNameOf } from "./units.ts";

/** How long a server may take to settle before it counts as not serving. */
const MAX_GRACE_MS = 20_000;

/** A description, and the text that it was read from. */
export interface Described {
  readonly site: Site;
  readonly text: string;
}

/** @param text in place of the folder's `cluster.yml` @throws Error that names the file and the key */
export function describedIn(folder: string, text?: string): Described {
  const file = descriptionFile(folder);
  const data = text === undefined ? readDocument(folder).toJS() : parse(text);
  return { site: hostsSite(folder, descriptionOf(data, file)), text: text ?? readFileSync(file, "utf8") };
}

/** Locks and inspects the hosts. @throws Error if the folder is older than what they have */
export async function surveyCurrent(fleet: Fleet, { site, text }: Described): Promise<Survey> {
  const survey = await fleet.survey(site);
  requireCurrent(survey, folderRevision(site.folder, text));
  return survey;
}

export interface DeploymentOptions extends PlanOptions {
  /** Deploy although the hosts have a later revision. */
  readonly overwrites?: boolean;
  /** Restart the servers with changed files all at once. */
  readonly isForced?: boolean;
  /** Hosts that have left the description, and whose members are forgotten. */
  readonly departed?: readonly string[];
}

export class Deployment {
  readonly #userCopy: UserCopy;
  readonly #movesCatalog: boolean;
  /** Running servers that have yet to restart with their new files. */
  #pending: Server[];

  private constructor(
    readonly fleet: Fleet,
    readonly described: Described,
    readonly generated: Generated,
    readonly survey: Survey,
    readonly plan: Plan,
    readonly options: DeploymentOptions,
  ) {
    this.#userCopy = planUserCopy(plan);
    this.#movesCatalog = movesCatalog(plan);
    this.#pending = plan.hosts.flatMap(({ restarts }) => restarts);
  }

  /** Changes neither the folder nor the hosts. @throws Error */
  static async plan(fleet: Fleet, described: Described, options: DeploymentOptions): Promise<Deployment> {
    const { site } = described;
    const generated = await generate(site);
    const survey = options.overwrites ? await fleet.survey(site) : await surveyCurrent(fleet, described);
    return new Deployment(
      fleet,
      described,
      generated,
      survey,
      planDeployment(site, generated, survey, options),
      options,
    );
  }

  /** Shows the plan, and asks unless it is a dry run. @returns whether to go on */
  async propose(question: string): Promise<boolean> {
    const { fleet, plan } = this;
    for (const line of planLines(plan, this.#userCopy.targets)) await fleet.operator.line(line);
    for (const text of [...plan.warnings, ...absenceWarnings(plan.site, plan.absent, this.#pending)]) {
      fleet.operator.warn(text);
    }
    if (fleet.isDryRun) return false;
    await fleet.operator.confirm(question);
    return true;
  }

  async apply(): Promise<void> {
    const { site } = this.plan;
    const revision = await this.prepareHosts();
    // The servers of a rotation or a restore may know another password of the administrator.
    const { command, operand } = unfinishedIn(site.folder) ?? {};
    const resetsAccounts = command === "restore" || (command === "rotate" && operand === "secrets");
    // A server that lacks the catalog admits only the servers' own user.
    await (resetsAccounts || site.description.catalogSet !== undefined ? asInnerUser : asAdministrator)(
      site,
      async (cluster) => {
        const scope = {
          absent: this.plan.absent,
          knows: (broker: Server, host: string) => this.#knows(broker, host),
        };
        const rollout = rolloutOn(this.fleet, site, cluster, scope);
        const { running } = rollout;
        await this.#bringUp(rollout);
        if (command === "restore") await this.#recoverCatalog(rollout);
        if (resetsAccounts) {
          await setAdministratorPassword(
            running,
            readFileSync(join(site.folder, ADMIN_SECRET), "utf8").trim(),
          );
        }
        await copyUsers(this.#userCopy, running, this.fleet.operator);
        await onEach(this.plan.hosts, (plan) => this.#confirm(plan));
        for (const set of site.description.sets) {
          await rollout.wait((onWait) =>
            running.until(() => running.forgetMembers(set, this.options.departed ?? []), onWait)
          );
        }
        if (this.#movesCatalog) await this.#moveCatalog(rollout);
        await this.#restart(rollout, this.#pending);
        await rollout.returnMasters();
        // Only a broker that has restarted has registered with the new name servers.
        if (this.options.acceptsLoss && hasFailover(site.description)) await this.#recoverAfterLoss(rollout);
        if (resetsAccounts) await deleteFormerInnerUsers(running);
        await running.withRetries(() => this.#leaveBundles(cluster, revision));
        if (site.description.backup !== undefined) await this.#backUpNewSets(rollout);
      },
    );
    await onEach(this.plan.hosts, (plan) => this.#schedule(plan));
  }

  /**
   * Gives the hosts the revision, the programs, and all files but the configuration and the unit of each server.
   * @returns the number of the revision
   */
  async prepareHosts(): Promise<number> {
    const { site, text } = this.described;
    writeGenerated(site, this.generated);
    this.fleet.operator.saveContext(site);
    await onEach(this.plan.hosts, (plan) => this.#copyPrograms(plan));
    const latest = latestRevision(this.survey);
    const { digest } = folderRevision(site.folder, text);
    // The digest leaves out certificates, and a host that is down takes only a later revision than its own.
    const revision = latest?.digest === digest && this.plan.absent.length === 0 ? latest : {
      number: (latest?.number ?? 0) + 1,
      digest,
      time: new Date().toISOString(),
      hosts: [...site.description.hosts],
      description: text,
    };
    noteRevisions(site.folder, [latest, revision]);
    await onEach(this.plan.hosts, async ({ name, servers, added, files, state }) => {
      const host = this.#host(name);
      await host.prepare(servers.filter(({ set }) => set !== undefined));
      await host.mark("proof", added);
      await host.mark("users", this.#userCopy.targets.filter((one) => one.host === name));
      const content = `${JSON.stringify(revision, null, 2)}\n`;
      const record: HostFile = { host: name, place: "config", name: REVISION_ON_HOST, content, readers: [] };
      await host.install([
        ...files.filter((file) => !servers.some((server) => this.#isOwnFile(server, file))),
        ...state.files.config.get(REVISION_ON_HOST) === content ? [] : [record],
      ]);
    });
    noteRevisions(site.folder, [revision]);
    return revision.number;
  }

  #restart(rollout: Rollout, servers: readonly Server[]): Promise<void> {
    return rollout.restart(servers, {
      apply: (server) => this.#installOwnFiles([server]),
      undo: (server) => this.#restoreOwnFiles(server),
    });
  }

  /** The new home restarts first, because a server that restarts needs its home. */
  async #moveCatalog(rollout: Rollout): Promise<void> {
    const { running } = rollout;
    const { site, cluster } = running;
    const { catalogSet } = site.description;
    await this.fleet.operator.line(`Moving the catalog to ${catalogSet}`);
    await running.withRetries(() => handOverCatalog(site, cluster));
    await this.#restart(rollout, this.#pending.filter(({ name }) => name === catalogSet));
    await this.#recoverCatalog(rollout);
  }

  #recoverCatalog({ running }: Rollout): Promise<string | undefined> {
    const warn = (text: string) => this.fleet.operator.warn(text);
    return running.withRetries(() => recoverCatalog(running.site, running.cluster, warn));
  }

  /** A survivor that lacks a change of the catalog has frozen it. */
  async #recoverAfterLoss(rollout: Rollout): Promise<void> {
    const source = await this.#recoverCatalog(rollout);
    if (source === undefined) return;
    this.fleet.operator.warn(
      `the catalog goes on with the copy of ${source}, which may lack the last changes. ` +
        "Repeat every recent deletion of a user or rule.",
    );
  }

  /** A set that takes the name of a removed one finds its location in use, and its timer would fail unnoticed. */
  async #backUpNewSets({ running }: Rollout): Promise<void> {
    const hosts = new Set(this.plan.hosts.map(({ name }) => name));
    for (const set of running.site.description.sets) {
      if (!this.#userCopy.targets.some(({ name }) => name === set.name)) continue;
      const problem = await backUpSet(this.fleet, running, set, { hosts });
      if (problem !== undefined) this.fleet.operator.warn(problem);
    }
  }

  /** Call once the other hosts serve with the same change. Also deletes the bundles that no host needs. */
  async #leaveBundles(cluster: Cluster, revision: number): Promise<void> {
    const { site, absent } = this.plan;
    const { nameServers, ports } = site.description;
    for (const present of nameServers.filter((host) => !absent.includes(host))) {
      const nameServer = nameServerAt(cluster, addressAt(site, present, ports.nameServer));
      for (const host of (await nameServer.listKv(CONFIG_BUNDLES_NAMESPACE))?.keys() ?? []) {
        if (!absent.includes(host)) await nameServer.deleteKv(CONFIG_BUNDLES_NAMESPACE, host);
      }
      for (const host of absent) {
        await nameServer.putKv(CONFIG_BUNDLES_NAMESPACE, host, sealedBundle(this.generated, host, revision));
      }
    }
  }

  async #copyPrograms({ name, programs }: HostPlan): Promise<void> {
    const host = this.#host(name);
    for (const program of programs) {
      await this.fleet.operator.line(`Copying ${program.name} to ${name}`);
      const line = await host.stage(program);
      if (program.version !== undefined && !line.split(" ").includes(program.version)) {
        await host.unstage(program);
        throw new Error(
          `${program.file} is ${line}, but the cluster runs ${program.version}. Upgrade it first.`,
        );
      }
      await host.adopt(program);
    }
  }

  /** Starts what is stopped, and repairs what does not serve, until the cluster is whole. */
  async #bringUp(rollout: Rollout): Promise<void> {
    const { hosts, rejoins, laterStarts, rebuildsEtcd, site } = this.plan;
    const { running } = rollout;
    if (rebuildsEtcd) await this.#resetEtcd();
    for (const { name, takeOvers } of hosts) {
      for (const server of takeOvers) await this.#host(name).takeOverStore(server);
    }
    const mirrors = hosts.flatMap((host) => host.starts).filter(({ kind }) => kind === "mirror");
    const starts = hosts.flatMap((host) => host.starts).filter((one) =>
      ![...rejoins, ...laterStarts, ...mirrors].includes(one)
    );
    await this.#start([...starts, ...this.options.isForced ? this.#pending : []]);
    for (const member of rejoins) await this.#rejoin(member);

    const repair = this.#repairer(rollout);
    for (const set of site.description.sets) {
      const later = laterStarts.filter(({ name }) => name === set.name);
      const withLog = hosts.filter(({ state }) => state.withLog.includes(set.name)).map(({ name }) => name);
      const electSurvivor = async () => {
        // The wait reports what keeps the controllers from answering.
        const host = this.options.acceptsLoss &&
          await running.electSurvivor(set, withLog).catch(() => undefined);
        if (host) await this.fleet.operator.line(`${set.name} goes on with the log on ${host}`);
        return Boolean(host) || await repair();
      };
      if (!hasFailover(site.description)) {
        if (later.length > 0) {
          await rollout.wait((onWait) => running.untilSlave(set, withLog, onWait), repair);
        }
      } else if (later.length > 0 || this.options.acceptsLoss) {
        await rollout.wait((onWait) => running.untilMaster(set, onWait), electSurvivor);
      }
      await this.#start(later);
    }
    await rollout.wait((onWait) => running.untilWhole(onWait), repair);
    // No request shows whether a mirror has started, so its unit must tell.
    for (const mirror of mirrors) {
      await this.fleet.operator.line(`Starting ${titleOf(mirror)}`);
      await this.#installOwnFiles([mirror]);
      await this.#host(mirror.host).restart(mirror);
    }
  }

  /** @returns a step that repairs what has not served for a while, and says whether it did anything */
  #repairer({ running }: Rollout): () => Promise<boolean> {
    const { hosts, rejoins, site } = this.plan;
    const servers = hosts.flatMap((host) => host.servers);
    const unproven = hosts.flatMap(({ servers, state }) =>
      servers.filter((one) => needs(state, one, "proof"))
    );
    const repairs = new Repairs(servers, unproven, Math.min(MAX_GRACE_MS, this.fleet.waitMs / 3));
    const rejoined = [...rejoins];
    return async () => {
      const problems = await running.problems();
      const lasting = repairs.lasting(problems, performance.now());
      const outdated = lasting.filter((server) => this.#pending.includes(server));
      const members = servers.filter(({ kind }) => kind === "etcd");
      const sound = members.filter((member) => !isAmong(problems.map(({ server }) => server), member));
      // A member that has once started on an empty disk has data, but can't run with it.
      const broken = lasting.find((one) => members.includes(one) && !rejoined.includes(one));
      if (outdated.length > 0) await this.#start(outdated.filter(({ kind }) => kind === outdated[0].kind));
      else if (
        broken && sound.length > site.description.nameServers.length / 2 &&
        !await this.#host(broken.host).isRunning(broken)
      ) {
        rejoined.push(broken);
        await this.#rejoin(broken, sound[0].host);
      } else return false;
      repairs.beginAnew();
      return true;
    };
  }

  /** The controllers stop first, so that none sees two different etcds. */
  async #resetEtcd(): Promise<void> {
    const ofKind = (kind: Server["kind"], { servers }: HostPlan) =>
      servers.filter((one) => one.kind === kind);
    await onEach(this.plan.hosts, (plan) => this.#host(plan.name).stop(ofKind("namesrv", plan)));
    await onEach(this.plan.hosts, async (plan) => {
      for (const etcd of ofKind("etcd", plan)) await this.#host(plan.name).resetEtcd(etcd);
    });
    await onEach(this.plan.hosts, (plan) => this.#host(plan.name).mark("proof", ofKind("etcd", plan)));
  }

  async #rejoin(
    member: Server,
    peer = this.plan.hosts.find(({ state }) => state.hasEtcdData)!.name,
  ): Promise<void> {
    await this.fleet.operator.line(`Joining etcd on ${member.host}`);
    await this.#installOwnFiles([member]);
    const file = this.generated.hostFiles.find(({ host, name }) =>
      host === member.host && name === configFileOf(member)
    );
    await rejoinEtcd(this.#host(member.host), file!, peer);
  }

  async #start(servers: readonly Server[]): Promise<void> {
    await onEach([...Map.groupBy(servers, ({ host }) => host)], async ([host, own]) => {
      await this.fleet.operator.line(`Starting ${own.map(({ name }) => name).join(", ")} on ${host}`);
      await this.#installOwnFiles(own);
      await this.#host(host).start(own);
    });
  }

  /** @param servers those of one host, which are about to start */
  async #installOwnFiles(servers: readonly Server[]): Promise<void> {
    await this.#host(servers[0].host).install(servers.flatMap((server) => this.#ownFiles(server)));
    this.#pending = this.#pending.filter((server) => !servers.includes(server));
  }

  async #restoreOwnFiles(server: Server): Promise<Server[]> {
    const { files } = this.#planOf(server).state;
    await this.#host(server.host).install(
      this.#ownFiles(server).map((file) => ({
        ...file,
        content: files[file.place].get(file.name) ?? file.content,
      })),
    );
    return [server];
  }

  /** Notes that the host's servers have served, with the cluster's users. */
  async #confirm({ name, servers, state }: HostPlan): Promise<void> {
    const host = this.#host(name);
    if (servers.some(({ kind }) => kind === "etcd")) {
      await host.install([{ host: name, place: "config", name: ETCD_JOINED, content: "", readers: [] }]);
    }
    await host.unmark("proof", servers);
    await host.unmark(
      "users",
      servers.filter((one) => needs(state, one, "users") || this.#userCopy.targets.includes(one)),
    );
  }

  async #schedule({ name, files, obsoleteUnits, obsoleteFiles }: HostPlan): Promise<void> {
    const timersIn = (some: readonly HostFile[]) =>
      some.filter((file) => file.host === name && file.name.endsWith(".timer")).map((file) => file.name);
    await this.#host(name).removeUnits(obsoleteUnits);
    await this.#host(name).deleteFiles(obsoleteFiles);
    await this.#host(name).enableCatchUp();
    await this.#host(name).startTimers(timersIn(this.generated.hostFiles), timersIn(files));
  }

  /** A broker learns of a new name server only when it restarts. */
  #knows(broker: Server, nameServer: string): boolean {
    const { site } = this.plan;
    const { state } = this.#planOf(broker);
    if (!isAmong(this.#pending, broker)) return true;
    // An interrupted replacement may have left the broker running with an older file than it has.
    if (this.options.departed?.length && needs(state, broker, "restart")) return false;
    const named = settingsIn(state.files.config.get(configFileOf(broker))).get("namesrvAddr")?.split(";");
    return named?.includes(addressAt(site, nameServer, site.description.ports.nameServer)) ?? false;
  }

  #ownFiles(server: Server): HostFile[] {
    return this.#planOf(server).files.filter((file) => this.#isOwnFile(server, file));
  }

  #isOwnFile(server: Server, { name }: HostFile): boolean {
    return name === configFileOf(server) || name === unitNameOf(this.plan.site, server);
  }

  #planOf({ host }: Server): HostPlan {
    return this.plan.hosts.find(({ name }) => name === host)!;
  }

  #host(name: string): Host {
    return this.fleet.host(this.plan.site, name);
  }
}
