// SPDX-License-Identifier: Apache-2.0
/** Commands for broker sets that controllers lead. */
import { inParallel } from "../../../base/loop/in_parallel.ts";
import { messageOf } from "../../../base/message_of.ts";
import { splitAddresses } from "../../../base/net/addresses.ts";
import { printable } from "../../../base/text/printable.ts";
import { UsageError } from "../../../base/usage_error.ts";
import {
  absenceOf,
  ABSENCES,
  allSets,
  controllerApi,
  electMember,
  livingMaster,
  ownProblem,
  searchControllers,
} from "../../../admin/brokers/broker_sets.ts";
import type { Cluster } from "../../../admin/cluster.ts";
import { absentMembers, forgetBroker, slavesMissedByMaster } from "../../../admin/missing_brokers.ts";
import type { ControllerApi } from "../../../requests/controller_api.ts";
import { isElectable, type Replica, type ReplicasInfo } from "../../../protocol/bodies/replicas_info.ts";
import type { Cell } from "../../command/columns.ts";
import { confirm } from "../../command/confirm.ts";
import type { Output } from "../../command/output.ts";
import { formatMoment } from "../../command/text.ts";
import { dropFromCatalog, isInCatalog } from "../../../admin/catalog/home.ts";
import { adminCommand, type Context, numberOption, yesOption } from "../command.ts";

const controllerOption = {
  controller: {
    short: "a",
    value: "ADDRS",
    help: "Controllers; by default name servers and brokers are asked for them",
  },
} as const;

const brokerOperand = { name: "BROKER", kind: "broker" } as const;

/** @throws the refusal, if the user may not learn whether there are any */
async function controllersOf(cluster: Cluster, given: string | undefined): Promise<string[]> {
  if (given !== undefined) return splitAddresses(given);
  const { addresses, denial } = await searchControllers(cluster);
  if (denial !== undefined) throw denial;
  return addresses;
}

async function connect(cluster: Cluster, given: string | undefined): Promise<ControllerApi> {
  const addresses = await controllersOf(cluster, given);
  if (addresses.length > 0) return controllerApi(cluster, addresses);
  // Reports an unreachable name server, which is the likelier cause.
  await cluster.info();
  throw new Error(
    "found no controller: no name server runs one and no registered broker names one. Pass --controller HOST:PORT.",
  );
}

async function oneSet(api: ControllerApi, name: string): Promise<ReplicasInfo> {
  const set = (await api.replicas([name])).get(name);
  if (set === undefined) {
    throw new Error(`the controllers know no broker set ${name}; see \`rmq broker set\`.`);
  }
  return set;
}

function memberOf(set: ReplicasInfo, name: string, id: number): Replica {
  const member = set.replicas.find(({ brokerId }) => brokerId === id);
  if (member !== undefined) return member;
  throw new Error(
    `${name} has no member ${id}; available: ${set.replicas.map(({ brokerId }) => brokerId).join(", ")}.`,
  );
}

const idOperand = (text: string) => numberOption("ID", text, 0, { min: 1 });

const show = adminCommand({
  name: "set",
  summary: "Show the master and the members of broker sets with automatic failover",
  help:
    "Only members that are in sync or eligible can be elected. ID is the id from the controllers; routes show the master " +
    "as 0. LOG-END is from the last heartbeat. Apache's controllers report neither HEARD-BY nor LOG-END.",
  operands: [{ ...brokerOperand, isOptional: true }],
  options: controllerOption,
  examples: [
    ["broker set", "Show all sets"],
    ["broker set broker-a -a 10.0.0.1:9878", "Ask this controller about one set"],
  ],
  json: `{"sets": [{"broker", "cluster", "masterId", "isMasterAlive", "epoch", "syncStateSetEpoch",
  "election": {"timeMs", "reason", "controller"},
  "members": [{"id", "address", "isAlive", "isInSync", "isEligible", "heardBy": [controllers],
    "logEpoch", "logMaxOffset", "absence": silent|noMaster|notFollowing|catchingUp, "problem"}]}]}`,
  async run({ cluster, given, operands: [name], out }) {
    if (name?.includes("=")) throw new UsageError("to change a key, run `rmq broker config set`.");
    const api = await connect(cluster, given.controller);
    const sets = name === undefined
      ? await allSets(cluster, api)
      : [[name, await oneSet(api, name)] as const];
    const members = sets.flatMap(([, { replicas }]) => replicas);
    const problems = new Map(
      await inParallel(members, async (one) => [one, await ownProblem(cluster, one)] as const),
    );
    if (out.isJson) return await out.json({ sets: sets.map(([name, set]) => factsOf(name, set, problems)) });
    if (sets.length === 0) await out.line("No broker has registered with the controllers.");
    for (const [index, [name, set]] of sets.entries()) {
      if (index > 0) await out.line();
      await print(out, name, set);
      for (const member of set.replicas.filter((one) => problems.get(one))) {
        await out.line(`member ${member.brokerId} says: ${printable(problems.get(member)!)}`);
      }
    }
  },
});

