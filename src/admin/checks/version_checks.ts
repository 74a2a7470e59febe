// SPDX-License-Identifier: Apache-2.0
/** Finds servers that run different builds, as during an upgrade that has not finished. */
import { printable } from "../../base/text/printable.ts";
import { type Build, buildText } from "../../base/version.ts";
import { ABSENT_FIELD, decodeKnownBrokers } from "../../protocol/bodies/absent_brokers.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ask } from "../../requests/ask.ts";
import type { BrokerReport } from "../brokers/broker_reports.ts";
import { versionText } from "../brokers/broker_state.ts";
import { type Cluster, memberName } from "../cluster.ts";
import { type ClusterFinding, clusterFinding } from "./cluster_findings.ts";

/** 0.2.0 calls itself 0.1.0. Unlike that release, it reports its health and lists absent brokers. */
const RELEASE_0_2_0: Build = { version: "0.2.0", commit: undefined };

/** Undefined for a name server of Apache or 0.1.0, which does not tell. */
export async function nameServerBuild(cluster: Cluster, address: string): Promise<Build | undefined> {
  const asked = { [ABSENT_FIELD]: "true" };
  const { fields, body } = await ask(cluster.at(address), RequestCode.GET_BROKER_CLUSTER_INFO, asked);
  if (fields?.rmqVersion !== undefined) return { version: fields.rmqVersion, commit: fields.rmqCommit };
  return decodeKnownBrokers(body) && RELEASE_0_2_0;
}

export function versionChecks(
  reports: readonly BrokerReport[],
  nameServers: readonly (readonly [address: string, Build | undefined])[],
): ClusterFinding[] {
  const servers = reports.map((report) => ({ name: memberName(report.broker), build: buildOf(report) }));
  // Name servers of rmq beside brokers of Apache are a supported cluster.
  if (reports.some(({ info }) => info.has("rmqVersion"))) {
    for (const [address, build] of nameServers) {
      if (build !== undefined) servers.push({ name: `namesrv ${address}`, build: `rmq ${buildText(build)}` });
    }
  }
  const byBuild = Map.groupBy(servers, ({ build }) => build);
  if (byBuild.size <= 1) return [];
  const texts = [...byBuild].map(([build, some]) => `${build} on ${some.map(({ name }) => name).join(", ")}`);
  return [clusterFinding("mixedVersions", { versions: printable(texts.join("; ")) })];
}

function buildOf({ info, health }: BrokerReport): string {
  const version = info.get("rmqVersion");
  if (version === undefined) return `Apache ${versionText(info)}`;
  const isSecondRelease = version === "0.1.0" && health !== undefined;
  return `rmq ${buildText(isSecondRelease ? RELEASE_0_2_0 : { version, commit: info.get("rmqCommit") })}`;
}
