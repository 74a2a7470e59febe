// SPDX-License-Identifier: Apache-2.0
import { NameServerApi } from "../../../requests/name_server_api.ts";
import { MASTER_ID } from "../../../protocol/bodies/topic_route.ts";
import type { RemotingClient } from "../../../remoting/client.ts";

export interface MembersOptions {
  client: RemotingClient;
  nameServers: readonly string[];
  brokerName: string;
}

const TIMEOUT_MS = 2000;

/** The broker ids registered under a brokerName; undefined if no name server responds. */
export async function memberIds(options: MembersOptions): Promise<ReadonlySet<number> | undefined> {
  const answers = await askAll(options);
  return answers.length === 0 ? undefined : new Set(answers.flatMap((members) => [...members.keys()]));
}

export interface MemberAddresses {
  readonly masters: string[];
  readonly slaves: string[];
  /** Whether any name server responded. */
  readonly hasResponse: boolean;
}

/** The addresses registered under a brokerName at any reachable name server. */
export async function memberAddresses(options: MembersOptions): Promise<MemberAddresses> {
  const masters = new Set<string>();
  const slaves = new Set<string>();
  const answers = await askAll(options);
  for (const members of answers) {
    for (const [id, address] of members) (id === MASTER_ID ? masters : slaves).add(address);
  }
  return { masters: [...masters], slaves: [...slaves], hasResponse: answers.length > 0 };
}

/** The addresses of a broker's peers; undefined if no name server responds. */
export async function otherMembers(
  options: MembersOptions,
  ownAddress: string,
): Promise<string[] | undefined> {
  const { masters, slaves, hasResponse } = await memberAddresses(options);
  return hasResponse ? [...new Set([...masters, ...slaves])].filter((one) => one !== ownAddress) : undefined;
}

/** The addresses of the set's slaves that any name server has seen leave. */
export async function absentSlaves(
  { client, nameServers, brokerName }: MembersOptions,
  clusterName: string,
): Promise<string[]> {
  const answers = await Promise.all(
    nameServers.map((address) =>
      NameServerApi.at(client, address, TIMEOUT_MS).absentBrokers().catch(() => [])
    ),
  );
  const slaves = answers.flat().filter(({ cluster, name, id }) =>
    cluster === clusterName && name === brokerName && id !== MASTER_ID
  );
  return [...new Set(slaves.map(({ address }) => address))];
}

/** One map of broker id to address per name server that responds. */
async function askAll(
  { client, nameServers, brokerName }: MembersOptions,
): Promise<ReadonlyMap<number, string>[]> {
  const infos = await Promise.allSettled(
    nameServers.map((address) => NameServerApi.at(client, address, TIMEOUT_MS).clusterInfo()),
  );
  return infos.filter((info) => info.status === "fulfilled")
    .map(({ value }) => value.brokerAddrTable.get(brokerName)?.brokerAddrs ?? new Map());
}