function factsOf(broker: string, set: ReplicasInfo, problems: ReadonlyMap<Replica, string | undefined>) {
  return {
    broker,
    cluster: set.clusterName ?? null,
    masterId: set.masterBrokerId ?? null,
    isMasterAlive: livingMaster(set) !== undefined,
    epoch: set.masterEpoch,
    syncStateSetEpoch: set.syncStateSetEpoch,
    election: set.election ?? null,
    members: set.replicas.map((member) => ({
      id: member.brokerId,
      address: member.brokerAddress,
      isAlive: member.alive,
      isInSync: member.inSync,
      isEligible: member.isEligible ?? false,
      heardBy: member.heardBy ?? null,
      logEpoch: member.log?.epoch ?? null,
      logMaxOffset: member.log?.maxOffset ?? null,
      absence: absenceOf(set, member) ?? null,
      problem: problems.get(member) ?? null,
    })),
  };
}

async function print(out: Output, name: string, set: ReplicasInfo): Promise<void> {
  const { election, masterEpoch } = set;
  const master = livingMaster(set);
  const state = master === undefined ? out.colour("no master", "red") : `master ${master.brokerId}`;
  const since = election && ` since ${formatMoment(election.timeMs)} (${printable(election.reason)})`;
  await out.line(`${printable(name)}: ${state}, epoch ${masterEpoch}${since ?? ""}`);
  await out.table({
    columns: [
      { head: "ID", isNumber: true },
      { head: "ADDRESS" },
      { head: "ROLE" },
      { head: "IN-SYNC" },
      { head: "HEARD-BY", isNumber: true },
      { head: "LOG-END", isNumber: true },
      { head: "NOTE", isFlexible: true },
    ],
    rows: set.replicas.map((member): Cell[] => {
      const absence = absenceOf(set, member);
      return [
        member.brokerId,
        member.brokerAddress,
        member.brokerId === set.masterBrokerId ? "master" : "slave",
        member.inSync ? "yes" : { text: member.isEligible ? "no, eligible" : "no", colour: "yellow" },
        member.heardBy?.length ?? "-",
        member.log?.maxOffset ?? "-",
        absence === undefined
          ? "-"
          : { text: ABSENCES[absence][0], colour: absence === "silent" ? "red" : "yellow" },
      ];
    }),
  });
}

