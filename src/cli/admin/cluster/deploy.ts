// SPDX-License-Identifier: Apache-2.0
import { adminCommand } from "../command.ts";
import { accessFacts } from "../../../deploy/administrator.ts";
import { Deployment, describedIn } from "../../../deploy/deployment.ts";
import { finalCheck } from "./final_check.ts";
import { generate, writeGenerated } from "../../../deploy/generate.ts";
import { resume } from "../../../deploy/journal.ts";
import { localPrograms } from "../../../deploy/versions.ts";
import { unusedCoresAdvice } from "../../../deploy/cores.ts";
import { dryRunOption, executableOption, folderOperand, rolloutOptions, withFleet } from "./fleet.ts";
import { saveContext } from "./save_context.ts";

export const deployCommand = adminCommand({
  name: "deploy",
  summary: "Install and start a described cluster on its hosts, over ssh",
  help: "Regenerates the files, checks every host and shows its plan. Then it copies what differs, starts " +
    "what is stopped or does not serve, restarts one at a time the servers whose files changed, moves each " +
    "master to its set's first host, and checks the cluster like `rmq doctor --probe`. A server that fails " +
    "with its new files gets its former ones back. A host that is down is left out. It can be repeated after " +
    "a failure, and deletes no data. See docs/deploy/production.md.",
  isLocal: true,
  operands: [folderOperand],
  options: {
    ...executableOption,
    ...dryRunOption,
    "overwrite": { help: "Deploy although the hosts have a later revision than this folder" },
    "force": { help: "Restart all servers whose files changed at once; the cluster pauses" },
    "accept-loss": { help: "If most disks are lost, go on with what the others have" },
    ...rolloutOptions,
  },
  examples: [
    ["cluster deploy prod", "Bring the hosts to what prod/cluster.yml describes"],
    ["cluster deploy prod --ssh-user ubuntu --dry-run", "Show what that would change"],
  ],
  async run(context) {
    const { given, operands: [folder], out, surroundings } = context;
    const described = describedIn(folder);
    const { site } = described;
    resume(folder, "deploy");
    writeGenerated(site, await generate(site));
    saveContext(site, surroundings);
    return await withFleet(context, async (fleet) => {
      const deployment = await Deployment.plan(fleet, described, {
        programs: localPrograms(given.executable, surroundings),
        overwrites: given.overwrite,
        isForced: given.force,
        acceptsLoss: given["accept-loss"],
      });
      if (!await deployment.propose(`Deploy ${site.description.name}`)) return 0;
      await deployment.apply();
      const status = await finalCheck(site, context);
      await out.line();
      await out.facts(accessFacts(site));
      const advice = unusedCoresAdvice(site, deployment.survey.states);
      if (advice !== undefined) await out.line(`\n${advice}`);
      return status;
    });
  },
});
