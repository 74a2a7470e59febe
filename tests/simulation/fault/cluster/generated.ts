// SPDX-License-Identifier: Apache-2.0
/** The settings that `rmq cluster init --hosts A,B,C` gives a cluster, from its own generator. */
import { newDocument } from "../../../../src/cli/admin/cluster/init.ts";
import { descriptionOf } from "../../../../src/deploy/description.ts";
import { publicSettingsOf, type Settings } from "../../../../src/deploy/server_settings.ts";
import { type Server, serversOf } from "../../../../src/deploy/servers.ts";
import { hostsSite } from "../../../../src/deploy/site.ts";

const FOLDER = "/nowhere/simulated";
/** The simulation has its own names, addresses and files, and neither TLS nor HTTP. */
const NOT_SIMULATED = /^(tls\.|haTls|metrics|storePath|brokerIP)|(Name|Addr|Address|Port|Path|File)$/;

function settingsOf(kind: Server["kind"], setCount: number): Settings[] {
  const given = { "hosts": "host1,host2,host3", "brokers-per-host": String(setCount), "from": false };
  const { document } = newDocument(FOLDER, given as Parameters<typeof newDocument>[1], []);
  const site = hostsSite(FOLDER, descriptionOf(document.toJS(), FOLDER));
  return serversOf(site).filter((server) => server.kind === kind)
    .map((server) => publicSettingsOf(site, server) as Settings);
}

/** The `key=value` pairs of each member of a set. */
export function generatedMemberKeys(): string[][] {
  return settingsOf("broker", 1).map((settings) =>
    Object.entries(settings).filter(([key, value]) => value !== undefined && !NOT_SIMULATED.test(key))
      .map(([key, value]) => `${key}=${value}`)
  );
}

export function generatedPreferredMasterDelayMs(setCount: number): number {
  return Number(settingsOf("namesrv", setCount)[0].controllerPreferredMasterDelay ?? 0);
}