const elect = adminCommand({
  name: "elect",
  summary: "Make a member of a broker set its master",
  help:
    "The member must be alive, and in sync or eligible; then no acknowledged message is lost, and the master first hands over its " +
    "consumer offsets. Use --unclean only if all " +
    "members of the in-sync set are gone for good: the set loses the messages that only they had. Apache's " +
    "controllers ignore --unclean.",
  operands: [brokerOperand, { name: "ID" }],
  options: { ...controllerOption, unclean: { help: "Allow a member that is not in sync" }, ...yesOption },
  examples: [
    ["broker elect broker-a 2", "Move the master to member 2, for example before maintenance"],
    ["broker elect broker-a 3 --unclean", "Serve again although no member of the in-sync set is left"],
  ],
  json: `{"broker", "masterId", "address", "epoch", "isChanged", "lacksOffsets"}`,
  async run({ cluster, given, operands: [brokerName, idText], out, surroundings }) {
    const brokerId = idOperand(idText);
    const api = await connect(cluster, given.controller);
    const set = await oneSet(api, brokerName);
    const member = memberOf(set, brokerName, brokerId);
    const unclean = given.unclean && !isElectable(member);
    if (unclean) {
      const ends = set.replicas.map(({ brokerId, log }) =>
        `${brokerId}: ${log === undefined ? "unknown" : `epoch ${log.epoch}, offset ${log.maxOffset}`}`
      );
      const question = `The logs end at ${
        ends.join("; ")
      }. Elect ${brokerId} and lose any messages that it lacks`;
      await confirm(surroundings, given.yes, question);
    }
    const clusterName = set.clusterName ?? (await cluster.brokers({ broker: brokerName }))[0].cluster;
    const { epoch, isNew, lacksOffsets } = await electMember(cluster, api, set, {
      clusterName,
      brokerName,
      brokerId,
      unclean,
    });
    const address = member.brokerAddress;
    if (out.isJson) {
      return await out.json({
        broker: brokerName,
        masterId: brokerId,
        address,
        epoch,
        isChanged: isNew,
        lacksOffsets,
      });
    }
    await out.line(
      `${brokerName}: ${brokerId} (${printable(address)}) is ${
        isNew ? "" : "already "
      }master in epoch ${epoch}.`,
    );
    if (lacksOffsets) {
      await out.line(
        "The former master did not hand over its consumer offsets: some messages may be delivered again.",
      );
    }
  },
});

const forget = adminCommand({
  name: "forget",
  summary: "Stop expecting brokers that are gone for good",
  help:
    "Name servers remember a broker that has left for a week: rmq doctor reports it, and changes that miss its " +
    "whole set fail. Without ID, forgets every member of a set that is offline. In a set with automatic " +
    "failover, this also removes the member, and its id is never used again. To bring a removed member back, delete " +
    "brokerIdentity in its store. " +
    "Removing all members retires the set: the next broker of that name becomes master, whatever it has.",
  operands: [brokerOperand, { name: "ID", isOptional: true, isRepeated: true }],
  options: { ...controllerOption, ...yesOption },
  examples: [
    ["broker forget broker-a 3", "Remove a member whose machine is gone for good"],
    ["broker forget broker-b", "Forget a retired set"],
  ],
  async run(context) {
    const { cluster, given, operands: [brokerName, ...idTexts], out } = context;
    const named = [...new Set(idTexts.map((text) => numberOption("ID", text, 0, { min: 0 })))];
    const addresses = await controllersOf(cluster, given.controller);
    const api = addresses.length === 0 ? undefined : controllerApi(cluster, addresses);
    const known = (await api?.replicas([brokerName]))?.get(brokerName);
    // A name server that was down may still miss a set that the controllers have retired.
    const set = known?.replicas.length ? known : undefined;
    const ids = named.length > 0 ? named : await idsOfOfflineSet(cluster, brokerName, set);
    const home = await homeToTell(cluster, brokerName, set, ids);
    if (ids.length === 0 && (home === undefined || !await isInCatalog(cluster, home, brokerName))) {
      throw new Error(`no controller knows ${brokerName}, and no name server misses it.`);
    }
    const notice = home === undefined
      ? ""
      : `${brokerName} leaves the catalog: its topics are closed if it returns. `;
    const gone = set === undefined
      ? await confirmAbsent(context, brokerName, ids, notice)
      : await removeMembers(context, api!, set, brokerName, ids, notice);
    // With --controller, there may be no name server to tell.
    const view = set === undefined || given.controller === undefined ? cluster : cluster.asking();
    for (const { address } of gone) {
      await forgetBroker(view, { name: brokerName, address }).catch((error) => set ?? Promise.reject(error));
    }
    if (gone.length > 0) await out.line(`${brokerName}: removed ${membersText(gone)}.`);
    if (home === undefined) return;
    // The members stay forgotten if this fails, because the recovery of a frozen home needs that.
    await dropFromCatalog(cluster, home, brokerName).catch((cause) => {
      throw new Error(
        `the catalog still lists ${brokerName}, so repeat this without an ID: ${messageOf(cause)}`,
        { cause },
      );
    });
    await out.line(`The catalog does not list ${brokerName}.`);
  },
});

