// SPDX-License-Identifier: Apache-2.0
/** The commands that restart a deployed cluster with the files that it has. */
import { printable } from "../../../base/text/printable.ts";
import { UsageError } from "../../../base/usage_error.ts";
import { parseVersionLine } from "../../../base/version.ts";
import { confirm } from "../../command/confirm.ts";
import { adminCommand } from "../command.ts";
import { asAdministrator } from "../../../deploy/administrator.ts";
import { describedIn, surveyCurrent } from "../../../deploy/deployment.ts";
import { finalCheck } from "./final_check.ts";
import type { Fleet } from "../../../deploy/fleet.ts";
import { FORMER_EXECUTABLE } from "../../../deploy/host.ts";
import { isDeployed, needs, type Survey } from "../../../deploy/host_state.ts";
import { resume } from "../../../deploy/journal.ts";
import { absenceWarnings } from "../../../deploy/plan_text.ts";
import { localRmq, NOT_THE_EXECUTABLE, type Program } from "../../../deploy/programs.ts";
import { requireEnoughHosts } from "../../../deploy/refusals.ts";
import { type Rollout, rolloutOn } from "../../../deploy/rollout.ts";
import { type Server, serversOf, titleOf } from "../../../deploy/servers.ts";
import type { Site } from "../../../deploy/site.ts";
import { onEach } from "../../../deploy/ssh.ts";
import { buildName, requireFeatures, requireNoDowngrade } from "../../../deploy/versions.ts";
import { executableOption, folderOperand, rolloutOptions, withFleet } from "./fleet.ts";

const ROLLING =
  "Restarts one server at a time, hands a set's master over first, waits until every slave is " +
  "in sync again, and stops at the first problem.";

export const restartCommand = adminCommand({
  name: "restart",
  summary: "Restart the servers of a deployed cluster, one at a time",
  help: ROLLING,
  isLocal: true,
  operands: [folderOperand],
  options: rolloutOptions,
  examples: [["cluster restart prod", "Restart etcd, then the name servers, then the brokers"]],
  run: (context) =>
    withFleet(context, async (fleet) => {
      const { site, survey, servers } = await deployedCluster(fleet, context.operands[0]);
      // A restart would then leave too few.
      const stopped = servers.find(({ host, name }) => {
        const { running, starting } = survey.states.get(host)!;
        return ![...running, ...starting].includes(name);
      });
      if (stopped) throw new Error(`${titleOf(stopped)} does not run. Start it with \`rmq cluster deploy\`.`);
      const question = `Restart the ${servers.length} servers of ${site.description.name}`;
      await fleet.operator.confirm(question);
      await roll(fleet, site, survey, (rollout) => rollout.restart(servers));
      return await finalCheck(site, context);
    }),
});

export const upgradeCommand = adminCommand({
  name: "upgrade",
  summary: "Replace the executable of a deployed cluster, one host at a time",
  help:
    "Copies the executable to every host, checks that it runs there, and compares the versions. Then it " +
    `switches one host after the other. ${ROLLING} A host whose server fails goes back to its former ` +
    `executable, which it keeps as ${FORMER_EXECUTABLE}. Repeated, it goes on where it stopped.`,
  isLocal: true,
  operands: [folderOperand],
  options: {
    ...executableOption,
    "allow-downgrade": { help: "Go to this executable although a host has a later version" },
    ...rolloutOptions,
  },
  examples: [["cluster upgrade prod --executable rmq-0.4.0-linux-x64/rmq", "Upgrade to that executable"]],
  async run(context) {
    const { given, operands: [folder], out, surroundings } = context;
    const program = localRmq(given.executable, surroundings);
    if (program === undefined) throw new UsageError(NOT_THE_EXECUTABLE);
    return await withFleet(context, async (fleet) => {
      const { site, survey, servers } = await deployedCluster(fleet, folder);
      const steps = upgradeSteps(site, survey, servers, program.digest);
      if (steps.length === 0) {
        await out.line("Every server already runs this executable.");
        return survey.unreachable.size === 0 ? 0 : 1;
      }
      const switching = steps.filter(({ switches }) => switches).map(({ host }) => fleet.host(site, host));
      try {
        const [line] = await onEach(switching, (host) => host.stage(program));
        const build = line === undefined
          ? survey.states.get(steps[0].host)!.rmq?.build
          : parseVersionLine(line);
        if (build === undefined) throw new Error(`${program.file} prints no version of rmq.`);
        if (!given["allow-downgrade"]) requireNoDowngrade(survey, build);
        requireFeatures(site.description, build);
        await out.line(`To restart with ${program.file}, which is ${printable(buildName(build))}:`);
        for (const { host, servers } of steps) {
          const from = printable(buildName(survey.states.get(host)!.rmq?.build));
          await out.line(`  ${host}, from ${from}: ${servers.map(({ name }) => name).join(", ")}`);
        }
        await confirm(surroundings, given.yes, `Upgrade ${site.description.name}`);
        await roll(fleet, site, survey, (rollout) => upgrade(fleet, rollout, steps));
        return await finalCheck(site, context);
      } finally {
        await Promise.allSettled(switching.map((host) => host.unstage(program)));
      }
    });
  },
});

