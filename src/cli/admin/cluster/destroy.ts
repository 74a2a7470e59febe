// SPDX-License-Identifier: Apache-2.0
import { adminCommand } from "../command.ts";
import { describedIn, surveyCurrent } from "../../../deploy/deployment.ts";
import { commitmentsOn, type Survey } from "../../../deploy/host_state.ts";
import { noteFinished, unfinishedIn } from "../../../deploy/journal.ts";
import { unitsInStopOrder } from "../../../deploy/retire.ts";
import { serversOn } from "../../../deploy/servers.ts";
import type { Site } from "../../../deploy/site.ts";
import { onEach } from "../../../deploy/ssh.ts";
import { dryRunOption, fleetOptions, folderOperand, withFleet } from "./fleet.ts";

export const destroyCommand = adminCommand({
  name: "destroy",
  summary: "Stop a deployed cluster, and take it off its hosts",
  help: "Deletes the cluster's units and configuration. The data stays unless you pass --delete-data, and " +
    "`rmq cluster deploy` then brings the cluster back. The executables, the account, the backups, the keys " +
    "in your own etcd and the folder always stay.",
  isLocal: true,
  operands: [folderOperand],
  options: { "delete-data": { help: "Also delete all messages and logs" }, ...dryRunOption, ...fleetOptions },
  examples: [["cluster destroy prod", "Stop the cluster for good, and keep its data"]],
  run: (context) =>
    withFleet(context, async (fleet) => {
      const { given, operands: [folder], out } = context;
      const described = describedIn(folder);
      const { site } = described;
      const survey = await surveyCurrent(fleet, described);
      requireOwnData(site, survey);
      const hosts = [...survey.states];
      for (const [host, state] of hosts) {
        const { config, data, logs } = site.directories(host);
        const doomed = [
          ...unitsInStopOrder(state),
          `the files in ${config}`,
          ...given["delete-data"] ? [data, logs] : [],
        ];
        await out.line(`${host}:${doomed.map((one) => `\n  delete ${one}`).join("")}`);
      }
      for (const error of survey.unreachable.values()) {
        fleet.operator.warn(`${error}\n  Repeat the command when it is back.`);
      }
      if (given["dry-run"]) return 0;
      const what = given["delete-data"] ? " and all its messages" : "";
      await fleet.operator.confirm(`Destroy ${site.description.name}${what}`);
      // Without controllers, the stopping masters cause no elections.
      await onEach(hosts, ([host]) =>
        fleet.host(site, host).stop(serversOn(site, host).filter(({ kind }) => kind === "namesrv")));
      await onEach(hosts, async ([name, state]) => {
        const host = fleet.host(site, name);
        await host.removeUnits(unitsInStopOrder(state));
        if (given["delete-data"]) {
          await host.deleteData();
        }
        await host.deleteConfiguration();
      });
      if (given["delete-data"] && unfinishedIn(folder)?.command === "restore") {
        noteFinished(folder);
      }
      await out.line(`Removed ${site.description.name} from ${hosts.length} hosts.`);
      return survey.unreachable.size === 0 ? 0 : 1;
    }),
});

/** @throws Error if a host's cluster of this name has its data elsewhere than the description says */
function requireOwnData(site: Site, { states }: Survey): void {
  for (const [host, state] of states) {
    const line = commitmentsOn(state).find((one) => one.startsWith("data in "));
    if (line === undefined || line === `data in ${site.directories(host).data}`) continue;
    throw new Error(`${host} was deployed with "${line}". Restore that in cluster.yml.`);
  }
}
