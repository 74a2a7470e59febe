// SPDX-License-Identifier: Apache-2.0
/** Descriptions and states of hosts, for tests that need no folder. */
import { descriptionOf } from "../../../src/deploy/description.ts";
import type { HostState } from "../../../src/deploy/host_state.ts";
import { hostsSite, type Site } from "../../../src/deploy/site.ts";

export const HOSTS = ["a", "b", "c"];
export const SET = { name: "broker-a", hosts: HOSTS, port: 10911, grpcPort: 8081, metricsPort: 5557 };
export const SECOND_SET = {
  name: "broker-b",
  hosts: ["b", "c", "a"],
  port: 10921,
  grpcPort: 8082,
  metricsPort: 5567,
};
export const MIRROR = {
  from: "east",
  topics: ["orders", "pay*"],
  hosts: ["b", "c"],
  nameServers: ["e1:9876", "e2:9876"],
};

/** One set with failover on three hosts, apart from `changes`. @throws Error */
export function siteWith(changes: Record<string, unknown> = {}): Site {
  const described = {
    name: "prod",
    layout: "failover",
    hosts: HOSTS,
    nameServers: HOSTS,
    sets: [SET],
    certificatesValidUntil: "2100-01-01",
    ...changes,
  };
  return hostsSite(".", descriptionOf(described, "the test"));
}

export const rmqOf = (version: string) => ({ digest: version, build: { version, commit: undefined } });
export const etcdOf = (version: string, path = "/usr/bin/etcd") => ({ version, path, digest: version });

export const EMPTY_HOST: HostState = {
  hasSystemd: true,
  clockSkewMs: 0,
  coreCount: 2,
  rmq: undefined,
  etcd: undefined,
  hasEtcdData: false,
  lacksBackupLocation: false,
  listeningPorts: [],
  files: { config: new Map(), systemd: new Map() },
  running: [],
  starting: [],
  withLog: [],
  withIdentity: [],
  lastMasters: [],
  withForeignStore: [],
  withPartialStore: [],
};
