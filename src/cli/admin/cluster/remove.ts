// SPDX-License-Identifier: Apache-2.0
import { isScalar, isSeq } from "yaml";
import { describeError } from "../../../admin/checks/sentences.ts";
import { replaceFile } from "../../../base/os/replace_file.ts";
import { adminCommand } from "../command.ts";
import { asAdministrator, asInnerUser } from "../../../deploy/administrator.ts";
import { dropFromCatalog } from "../../../admin/catalog/home.ts";
import { handOverCatalog } from "../../../deploy/catalog.ts";
import { Deployment, describedIn, surveyCurrent } from "../../../deploy/deployment.ts";
import {
  type BrokerSet,
  type Description,
  descriptionFile,
  hasFailover,
  hostListsOf,
  readDocument,
  textOf,
} from "../../../deploy/description.ts";
import { finalCheck } from "./final_check.ts";
import type { Fleet } from "../../../deploy/fleet.ts";
import type { Survey } from "../../../deploy/host_state.ts";
import { noteFinished, noteUnfinished, resume } from "../../../deploy/journal.ts";
import { retire, retirementLine } from "../../../deploy/retire.ts";
import { rolloutOn } from "../../../deploy/rollout.ts";
import { serversOf, serversOn } from "../../../deploy/servers.ts";
import { contentsOf } from "../../../admin/brokers/set_contents.ts";
import type { Site } from "../../../deploy/site.ts";
import { onEach } from "../../../deploy/ssh.ts";
import { localPrograms } from "../../../deploy/versions.ts";
import { dryRunOption, folderOperand, rolloutOptions, withFleet } from "./fleet.ts";

export const removeCommand = adminCommand({
  name: "remove",
  summary: "Take a host or a drained broker set out of a deployed cluster",
  help:
    "Stops its servers, makes the cluster forget them, and deletes it from cluster.yml. Its data stays on " +
    "the disks. A set must be drained, and hold nothing that clients would miss. A host must leave each of " +
    "its sets enough members. It can be repeated after a failure. See docs/operate/cluster.md.",
  isLocal: true,
  operands: [folderOperand, { name: "NAME" }],
  options: {
    ...dryRunOption,
    "accept-loss": { help: "Remove a set although clients would miss what it holds" },
    ...rolloutOptions,
  },
  examples: [
    ["cluster remove prod broker-b", "Remove a set, after `rmq broker drain broker-b`"],
    ["cluster remove prod 10.0.0.4", "Remove a host"],
  ],
  async run(context) {
    const { given, operands: [folder, name], out, surroundings } = context;
    const before = describedIn(folder);
    const { site } = before;
    const begun = resume(folder, "remove", name);
    const { set, hosts } = removalOf(site.description, name, begun !== undefined);
    const after = describedIn(folder, textWithout(folder, set, hosts));
    const departed = begun?.departed.split(" ").filter((host) => host !== "") ?? hosts;
    return await withFleet(context, async (fleet) => {
      const survey = await surveyCurrent(fleet, before);
      if (set !== undefined && begun === undefined) {
        await requireEmpty(fleet, site, survey, set, given["accept-loss"]);
      }
      const deployment = await Deployment.plan(fleet, after, {
        programs: localPrograms(undefined, surroundings),
        departed,
        removedSet: name,
        isReleased: (line) =>
          line.startsWith(`${name} on port `) || line.startsWith(`fixed master of ${name} on `),
      });
      if (set !== undefined) await out.line(`${name}: stop it on ${set.hosts.join(", ")}. Its stores stay.`);
      for (const host of hosts) await out.line(retirementLine(site, survey, host));
      if (!await deployment.propose(`Remove ${name} from ${site.description.name}`)) return 0;
      noteUnfinished(folder, { command: "remove", operand: name, values: { departed: departed.join(" ") } });
      if (name === site.description.catalogSet) {
        await asInnerUser(site, (cluster) => handOverCatalog(after.site, cluster));
      }
      if (set !== undefined) await removeSet(fleet, site, survey, set);
      for (const host of hosts) await retire(fleet, site, set ? await fleet.survey(site) : survey, host);
      if (set === undefined && survey.states.has(name)) {
        const brokers = serversOn(site, name).filter((server) => server.set !== undefined);
        for (const broker of brokers) await fleet.host(site, name).deleteIdentity(broker);
      }
      replaceFile(descriptionFile(folder), after.text);
      await deployment.apply();
      const { catalogSet } = after.site.description;
      // After an interruption, `set` is gone from the description. A host's name is in no row.
      if (catalogSet !== undefined) {
        await asInnerUser(after.site, (cluster) => dropFromCatalog(cluster, catalogSet, name));
      }
      noteFinished(folder);
      return await finalCheck(after.site, context);
    });
  },
});

