// SPDX-License-Identifier: Apache-2.0
/** Backs up all sets of a cluster, and restores them onto empty hosts. */
import { printable } from "../../../base/text/printable.ts";
import { parseMoment } from "../../../base/text/time_text.ts";
import { UsageError } from "../../../base/usage_error.ts";
import { adminCommand } from "../command.ts";
import { accessFacts, asAdministrator } from "../../../deploy/administrator.ts";
import { Deployment, type Described, describedIn, surveyCurrent } from "../../../deploy/deployment.ts";
import { finalCheck } from "./final_check.ts";
import type { Fleet } from "../../../deploy/fleet.ts";
import { isDeployed, type Survey } from "../../../deploy/host_state.ts";
import { noteFinished, noteUnfinished, resume } from "../../../deploy/journal.ts";
import { localBackupProblem } from "../../../deploy/refusals.ts";
import { rolloutOn } from "../../../deploy/rollout.ts";
import { type Server, serversOf, titleOf } from "../../../deploy/servers.ts";
import { backUpSet } from "../../../deploy/set_backup.ts";
import { type Site, storeOf } from "../../../deploy/site.ts";
import { onEach } from "../../../deploy/ssh.ts";
import { backupAccessOf } from "../../../deploy/units.ts";
import { localPrograms } from "../../../deploy/versions.ts";
import {
  dryRunOption,
  executableOption,
  folderOperand,
  rolloutOptions,
  sshOptions,
  withFleet,
} from "./fleet.ts";

export const backupCommand = adminCommand({
  name: "backup",
  summary: "Back up every broker set of a deployed cluster now",
  help:
    "`backup` in cluster.yml names the location, and makes the hosts back up on a schedule. This command " +
    "takes one more backup on each master, and exits with 1 if that or a host's last scheduled backup has " +
    "failed. See docs/operate/cluster.md.",
  isLocal: true,
  operands: [folderOperand],
  options: {
    "new-log": { value: "SET", help: "Back up this set even if its location holds a former set's backups" },
    ...dryRunOption,
    ...sshOptions,
  },
  examples: [["cluster backup prod", "Back up before a risky change"]],
  run: ({ given, operands: [folder], out, surroundings }) =>
    withFleet({ given: { ...given, wait: undefined, yes: true }, out, surroundings }, async (fleet) => {
      const described = withBackups(folder);
      const { site } = described;
      const newLog = given["new-log"];
      if (newLog !== undefined && !site.description.sets.some(({ name }) => name === newLog)) {
        throw new UsageError(`cluster.yml has no set ${printable(newLog)}.`);
      }
      const survey = await surveyCurrent(fleet, described);
      const brokers = serversOf(site).filter(({ set, host }) => set && survey.states.has(host));
      for (const [host, state] of survey.states) {
        for (const problem of localBackupProblem(site, host, state)) {
          surroundings.complain(`${host}: ${problem}\n`);
        }
      }
      const problems: string[] = [];
      for (const broker of brokers) {
        if (broker.name === newLog || !await fleet.host(site, broker.host).hasFailedBackup(broker)) continue;
        problems.push(`the last scheduled backup of ${titleOf(broker)} has failed.`);
      }
      await asAdministrator(site, async (cluster) => {
        const { running } = rolloutOn(fleet, site, cluster, {});
        const common = { hosts: new Set(survey.states.keys()), isDryRun: given["dry-run"] };
        for (const set of site.description.sets) {
          const problem = await backUpSet(fleet, running, set, { ...common, isNewLog: set.name === newLog });
          if (problem !== undefined) problems.push(problem);
        }
      });
      if (problems.length > 0) throw new Error(problems.join("\n"));
    }),
});

export const restoreCommand = adminCommand({
  name: "restore",
  summary: "Deploy a cluster onto empty hosts, from its backups",
  help:
    "Restores each set's latest backup on its first host, and then deploys. The hosts in cluster.yml may be " +
    "new ones; the old ones must stay down. It can be repeated after a failure. See docs/operate/cluster.md.",
  isLocal: true,
  operands: [folderOperand],
  options: {
    to: { value: "TIME", help: "Restore the messages stored up to this time, or this long ago (2h)" },
    ...executableOption,
    ...dryRunOption,
    ...rolloutOptions,
  },
  examples: [["cluster restore prod", "Bring the cluster back after the loss of its site"]],
  async run(context) {
    const { given, operands: [folder], out, surroundings } = context;
    const described = withBackups(folder);
    const { site } = described;
    const begun = resume(folder, "restore");
    const to = given.to === undefined ? "" : momentOf(given.to);
    const options = { programs: localPrograms(given.executable, surroundings) };
    return await withFleet(context, async (fleet) => {
      const deployment = await Deployment.plan(fleet, described, options);
      const targets = restoreTargets(site, deployment.survey, begun !== undefined);
      // All sets must end at one moment, also if the command is repeated with a time such as 2h.
      const moment = begun && targets.length < site.description.sets.length ? begun.to : to;
      for (const target of targets) {
        await out.line(`${titleOf(target)}: restore ${backupAccessOf(site, target)!.location}`);
      }
      if (
        !await deployment.propose(
          `Restore ${site.description.name}. Are its former hosts down for good`,
        )
      ) return 0;
      noteUnfinished(folder, { command: "restore", values: { to: moment } });
      await deployment.prepareHosts();
      await onEach(targets, (target) => restoreStore(fleet, site, target, moment));
      await (await Deployment.plan(fleet, described, options)).apply();
      noteFinished(folder);
      const status = await finalCheck(site, context);
      await out.line(
        "\nRestart your clients, and have producers resend what they sent after the times above.",
      );
      await out.facts(accessFacts(site));
      return status;
    });
  },
});

function withBackups(folder: string): Described {
  const described = describedIn(folder);
  if (described.site.description.backup !== undefined) return described;
  throw new Error("cluster.yml names no place for backups. Add `backup: { location: … }`, and deploy.");
}

/** A moment that means the same on every host. */
function momentOf(text: string): string {
  const ms = parseMoment(text, Date.now());
  if (ms === undefined) throw new UsageError(`--to takes a time or a duration such as 2h, not ${text}.`);
  return `@${ms}`;
}

/**
 * The first member of each set that has yet to be restored.
 * @param isBegun the hosts may have what an interrupted restore has left @throws Error unless they are empty
 */
export function restoreTargets(site: Site, { states, unreachable }: Survey, isBegun: boolean): Server[] {
  for (const error of unreachable.values()) throw new Error(error);
  for (const [host, state] of isBegun ? [] : states) {
    if (!isDeployed(state) && !state.hasEtcdData && state.withLog.length === 0) continue;
    throw new Error(
      `${host} has this cluster or its data. Restore onto empty hosts, or empty these with ` +
        "`rmq cluster destroy --delete-data`.",
    );
  }
  return serversOf(site).filter(({ set, host, name }) => {
    const { withLog, withPartialStore, withIdentity } = states.get(host)!;
    const isRestored = [...withLog, ...withIdentity].includes(name) && !withPartialStore.includes(name);
    return set?.hosts[0] === host && !isRestored;
  });
}

async function restoreStore(fleet: Fleet, site: Site, broker: Server, moment: string): Promise<void> {
  const { location } = backupAccessOf(site, broker)!;
  const args = [
    "store",
    "restore",
    location,
    storeOf(site, broker.host, broker),
    ...moment ? ["--to", moment] : [],
  ];
  const printed = await fleet.host(site, broker.host).runWithBackups(broker, args);
  await fleet.operator.line(`${titleOf(broker)}: ${printable(printed.split("\n")[0])}`);
}
