// SPDX-License-Identifier: Apache-2.0
import {
  type AdoptionPlan,
  applyAdoption,
  catalogServers,
  changeCounterOf,
  previewAdoption,
} from "../../admin/catalog/adoption.ts";
import { comingLosses, pastLosses } from "../../admin/catalog/losses.ts";
import { type Cluster, memberName } from "../../admin/cluster.ts";
import { deleteRoutesIfUnused } from "../../admin/topics/topic_changes.ts";
import { printable } from "../../base/text/printable.ts";
import { dismissLostChanges, reopenTopic } from "../../requests/catalog.ts";
import { deleteTopic, topicConfigOf, topicStats } from "../../requests/topics.ts";
import { confirm } from "../command/confirm.ts";
import { counted, listed } from "../command/text.ts";
import { adminCommand, brokerOptions, FAILURES, topicOperand, yesOption } from "./command.ts";

const MAX_CONFLICTS_SHOWN = 50;
const setOperand = { name: "SET", kind: "broker" } as const;

const status = adminCommand({
  name: "status",
  summary: "Show how far each server has copied the catalog",
  help:
    "A server is current, waiting for its first copy since it started, frozen, or apart with tables of its own.",
  options: { cluster: brokerOptions.cluster },
  examples: [["catalog status", "Show the home, every server's last change, and closed topics"]],
  json: `{"home", "servers": [{"server", "state": current|waiting|frozen|apart|off, "change", "problem",
 "closedTopics": [names], "lostChanges": [texts]}], ${FAILURES}}`,
  async run({ cluster, given, out }) {
    const found = await catalogServers(cluster, given);
    const home = found.find(({ status }) => status !== undefined)?.status?.home;
    const servers = found.map(({ status, ...server }) => ({
      server: memberName(server),
      state: status?.state ?? "off",
      change: status?.stamp?.counter,
      problem: status?.problem,
      closedTopics: status?.closedTopics ?? [],
      lostChanges: status?.lost?.changes ?? [],
    }));
    if (out.isJson) return await out.json({ home, servers, failures: cluster.failures });
    if (home === undefined) {
      return await out.line(
        cluster.nothing("The cluster has no catalog (catalogSet).", "there is a catalog"),
      );
    }
    await out.line(`The home of the catalog is ${printable(home)}.`);
    await out.table({
      columns: ["SERVER", "STATE", "CHANGE", "CLOSED TOPICS", "PROBLEM"].map((head) => ({ head })),
      rows: servers.map((
        { server, state, change, problem, closedTopics },
      ) => [server, state, String(change ?? "-"), closedTopics.join(",") || "-", problem ?? "-"]),
    });
    for (const text of pastLosses(found)) await out.line(`\n${text} Then run rmq catalog adopt.`);
  },
});

const adopt = adminCommand({
  name: "adopt",
  summary: "Bring all servers under the catalog, or recover a frozen one",
  help:
    "Needs a super user, and every server running with catalogSet. It changes nothing while servers disagree on " +
    "a user, rule, quota, topic or group, and lists those: decide each with the usual commands. It also shows the changes " +
    "that a recovery loses or has lost, and ends their report.",
  options: {
    cluster: brokerOptions.cluster,
    from: { value: "SET", help: "The set whose copy replaces a frozen catalog" },
    ...yesOption,
  },
  examples: [
    ["catalog adopt", "Compare the servers, then ask to confirm"],
    ["catalog adopt --from broker-b", "Recover after the home was restored from a backup"],
  ],
  json: `{"home", "source", "joined": [names], ${FAILURES}}`,
  async run({ cluster, given, out, surroundings }) {
    const preview = async () => {
      const plan = await previewAdoption(cluster, { cluster: given.cluster }, given.from);
      requireNoConflict(plan);
      return plan;
    };
    const shown = await preview();
    const { servers, source } = shown;
    const losses = [...pastLosses(servers), ...source ? await comingLosses(servers, source) : []];
    for (const text of losses) surroundings.complain(`warning: ${text}\n`);
    await confirm(surroundings, given.yes, questionOf(shown));
    // Much may have changed while the prompt waited.
    cluster.forget();
    const plan = given.yes ? shown : await preview();
    if (questionOf(plan) !== questionOf(shown)) {
      throw new Error("the servers have changed; repeat the command.");
    }
    await applyAdoption(cluster, plan);
    for (const server of servers.filter(({ status }) => status?.lost !== undefined)) {
      await cluster.attempt(server, () => dismissLostChanges(server));
    }
    const home = plan.home.name;
    const joined = plan.joining.filter(({ address }) =>
      !cluster.failures.some((one) => one.address === address)
    );
    if (out.isJson) {
      await out.json({
        home,
        source: source?.name,
        joined: joined.map(memberName),
        failures: cluster.failures,
      });
    } else await out.line(`${printable(home)} keeps the catalog.`);
  },
});

