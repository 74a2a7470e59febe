// SPDX-License-Identifier: Apache-2.0
/** The brokers that should be there and are not, as name servers and controllers remember them. */
import { splitAddresses } from "../base/net/addresses.ts";
import { forgetBrokerRequest, type KnownBroker } from "../protocol/bodies/absent_brokers.ts";
import type { ReplicasInfo } from "../protocol/bodies/replicas_info.ts";
import { MASTER_ID } from "../protocol/bodies/topic_route.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ask } from "../requests/ask.ts";
import { absentBrokers, runtimeInfo } from "../requests/brokers.ts";
import { KNOWN_SLAVES } from "../requests/master_api.ts";
import { describeError } from "./checks/sentences.ts";
import type { Cluster } from "./cluster.ts";
import { byName } from "./names.ts";

/**
 * @param remembered what name servers, or a long-running tool, have seen leave
 * @param sets from controllers, whose members count in place of remembered ones
 * @returns those that are not registered, sorted; `leftMs` is undefined if only a controller knows them
 */
export function missingOf(
  registered: readonly KnownBroker[],
  remembered: readonly KnownBroker[],
  sets: ReadonlyMap<string, ReplicasInfo> = new Map(),
): KnownBroker[] {
  const members = [...sets].flatMap(([name, { clusterName: cluster = "", replicas }]) =>
    replicas.filter(({ alive }) => !alive).map(({ brokerId: id, brokerAddress: address }) => {
      return {
        cluster,
        name,
        id,
        address,
        leftMs: remembered.find((one) => one.address === address)?.leftMs,
      };
    })
  );
  const missing: KnownBroker[] = [];
  for (const one of [...members, ...remembered.filter(({ name }) => !sets.has(name))]) {
    const isSame = ({ name, id, address }: KnownBroker) =>
      address === one.address || (name === one.name && id === one.id);
    if (!registered.some(isSame) && !missing.some(isSame)) missing.push(one);
  }
  return missing.sort((a, b) => byName(a.name, b.name) || a.id - b.id);
}

/** What any name server remembers of a broker set. Name servers that fail are in `cluster.failures`. */
export async function absentMembers(cluster: Cluster, brokerName: string): Promise<KnownBroker[]> {
  const answers = await cluster.eachNameServer((_, address) => absentBrokers(cluster.at(address)));
  return missingOf(
    [],
    answers.flatMap(([, absent = []]) => absent).filter(({ name }) => name === brokerName),
  );
}

/** The offline slaves that a running classic master remembers, which it does for longer than name servers. */
export async function slavesMissedByMaster(cluster: Cluster, brokerName: string) {
  const members = await cluster.asking().brokers({ broker: brokerName }).catch(() => []);
  const master = members.find(({ id }) => id === MASTER_ID);
  const info = master && await runtimeInfo(master).catch(() => undefined);
  const addresses = splitAddresses(info?.get(KNOWN_SLAVES) ?? "").filter((address) =>
    !members.some((one) => one.address === address)
  );
  return { master, addresses };
}

/** Makes all name servers and a classic master stop expecting a broker. Name servers that fail are in `cluster.failures`. */
export async function forgetBroker(
  cluster: Cluster,
  { name: brokerName, address: brokerAddr }: Pick<KnownBroker, "name" | "address">,
): Promise<void> {
  const fields = forgetBrokerRequest.encode({ brokerName, brokerAddr });
  await cluster.eachNameServer(async (_, address) => {
    const remembers = await absentBrokers(cluster.at(address)) !== undefined;
    if (remembers) await ask(cluster.at(address), RequestCode.FORGET_BROKER, fields);
  });
  const { master, addresses } = await slavesMissedByMaster(cluster, brokerName);
  if (!addresses.includes(brokerAddr)) return;
  await ask(master!, RequestCode.FORGET_BROKER, fields).catch((error) =>
    cluster.warn(
      brokerName,
      `the master still expects this slave; it needs rmq 0.4.0 or later: ${describeError(error)}`,
    )
  );
}
