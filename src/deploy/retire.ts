// SPDX-License-Identifier: Apache-2.0
/** Takes a cluster's servers off a host. Their data stays. */
import { asAdministrator } from "./administrator.ts";
import type { Fleet } from "./fleet.ts";
import type { HostState, Survey } from "./host_state.ts";
import { rolloutOn } from "./rollout.ts";
import { serversOn } from "./servers.ts";
import type { Site } from "./site.ts";

/** The cluster's units on a host, each before those that it needs: backups, brokers, the name server, etcd. */
export function unitsInStopOrder({ files }: HostState): string[] {
  const ranks = [
    /\.timer$/,
    /\..+\.backup\.service$/,
    /^[^.]+\.(?!namesrv\.|etcd\.)/,
    /\.namesrv\./,
    /\.etcd\./,
  ];
  const rankOf = (unit: string) => ranks.findIndex((pattern) => pattern.test(unit));
  return [...files.systemd.keys()].filter((unit) => /\.(service|timer)$/.test(unit)).sort((a, b) =>
    rankOf(a) - rankOf(b)
  );
}

/** Does nothing to a host that is down. @param site the description that still has the host */
export async function retire(fleet: Fleet, site: Site, survey: Survey, host: string): Promise<void> {
  const state = survey.states.get(host);
  if (state === undefined) return;
  // A host on which a server is stopped is broken, or was being retired, and the cluster would never be whole.
  if (serversOn(site, host).every(({ name }) => state.running.includes(name))) {
    const scope = { absent: [...survey.unreachable.keys()] };
    await asAdministrator(site, (cluster) => rolloutOn(fleet, site, cluster, scope).vacate(host));
  }
  await fleet.operator.line(`Removing the servers from ${host}`);
  await fleet.host(site, host).removeUnits(unitsInStopOrder(state));
  await fleet.host(site, host).deleteConfiguration();
}

export function retirementLine(site: Site, { states }: Survey, host: string): string {
  return states.has(host)
    ? `${host}: hand over its masters, stop its servers, and delete their files except ${
      site.directories(host).data
    }`
    : `${host}: does not answer. Keep it switched off, or wipe it: it has the cluster's secrets.`;
}
