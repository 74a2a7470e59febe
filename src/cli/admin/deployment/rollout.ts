// SPDX-License-Identifier: Apache-2.0
/** What `deploy`, `restart` and `upgrade` share: the hosts, rolling restarts, and the final check. */
import { setTimeout } from "node:timers/promises";
import { messageOf } from "../../../base/message_of.ts";
import { printable } from "../../../base/text/printable.ts";
import { parseDuration } from "../../../base/text/time_text.ts";
import { UsageError } from "../../../base/usage_error.ts";
import { clusterChecks } from "../../../admin/checks/cluster_checks.ts";
import { describeClusterFinding } from "../../../admin/checks/cluster_findings.ts";
import type { Options } from "../../command/args.ts";
import type { Surroundings } from "../../command/command.ts";
import type { Output } from "../../command/output.ts";
import { type Context, yesOption } from "../command.ts";
import { checksOf, printChecks } from "../doctor/report.ts";
import { clusterSecurity } from "../doctor/security.ts";
import { describeSecurityFinding } from "../doctor/security_findings.ts";
import { describeProbeFinding } from "../probe/findings.ts";
import { probeFindings } from "../probe/probe.ts";
import { asAdministrator } from "./administrator.ts";
import { type BrokerSet, hasFailover } from "./description.ts";
import { Host } from "./host.ts";
import { RunningCluster } from "./readiness.ts";
import { type Server, titleOf } from "./servers.ts";
import type { Site } from "./site.ts";
import { Ssh, sshOptions } from "./ssh.ts";

export const rolloutOptions = {
  ...sshOptions,
  wait: { value: "TIME", help: "How long one step may take, such as catching up (default 5m)" },
  pause: {
    value: "TIME",
    help: "Time that clients get to poll their routes after a master\nhas moved (default 35s)",
  },
  ...yesOption,
} as const satisfies Options;

type RolloutContext = Pick<Context<typeof rolloutOptions>, "given" | "out" | "surroundings">;

function durationOption(option: string, text: string): number {
  const ms = parseDuration(text);
  if (ms === undefined || ms > 86_400_000) {
    throw new UsageError(`${option} takes a time such as 30s, up to a day, not ${text}.`);
  }
  return ms;
}

export function withRollout<T>(site: Site, context: RolloutContext, use: (rollout: Rollout) => Promise<T>) {
  const { given, surroundings } = context;
  const waitMs = durationOption("--wait", given.wait ?? "5m");
  const pauseMs = durationOption("--pause", given.pause ?? "35s");
  const stop = new AbortController();
  void surroundings.stopRequested.then(() =>
    stop.abort(new Error("interrupted. Repeat the command to go on."))
  );
  const ssh = new Ssh(given, surroundings, waitMs, stop.signal);
  const hosts = site.description.hosts.map((name) => new Host(site, name, ssh));
  return asAdministrator(site, (cluster) => {
    return use(new Rollout(new RunningCluster(site, cluster, waitMs, stop.signal), hosts, pauseMs, context));
  });
}

export class Rollout {
  readonly #pauseMs: number;
  readonly #out: Output;
  readonly #surroundings: Surroundings;
  /** When this command last moved or restarted a master. */
  #lastChangeMs = -Infinity;

  constructor(
    readonly running: RunningCluster,
    readonly hosts: readonly Host[],
    pauseMs: number,
    context: RolloutContext,
  ) {
    this.#pauseMs = pauseMs;
    this.#out = context.out;
    this.#surroundings = context.surroundings;
  }

  untilWhole(): Promise<void> {
    return this.#wait((onWait) => this.running.untilWhole(onWait));
  }

  untilMaster(set: BrokerSet): Promise<void> {
    return this.#wait((onWait) => this.running.untilMaster(set, onWait));
  }

