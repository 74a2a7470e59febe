// SPDX-License-Identifier: Apache-2.0
/** The commands that change a cluster's hosts. */
import { printable } from "../../../base/text/printable.ts";
import { UsageError } from "../../../base/usage_error.ts";
import type { Surroundings } from "../../command/command.ts";
import { confirm } from "../../command/confirm.ts";
import type { Output } from "../../command/output.ts";
import { adminCommand } from "../command.ts";
import { accessFacts, saveContext } from "./administrator.ts";
import { readDescription } from "./description.ts";
import { hostsToRejoin, rejoinEtcd } from "./etcd_rejoin.ts";
import { generate, type Generated, writeGenerated } from "./generate.ts";
import type { Host } from "./host.ts";
import { copyUsers, planUserCopy, targetsOn, type UserCopy } from "./new_users.ts";
import { type HostPlan, laterStarts, planHost, planLines } from "./plan.ts";
import { localEtcd, localRmq, NOT_THE_EXECUTABLE } from "./programs.ts";
import { type Rollout, rolloutOptions, withRollout } from "./rollout.ts";
import { type Server, serversOf, titleOf } from "./servers.ts";
import { hostsSite } from "./site.ts";
import { onEach } from "./ssh.ts";

const operands = [{ name: "FOLDER" }];
const executableOption = {
  executable: { value: "FILE", help: "The rmq executable for the hosts (default: this one)" },
} as const;

const ROLLING =
  "Restarts one server at a time, hands a set's master over first, waits until every slave is " +
  "in sync again, and stops at the first problem.";

export const deployCommand = adminCommand({
  name: "deploy",
  summary: "Install and start a described cluster on its hosts, over ssh",
  help: "Regenerates the files, checks every host and shows its plan. Then it copies what differs, starts " +
    "what is stopped, restarts one at a time the servers whose files changed, moves each master to its " +
    "set's first host, and checks the cluster like `rmq doctor --probe`. Hosts that lack rmq or etcd get " +
    "this machine's. It can be repeated after a failure, and deletes nothing. See docs/deploy/production.md.",
  isLocal: true,
  operands,
  options: {
    ...executableOption,
    "dry-run": { help: "Only check the hosts and show the plan" },
    ...rolloutOptions,
  },
  examples: [
    ["cluster deploy prod", "Bring the hosts to what prod/cluster.yml describes"],
    ["cluster deploy prod --ssh-user ubuntu --dry-run", "Show what that would change"],
  ],
  async run(context) {
    const { given, operands: [folder], out, surroundings } = context;
    const site = hostsSite(folder, readDescription(folder));
    const generated = await generate(site);
    writeGenerated(site, generated);
    saveContext(site, surroundings);
    const programs = { rmq: localRmq(given.executable, surroundings), etcd: localEtcd(surroundings) };
    return await withRollout(site, context, async (rollout) => {
      const plans = await onEach(rollout.hosts, (host) => planHost(host, generated, programs));
      const userCopy = planUserCopy(plans);
      await printPlans(plans, userCopy, out, surroundings);
      if (given["dry-run"]) return 0;
      await confirm(surroundings, given.yes, `Deploy ${site.description.name}`);
      await onEach(plans, (plan) => install(plan, userCopy, out));
      await start(plans, generated, rollout, out);
      await rollout.untilWhole();
      if (userCopy !== undefined) await copyUsers(userCopy, rollout, out);
      await rollout.restart(plans.flatMap(({ restarts }) => restarts));
      const status = await rollout.check();
      await out.line();
      await out.facts(accessFacts(site));
      return status;
    });
  },
});

async function printPlans(
  plans: readonly HostPlan[],
  userCopy: UserCopy | undefined,
  out: Output,
  { complain }: Surroundings,
): Promise<void> {
  for (const plan of plans) {
    const rejoin = hostsToRejoin(plans).includes(plan.host) ? ["join etcd as a new member"] : [];
    const copies = targetsOn(plan.host.name, userCopy).map(({ name }) => `copy the users to ${name}`);
    const lines = [...planLines(plan), ...rejoin, ...copies];
    await out.line(`${plan.host.name}:${lines.map((line) => `\n  ${line}`).join("") || " up to date"}`);
    for (const warning of plan.warnings) complain(`warning: ${plan.host.name} ${printable(warning)}\n`);
  }
}

async function install(
  { host, programs, files, takeOvers, starts, restarts }: HostPlan,
  userCopy: UserCopy | undefined,
  out: Output,
): Promise<void> {
  for (const program of programs) {
    await out.line(`Copying ${program.name} to ${host.name}`);
    await host.stage(program);
    await host.adopt(program);
  }
  // Also without files: an interrupted run may not have told systemd of them.
  if (files.length + starts.length + restarts.length > 0) {
    await host.install(files, targetsOn(host.name, userCopy));
  }
  for (const server of takeOvers) await host.takeOverStore(server);
}