async function deployedCluster(fleet: Fleet, folder: string) {
  const described = describedIn(folder);
  const { site } = described;
  resume(folder, "restart");
  const survey = await surveyCurrent(fleet, described);
  requireEnoughHosts(site, survey);
  for (const [host, state] of survey.states) {
    if (!isDeployed(state)) throw new Error(`${host} has no servers yet. Run \`rmq cluster deploy\`.`);
  }
  const servers = serversOf(site).filter(({ host }) => survey.states.has(host));
  for (const text of absenceWarnings(site, [...survey.unreachable.keys()], servers)) {
    fleet.operator.warn(text);
  }
  return { site, survey, servers };
}

async function roll(fleet: Fleet, site: Site, survey: Survey, use: (rollout: Rollout) => Promise<void>) {
  await asAdministrator(site, async (cluster) => {
    const rollout = rolloutOn(fleet, site, cluster, { absent: [...survey.unreachable.keys()] });
    await use(rollout);
    await rollout.returnMasters();
  });
}

export interface UpgradeStep {
  readonly host: string;
  /** False if the host has the executable, and an interrupted upgrade has left servers on the former one. */
  readonly switches: boolean;
  readonly servers: readonly Server[];
  /** The servers that don't run, perhaps because of the last executable. */
  readonly failed: readonly Server[];
  /** The servers that have no other reason to restart. */
  readonly unmarked: readonly Server[];
}

/** Hosts with the fewest masters come first, so a bad executable shows before a master has moved. */
export function upgradeSteps(
  site: Site,
  survey: Survey,
  all: readonly Server[],
  digest: Program["digest"],
): UpgradeStep[] {
  const masterCount = ({ host }: UpgradeStep) =>
    site.description.sets.filter(({ hosts }) => hosts[0] === host).length;
  return Array.from(survey.states, ([host, state]): UpgradeStep => {
    const switches = state.rmq?.digest !== digest;
    const servers = all.filter((one) =>
      one.host === host && one.kind !== "etcd" && (switches || needs(state, one, "restart"))
    );
    const unmarked = servers.filter((one) => !needs(state, one, "restart"));
    return {
      host,
      switches,
      servers,
      unmarked,
      failed: servers.filter(({ name }) => !state.running.includes(name)),
    };
  }).filter(({ servers }) => servers.length > 0).sort((a, b) => masterCount(a) - masterCount(b));
}

async function upgrade(fleet: Fleet, rollout: Rollout, steps: readonly UpgradeStep[]): Promise<void> {
  const hostOf = ({ host }: UpgradeStep) => fleet.host(rollout.running.site, host);
  // A server that failed with the last executable comes first, or the cluster would never be whole.
  const urgent = steps.filter(({ failed }) => failed.length > 0);
  for (const step of urgent) {
    if (step.switches) await hostOf(step).switchExecutable(step.servers);
    await hostOf(step).start(step.failed);
  }
  for (const step of [...urgent, ...steps.filter((one) => !urgent.includes(one))]) {
    const host = hostOf(step);
    const restarted = [...step.failed];
    await rollout.vacate(step.host);
    if (step.switches && !urgent.includes(step)) await host.switchExecutable(step.servers);
    await rollout.restart(step.servers.filter((server) => !step.failed.includes(server)), {
      apply: async (server) => void restarted.push(server),
      async undo() {
        await host.revertExecutable(restarted, step.unmarked.filter((one) => !restarted.includes(one)));
        return restarted;
      },
    });
    await host.confirmExecutable();
  }
}