  async #wait(wait: (onWait: (reason: string) => void) => Promise<void>): Promise<void> {
    const { showProgress } = this.#surroundings;
    try {
      await wait((reason) => showProgress?.(`Waiting: ${printable(reason)}`.slice(0, 78)));
    } catch (cause) {
      this.running.stop.throwIfAborted();
      const units = `rmq-${this.running.site.description.name}.*`;
      throw new Error(`${messageOf(cause)}\nSee \`journalctl -u '${units}'\` on that host.`, { cause });
    } finally {
      showProgress?.("");
    }
  }

  /**
   * Restarts one server at a time, each only while all others serve, and leaves every master on its first host.
   */
  async restart(servers: readonly Server[]): Promise<void> {
    await this.untilWhole();
    for (const kind of ["etcd", "namesrv"]) {
      for (const server of servers.filter((one) => one.kind === kind)) await this.#restartOne(server);
    }
    for (const set of this.running.site.description.sets) {
      await this.#restartSet(set, servers.filter(({ name }) => name === set.name));
    }
  }

  /** Prints what `rmq doctor --probe` finds in the cluster, without the checks that pass. @returns the status */
  async check(): Promise<number> {
    const cluster = this.running.cluster.asking();
    const findings = [
      ...checksOf(await clusterChecks(cluster), describeClusterFinding),
      ...checksOf(await clusterSecurity(cluster), describeSecurityFinding),
    ];
    const warnings = Map.groupBy(findings.filter(({ state }) => state === "warning"), ({ code }) => code);
    const checks = [
      ...findings.filter(({ state }) => state === "problem"),
      ...Array.from(warnings.values(), ([first]) => first),
      ...checksOf(await probeFindings(cluster), describeProbeFinding),
    ];
    await this.#out.line();
    await printChecks(checks, this.#out, this.#surroundings);
    if (warnings.size > 0) {
      await this.#out.line("Each kind of warning is shown once; `rmq doctor` lists all.");
    }
    return checks.some(({ state }) => state === "problem") ? 1 : 0;
  }

  async #restartSet(set: BrokerSet, members: readonly Server[]): Promise<void> {
    const canElect = hasFailover(this.running.site.description);
    const pending = [...members];
    while (pending.length > 0) {
      // Asked each time, because an election may come between.
      const master = await this.running.masterOf(set);
      const next = pending.find(({ host }) => host !== master) ?? pending[0];
      // A former master forwards the sends of clients with an old route. Without that, as in classic sets and
      // older versions, clients retry on another set, whose master they must know by then.
      const changedAgoMs = next.host === master
        ? performance.now() - this.#lastChangeMs
        : await this.running.steppedDownAgoMs(set, next.host) ?? Infinity;
      if (changedAgoMs < this.#pauseMs) await this.#letClientsPoll(this.#pauseMs - changedAgoMs);
      else if (next.host === master && canElect) {
        await this.#handOver(set, set.hosts.find((host) => host !== master)!);
      } else {
        pending.splice(pending.indexOf(next), 1);
        await this.#restartOne(next);
        if (next.host === master) this.#lastChangeMs = performance.now();
      }
    }
    if (await this.running.masterOf(set) !== set.hosts[0]) await this.#handOver(set, set.hosts[0]);
  }

  async #handOver(set: BrokerSet, host: string): Promise<void> {
    await this.#out.line(`Moving the master of ${set.name} to ${host}`);
    await this.running.moveMaster(set, host);
    this.#lastChangeMs = performance.now();
  }

  async #letClientsPoll(restMs: number): Promise<void> {
    await this.#out.line(`Waiting ${Math.ceil(restMs / 1000)} s for clients to poll their routes`);
    // `untilWhole` reports an interruption.
    await setTimeout(restMs, undefined, { signal: this.running.stop }).catch(() => {});
    await this.untilWhole();
  }

  async #restartOne(server: Server): Promise<void> {
    await this.#out.line(`Restarting ${titleOf(server)}`);
    await this.hosts.find(({ name }) => name === server.host)!.restart(server);
    await this.untilWhole();
  }
}