type Forgetting = Pick<Context, "cluster" | "surroundings"> & { given: { yes: boolean } };
type Forgotten = readonly { id: number; address: string }[];

const membersText = (members: Forgotten) =>
  members.map(({ id, address }) => `${id} (${printable(address)})`).join(", ");

/** @param set what the controllers know of it @throws Error if a member runs */
async function idsOfOfflineSet(
  cluster: Cluster,
  name: string,
  set: ReplicasInfo | undefined,
): Promise<number[]> {
  const isRunning = set === undefined
    ? (await cluster.info()).brokerAddrTable.has(name)
    : set.replicas.some(({ alive }) => alive);
  if (isRunning) throw new Error(`${name} is running. Name the ID of each member that is gone for good.`);
  return await expectedIds(cluster, name, set);
}

/** Without `set`, only the members that are missed. */
async function expectedIds(cluster: Cluster, name: string, set: ReplicasInfo | undefined): Promise<number[]> {
  return set?.replicas.map(({ brokerId }) => brokerId) ??
    (await absentMembers(cluster, name)).map(({ id }) => id);
}

/** The home of the catalog, if it is another set, and `ids` are the last members of this one. */
async function homeToTell(cluster: Cluster, name: string, set: ReplicasInfo | undefined, ids: number[]) {
  const home = await cluster.catalogSet();
  if (home === undefined || home === name) return undefined;
  if (set === undefined && (await cluster.info()).brokerAddrTable.has(name)) return undefined;
  return (await expectedIds(cluster, name, set)).every((id) => ids.includes(id)) ? home : undefined;
}

async function confirmAbsent(
  { cluster, given, surroundings }: Forgetting,
  name: string,
  ids: number[],
  notice: string,
) {
  const absent = await absentMembers(cluster, name);
  const registered = (await cluster.info()).brokerAddrTable.get(name)?.brokerAddrs;
  // A master knows its slaves by address only.
  const unnamed = (await slavesMissedByMaster(cluster, name)).addresses.filter((address) =>
    !absent.some((one) => one.address === address)
  );
  const gone = ids.map((id) => {
    const member = absent.find((one) => one.id === id);
    if (member !== undefined) return member;
    if (unnamed.length > 0 && !registered?.has(id)) return { id, address: unnamed.shift()! };
    const others = absent.length === 0 ? "" : `; gone: ${membersText(absent)}`;
    throw new Error(`no controller knows ${name}, and no name server misses its member ${id}${others}.`);
  });
  const whom = gone.length === 0 ? name : `${membersText(gone)} in ${name}`;
  await confirm(surroundings, given.yes, `${notice}Stop expecting ${whom}`);
  return gone;
}

async function removeMembers(
  { cluster, given, surroundings }: Forgetting,
  api: ControllerApi,
  set: ReplicasInfo,
  brokerName: string,
  ids: number[],
  notice: string,
): Promise<Forgotten> {
  const gone = ids.map((id) => ({ id, address: memberOf(set, brokerName, id).brokerAddress }));
  const isLast = set.replicas.every((member) => !isElectable(member) || ids.includes(member.brokerId));
  const warning = isLast ? "No other member is known to have every message. " : "";
  await confirm(surroundings, given.yes, `${warning}${notice}Remove ${membersText(gone)} from ${brokerName}`);
  const clusterName = set.clusterName ?? (await cluster.brokers({ broker: brokerName }))[0].cluster;
  await api.clean({
    clusterName,
    brokerName,
    brokerControllerIdsToClean: ids.join(";"),
    isCleanLivingBroker: false,
  });
  return gone;
}

export const brokerSetCommands = [show, elect, forget];
