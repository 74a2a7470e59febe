// SPDX-License-Identifier: Apache-2.0
/** Finds the members of broker sets that are offline. Name servers don't list them, so a change would miss them. */
import { splitAddresses } from "../../base/net/addresses.ts";
import { MASTER_ID } from "../../protocol/bodies/topic_route.ts";
import { KNOWN_SLAVES } from "../../requests/master_api.ts";
import { allSets, controllerApi, findControllers } from "../brokers/broker_sets.ts";
import { runtimeInfo } from "../../requests/brokers.ts";
import type { Broker, BrokerChoice, Cluster, Failure } from "../cluster.ts";
import { describeError } from "./sentences.ts";

const REPEAT = "repeat the command when it is back";

export interface RegisteredMember {
  readonly broker: Broker;
  readonly isControlled: boolean;
}

/** Records a failure for each member of the chosen sets that is not registered. */
export async function reportAbsentMembers(
  cluster: Cluster,
  choice: BrokerChoice,
  answering: readonly RegisteredMember[],
): Promise<void> {
  const registered = new Set((await cluster.brokers(choice)).map(({ address }) => address));
  const controlled = answering.find(({ isControlled }) => isControlled)?.broker;
  const members = controlled === undefined ? [] : await controlledMembers(cluster, choice, controlled);
  await cluster.willChange(choice);
  for (const { broker, isControlled } of answering) {
    const { name: peer, id } = broker;
    if (isControlled || id !== MASTER_ID) continue;
    const info = await cluster.attempt(broker, () => runtimeInfo(broker));
    for (const slave of splitAddresses(info?.get(KNOWN_SLAVES) ?? "")) {
      members.push({ peer, address: slave, error: `this slave is offline and was not changed; ${REPEAT}` });
    }
  }
  for (const member of members) if (!registered.has(member.address)) cluster.fail(member);
}

/** Warns of the slaves of classic masters, which copy no settings. */
export async function warnOfUnchangedSlaves(
  cluster: Cluster,
  masters: readonly RegisteredMember[],
): Promise<void> {
  for (const { broker, isControlled } of masters) {
    if (isControlled || broker.id !== MASTER_ID) continue;
    const members = await cluster.brokers({ broker: broker.name });
    const known = await runtimeInfo(broker).then((info) => info.get(KNOWN_SLAVES), () => undefined);
    const registered = members.filter(({ id }) => id !== MASTER_ID).map(({ address }) => address);
    for (const slave of new Set([...registered, ...splitAddresses(known ?? "")])) {
      cluster.warn(
        broker.name,
        `the slave ${slave} was not changed, and keeps its own settings if it is promoted; see --slaves.`,
      );
    }
  }
}

/** All members that the controllers know, each with the failure that its absence would be. */
async function controlledMembers(cluster: Cluster, choice: BrokerChoice, one: Broker): Promise<Failure[]> {
  try {
    const addresses = await findControllers(cluster);
    if (addresses.length === 0) throw new Error("found no controller");
    const chosen = new Set((await cluster.brokers(choice)).map(({ name }) => name));
    const sets = (await allSets(cluster, controllerApi(cluster, addresses))).filter((
      [name, { clusterName }],
    ) => chosen.has(name) || (choice.broker === undefined && clusterName === choice.cluster));
    return sets.flatMap(([peer, { replicas }]) =>
      replicas.map(({ brokerId, brokerAddress: address }) => ({
        peer,
        address,
        error: `member ${brokerId} is offline and was not changed. It copies set-wide keys from its master ` +
          `before it can be elected; for other keys, ${REPEAT}`,
      }))
    );
  } catch (cause) {
    const error = `can't ask the controllers whether a member is offline: ${describeError(cause)}`;
    cluster.fail({ peer: one.name, address: one.address, error });
    return [];
  }
}