async function start(
  plans: readonly HostPlan[],
  generated: Generated,
  rollout: Rollout,
  out: Output,
): Promise<void> {
  const rejoining = hostsToRejoin(plans);
  const later = laterStarts(plans);
  const startEach = (isDue: (server: Server, host: Host) => boolean) =>
    onEach(plans, async ({ host, starts }) => {
      const servers = starts.filter((server) => isDue(server, host));
      if (servers.length === 0) return;
      await out.line(`Starting ${servers.map(({ name }) => name).join(", ")} on ${host.name}`);
      await host.start(servers);
    });
  await startEach((server, host) =>
    server.kind === "etcd" ? !rejoining.includes(host) : !later.includes(server)
  );
  for (const host of rejoining) {
    await out.line(`Joining etcd on ${host.name}`);
    await rejoinEtcd(host, plans.find(({ hasEtcdData }) => hasEtcdData)!.host.name, generated);
  }
  for (const set of new Set(later.map(({ set }) => set!))) await rollout.untilMaster(set);
  await startEach((server) => later.includes(server));
}

/** @throws Error if a server is stopped, because a restart would then leave too few */
async function requireRunning(host: Host): Promise<void> {
  const [stopped] = (await host.inspect()).stopped;
  if (stopped === undefined) return;
  throw new Error(`${titleOf(stopped)} does not run. Start it with \`rmq cluster deploy\`.`);
}

export const restartCommand = adminCommand({
  name: "restart",
  summary: "Restart the servers of a deployed cluster, one at a time",
  help: ROLLING,
  isLocal: true,
  operands,
  options: rolloutOptions,
  examples: [["cluster restart prod", "Restart etcd, then the name servers, then the brokers"]],
  async run(context) {
    const { given, operands: [folder], surroundings } = context;
    const site = hostsSite(folder, readDescription(folder));
    return await withRollout(site, context, async (rollout) => {
      await onEach(rollout.hosts, requireRunning);
      const servers = serversOf(site);
      await confirm(
        surroundings,
        given.yes,
        `Restart the ${servers.length} servers of ${site.description.name}`,
      );
      await rollout.restart(servers);
      return await rollout.check();
    });
  },
});

export const upgradeCommand = adminCommand({
  name: "upgrade",
  summary: "Replace the executable of a deployed cluster, one server at a time",
  help:
    `Copies the executable to every host and checks that it runs there. ${ROLLING} Repeated, it goes on ` +
    "where it stopped. To go back, upgrade to the former executable.",
  isLocal: true,
  operands,
  options: { ...executableOption, ...rolloutOptions },
  examples: [["cluster upgrade prod --executable rmq-0.3.0-linux-x64/rmq", "Upgrade to that executable"]],
  async run(context) {
    const { given, operands: [folder], out, surroundings } = context;
    const site = hostsSite(folder, readDescription(folder));
    const program = localRmq(given.executable, surroundings);
    if (program === undefined) throw new UsageError(NOT_THE_EXECUTABLE);
    return await withRollout(site, context, async (rollout) => {
      const states = await onEach(rollout.hosts, async (host) => ({ ...await host.inspect(), host }));
      const bare = states.find(({ commitments }) => commitments.length === 0);
      if (bare !== undefined) {
        throw new Error(`${bare.host.name} has no servers yet. Run \`rmq cluster deploy\`.`);
      }
      const older = states.filter(({ rmqDigest }) => rmqDigest !== program.digest).map(({ host }) => host);
      const usersOn = (host: Host) => host.servers.filter(({ kind }) => kind !== "etcd");
      const outdated = states.flatMap(({ host, marked }) => older.includes(host) ? usersOn(host) : marked);
      if (outdated.length === 0) return await out.line("Every server already runs this executable.");
      await out.line(
        `To restart with ${program.file}:\n${outdated.map((one) => `  ${titleOf(one)}`).join("\n")}`,
      );
      await confirm(surroundings, given.yes, `Upgrade ${site.description.name}`);
      await onEach(older, async (host) => {
        await out.line(`Copied ${printable(await host.stage(program))} to ${host.name}`);
      });
      await onEach(older, (host) => host.adopt(program, usersOn(host)));
      // A server that failed with the last executable comes first, or the cluster would never be whole.
      const failed = outdated.filter((server) => !states.some(({ running }) => running.includes(server)));
      for (const host of rollout.hosts) {
        const own = failed.filter((server) => server.host === host.name);
        if (own.length > 0) await host.start(own);
      }
      await rollout.restart(outdated.filter((server) => !failed.includes(server)));
      return await rollout.check();
    });
  },
});
