// SPDX-License-Identifier: Apache-2.0
import { isScalar, isSeq } from "yaml";
import { replaceFile } from "../../../base/os/replace_file.ts";
import { UsageError } from "../../../base/usage_error.ts";
import { adminCommand } from "../command.ts";
import { accessFacts } from "../../../deploy/administrator.ts";
import { Deployment, type Described, describedIn, surveyCurrent } from "../../../deploy/deployment.ts";
import {
  addressOf,
  descriptionFile,
  hostListsOf,
  readDocument,
  textOf,
} from "../../../deploy/description.ts";
import { finalCheck } from "./final_check.ts";
import type { Survey } from "../../../deploy/host_state.ts";
import { resume, unfinishedIn } from "../../../deploy/journal.ts";
import { stakesOf } from "../../../deploy/refusals.ts";
import { retire, retirementLine } from "../../../deploy/retire.ts";
import { localPrograms } from "../../../deploy/versions.ts";
import { dryRunOption, executableOption, folderOperand, rolloutOptions, withFleet } from "./fleet.ts";

export const replaceCommand = adminCommand({
  name: "replace",
  summary: "Put an empty machine in the place of a host, at another address",
  help:
    "Changes the address in cluster.yml. A host that still runs hands over its masters and stops; its data " +
    "stays. The new one gets the cluster's versions, joins etcd and copies the logs, and the other servers " +
    "restart one at a time with its address. It can be repeated after a failure. See docs/operate/cluster.md.",
  isLocal: true,
  operands: [folderOperand, { name: "OLD" }, { name: "NEW", isRepeated: true }],
  options: {
    ...executableOption,
    ...dryRunOption,
    "accept-loss": { help: "Go on although the lost hosts may have had the only copy of messages" },
    ...rolloutOptions,
  },
  examples: [
    ["cluster replace prod 10.0.0.3 10.0.0.4", "Replace one host"],
    ["cluster replace prod mq2 mq4 mq3 mq5 --accept-loss", "Go on after two of three hosts are lost"],
  ],
  async run(context) {
    const { given, operands: [folder, ...words], out, surroundings } = context;
    const before = describedIn(folder);
    // A host may be lost during a rotation, which can't finish without it.
    if (unfinishedIn(folder)?.command !== "rotate") resume(folder, "replace");
    const moves = movesOf(words, before.site.description.hosts);
    const after = describedIn(folder, movedText(folder, moves));
    const departed = [...moves.keys()];
    return await withFleet(context, async (fleet) => {
      const leaving = departed.filter((host) => before.site.description.hosts.includes(host));
      const survey = await surveyCurrent(fleet, before);
      const fresh = await fleet.survey(after.site, [...moves.values()]);
      for (const error of fresh.unreachable.values()) throw new Error(error);
      const stakes = stakesAfter(before, survey, leaving, fresh, moves);
      if (stakes.length > 0 && !given["accept-loss"]) {
        throw new Error([...stakes, "If no lost host can return, pass --accept-loss."].join("\n"));
      }
      const deployment = await Deployment.plan(fleet, after, {
        programs: localPrograms(given.executable, surroundings),
        acceptsLoss: given["accept-loss"],
        departed,
        isReleased: (line) => departed.some((host) => mentions(line, host)),
      });
      for (const line of [...leaving.map((host) => retirementLine(before.site, survey, host)), ...stakes]) {
        await out.line(line);
      }
      if (!await deployment.propose(`Replace ${departed.join(" and ")}`)) return 0;
      for (const host of leaving) await retire(fleet, before.site, survey, host);
      replaceFile(descriptionFile(folder), after.text);
      await deployment.apply();
      const status = await finalCheck(after.site, context);
      await out.line("\nGive your clients and Prometheus the new addresses:");
      await out.facts(accessFacts(after.site));
      return status;
    });
  },
});

/** A pair that `hosts` shows as done is accepted, so that the command can be repeated. @throws Error */
function movesOf(words: readonly string[], hosts: readonly string[]): Map<string, string> {
  if (words.length % 2 !== 0) throw new UsageError(`${words.at(-1)} lacks the host that replaces it.`);
  if (new Set(words).size < words.length) {
    throw new UsageError(
      "a host is named twice. For a new machine at the same address, run `rmq cluster deploy`.",
    );
  }
  const moves = new Map(
    words.flatMap((word, index) => index % 2 === 0 ? [[word, words[index + 1]] as const] : []),
  );
  for (const [old, fresh] of moves) {
    if (hosts.includes(old) !== hosts.includes(fresh)) continue;
    throw new Error(
      hosts.includes(old) ? `${fresh} is in the cluster already.` : `cluster.yml has no host ${old}.`,
    );
  }
  return moves;
}

function movedText(folder: string, moves: ReadonlyMap<string, string>): string {
  const document = readDocument(folder);
  for (const path of [...hostListsOf(document), ["nameServers"]]) {
    // An alias changes with the list that it refers to.
    const list = document.getIn(path);
    for (const item of isSeq(list) ? list.items.filter(isScalar) : []) {
      item.value = moves.get(String(item.value)) ?? item.value;
    }
  }
  return textOf(document);
}

function mentions(commitment: string, host: string): boolean {
  return commitment.split(/[ ;]/).some((word) =>
    word === host || word.replace(/\d+$/, "0") === addressOf(host, 0)
  );
}

/** @throws Error if running hosts would leave together, which is never necessary */
function stakesAfter(
  { site }: Described,
  survey: Survey,
  leaving: string[],
  fresh: Survey,
  moves: Map<string, string>,
) {
  if (leaving.length > 1 && leaving.some((host) => survey.states.has(host))) {
    throw new Error("replace the hosts that are down first, and then those that run, one at a time.");
  }
  // The operator may have copied the stores to the new machine.
  return stakesOf(site, leaving.filter((host) => fresh.states.get(moves.get(host)!)!.withLog.length === 0));
}
