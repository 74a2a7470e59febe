// SPDX-License-Identifier: Apache-2.0
/**
 * The members of the cluster's own etcd. One that has lost its data must not start under its old id, because it
 * has forgotten its votes. [etcd: runtime reconfiguration, "Replace a failed machine"]
 */
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { parse } from "yaml";
import { messageOf } from "../base/message_of.ts";
import { type EtcdBody, Gateway } from "../controller/etcd/gateway.ts";
import type { HostFile } from "./generate.ts";
import type { Host } from "./host.ts";
import { yamlText } from "./server_settings.ts";
import { addressAt, nameServerAddresses, type Site } from "./site.ts";

const READ_TIMEOUT_MS = 5000;
const CHANGE_TIMEOUT_MS = 10_000;
const RETRY_MS = 1000;

interface Member {
  readonly ID: string;
  /** A member that was added has no name until it runs. */
  readonly name?: string;
  readonly peerURLs: readonly string[];
  /** A member that never ran has none. */
  readonly clientURLs?: readonly string[];
}

type MemberList = EtcdBody & { readonly members?: readonly Member[] };

async function withMember<T>(site: Site, host: string, use: (gateway: Gateway) => Promise<T>): Promise<T> {
  const file = (name: string) => join(site.folder, "hosts", host, "config", name);
  const gateway = new Gateway(`https://${addressAt(site, host, site.description.ports.etcd)}`, {
    trustCertPath: file("etcd-ca.pem"),
    certPath: file("etcd.pem"),
    keyPath: file("etcd.key"),
    verifiesHostname: true,
  });
  return await use(gateway).finally(() => gateway.close());
}

/** Rejects unless the member on `host` completes a read, for which it needs a majority. */
export async function requireEtcdMember(site: Site, host: string): Promise<void> {
  const anyKey = { key: btoa("rmq") };
  await withMember(
    site,
    host,
    (gateway) => gateway.post("kv/range", anyKey, undefined, AbortSignal.timeout(READ_TIMEOUT_MS)),
  );
}

/**
 * Starts the member on `host` empty, under a new id.
 * @param file its configuration @param peer a host whose member has its data
 */
export async function rejoinEtcd(host: Host, file: HostFile, peer: string): Promise<void> {
  const [etcd] = file.readers;
  await host.resetEtcd(etcd);
  const settings = parse(file.content);
  const members = await untilAdmitted(host, peer);
  if (members !== undefined) {
    const names = members.map(({ name = settings.name, peerURLs }) => `${name}=${peerURLs[0]}`);
    const joining = { ...settings, "initial-cluster": names.join(","), "initial-cluster-state": "existing" };
    await host.install([{ ...file, content: yamlText(joining) }]);
  }
  await host.restart(etcd);
  // A member with data ignores those keys, so it needs no further restart.
  await host.install([{ ...file, readers: [] }]);
}

/** Retries, because etcd refuses changes until its members have been connected for some seconds. */
async function untilAdmitted(
  { site, name, ssh }: Host,
  peer: string,
): Promise<readonly Member[] | undefined> {
  const endMs = performance.now() + ssh.timeoutMs;
  while (true) {
    ssh.stop.throwIfAborted();
    try {
      return await withMember(site, peer, (gateway) => admit(gateway, site, name));
    } catch (cause) {
      const problem = `etcd on ${peer} does not admit ${name}: ${messageOf(cause)}`;
      if (performance.now() > endMs) throw new Error(problem, { cause });
    }
    await setTimeout(RETRY_MS);
  }
}

/** @returns all members; undefined if this one is a founder that has never run, and so starts as one */
async function admit(gateway: Gateway, site: Site, host: string): Promise<readonly Member[] | undefined> {
  const post = (verb: string, body: object): Promise<MemberList> =>
    gateway.post(`cluster/member/${verb}`, body, undefined, AbortSignal.timeout(CHANGE_TIMEOUT_MS));
  const described = nameServerAddresses(site, "etcdPeer").map((address) => `https://${address}`);
  const url = described[site.description.nameServers.indexOf(host)];
  const { members = [] } = await post("list", {});
  const known = members.find(({ peerURLs }) => peerURLs.includes(url));
  if (known !== undefined && known.clientURLs === undefined) {
    return known.name === undefined ? members : undefined;
  }
  const replaced = members.filter((one) => one === known || !described.includes(one.peerURLs[0]));
  for (const { ID } of replaced) await post("remove", { ID });
  return (await post("add", { peerURLs: [url] })).members;
}