/**
 * @param isBegun the description may lack `name` already
 * @returns the set, and the hosts that leave: the named one, or those that have nothing but that set
 */
export function removalOf(
  description: Description,
  name: string,
  isBegun: boolean,
): { set?: BrokerSet; hosts: string[] } {
  const { sets, hosts, nameServers } = description;
  const set = sets.find((one) => one.name === name);
  if (set !== undefined) {
    if (sets.length === 1) {
      throw new Error(`${name} is the last set. \`rmq cluster destroy\` removes a cluster.`);
    }
    const needed = [...nameServers, ...sets.filter((other) => other !== set).flatMap((other) => other.hosts)];
    return { set, hosts: hosts.filter((host) => !needed.includes(host)) };
  }
  if (!hosts.includes(name)) {
    if (isBegun) return { hosts: [] };
    throw new Error(`cluster.yml has no host or set ${name}.`);
  }
  const fixed = hasFailover(description) ? undefined : sets.find((one) => one.hosts[0] === name);
  if (nameServers.includes(name) || fixed !== undefined) {
    const role = fixed ? `the master of ${fixed.name}` : "a name server";
    throw new Error(`${name} has ${role}. \`rmq cluster replace\` moves it to another host.`);
  }
  return { hosts: [name] };
}

function textWithout(folder: string, set: BrokerSet | undefined, hosts: readonly string[]): string {
  const document = readDocument(folder);
  const names = (document.toJS().sets as BrokerSet[]).map(({ name }) => name);
  if (set !== undefined && document.get("catalogSet") === set.name) {
    document.set("catalogSet", names.find((name) => name !== set.name));
  }
  for (const path of hostListsOf(document)) {
    const list = document.getIn(path);
    if (isSeq(list)) {
      list.items = list.items.filter((item) => !(isScalar(item) && hosts.includes(String(item.value))));
    }
  }
  if (set !== undefined) document.deleteIn(["sets", names.indexOf(set.name)]);
  return textOf(document);
}

async function requireEmpty(fleet: Fleet, site: Site, survey: Survey, set: BrokerSet, acceptsLoss: boolean) {
  const away = set.hosts.filter((host) => survey.unreachable.has(host));
  const contents = await asAdministrator(site, (cluster) => contentsOf(cluster, set.name))
    .catch((error) => [`its messages are unknown: ${describeError(error)}`]);
  const lines = [
    ...away.map((host) => `its member on ${host} can't be stopped, and would return`),
    ...contents,
  ]
    .map((text) => `${set.name}: ${text}.`);
  if (lines.length > 0 && !acceptsLoss) {
    throw new Error([...lines, "To remove it anyway, pass --accept-loss."].join("\n"));
  }
  for (const line of lines) fleet.operator.warn(line);
}

async function removeSet(fleet: Fleet, site: Site, survey: Survey, set: BrokerSet): Promise<void> {
  await fleet.operator.line(`Stopping ${set.name}`);
  const members = serversOf(site).filter(({ name, host }) => name === set.name && survey.states.has(host));
  await onEach(members, (member) => fleet.host(site, member.host).removeBroker(member));
  // A repeated removal finds no master at the controllers, and must keep the mark of the first.
  const deleteIdentities = (lastMaster: string | undefined) =>
    onEach(members, (member) => {
      const { host } = member;
      const isMarked = survey.states.get(host)!.lastMasters.includes(set.name);
      return fleet.host(site, host).deleteIdentity(member, lastMaster ? host === lastMaster : isMarked);
    });
  await asAdministrator(site, async (cluster) => {
    const { running } = rolloutOn(fleet, site, cluster, {});
    if (hasFailover(site.description)) {
      await running.until(async () => void await deleteIdentities(await running.lastMasterOf(set)));
    }
    await running.until(() => running.forgetMembers(set, set.hosts));
  });
}