function requireNoConflict({ conflicts }: AdoptionPlan): void {
  if (conflicts.length === 0) return;
  const lines = conflicts.slice(0, MAX_CONFLICTS_SHOWN).map((text) => `  ${printable(text)}\n`);
  throw new Error(
    `the servers have ${counted(conflicts.length, "difference")}, so nothing was changed:\n${
      lines.join("")
    }` +
      "A user that only some have may be a missed deletion. Decide with rmq user delete, user copy, quota set, " +
      "topic update and group update, then repeat.",
  );
}

function questionOf({ servers, home, source, joining }: AdoptionPlan): string {
  if (source !== undefined) {
    return `Replace the catalog on every server with the copy of ${source.name} (change ${
      changeCounterOf(source)
    })`;
  }
  if (joining.length === 0 && servers.some(({ status }) => status?.lost !== undefined)) {
    return "Stop reporting these changes";
  }
  if (joining.length === 0) return `Add the topics and groups that it lacks to the catalog of ${home.name}`;
  return `Make ${home.name} keep the users, quotas, topics and groups of ${listed(joining.map(memberName))}`;
}

/** @throws Error unless the topic is closed there */
async function closedTopicAt(cluster: Cluster, set: string, topic: string) {
  const [master] = await cluster.masters({ broker: set });
  if ((await topicConfigOf(master, topic))?.closedPerm === undefined) {
    throw new Error(`${topic} is not closed on ${master.name}; see rmq catalog status.`);
  }
  const queues = [...(await topicStats(master, topic))?.offsetTable ?? []];
  const count = queues.reduce((sum, [, { minOffset, maxOffset }]) => sum + maxOffset - minOffset, 0);
  return { master, messages: `${counted(count, "message")} of ${topic} on ${master.name}` };
}

const reopen = adminCommand({
  name: "reopen",
  summary: "Give a closed topic, with its messages, back to clients",
  help:
    "A set closes a topic that was deleted while the set was away. If the topic has been created anew, the old " +
    "messages become a part of it.",
  operands: [topicOperand, setOperand],
  options: yesOption,
  examples: [["catalog reopen orders broker-b", "Let consumers read what broker-b still has of orders"]],
  json: `{"topic", "broker"}`,
  async run({ cluster, given, operands: [topic, set], out, surroundings }) {
    const { master, messages } = await closedTopicAt(cluster, set, topic);
    await confirm(surroundings, given.yes, `Reopen ${messages}`);
    await reopenTopic(master, topic);
    if (out.isJson) await out.json({ topic, broker: master.name });
    else await out.line(`Reopened ${topic} on ${master.name}.`);
  },
});

const discard = adminCommand({
  name: "discard",
  summary: "Delete a closed topic and its messages on one set",
  operands: [topicOperand, setOperand],
  options: yesOption,
  examples: [["catalog discard orders broker-b --yes", "Finish a deletion that broker-b has missed"]],
  json: `{"topic", "broker", ${FAILURES}}`,
  async run({ cluster, given, operands: [topic, set], out, surroundings }) {
    const { master, messages } = await closedTopicAt(cluster, set, topic);
    await confirm(surroundings, given.yes, `Delete ${messages}`);
    await deleteTopic(master, topic);
    await deleteRoutesIfUnused(cluster, topic, master);
    if (out.isJson) await out.json({ topic, broker: master.name, failures: cluster.failures });
    else await out.line(`Deleted the closed topic ${topic} on ${master.name}.`);
  },
});

export const catalogCommands = [status, adopt, reopen, discard];
