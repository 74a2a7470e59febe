// SPDX-License-Identifier: Apache-2.0
/** The systemd unit of each server. */
import { posix } from "node:path";
import { parseDuration } from "../base/text/time_text.ts";
import { hasFailover } from "./description.ts";
import { ETCD_ENVIRONMENT, ETCD_TIMER_SLACK_NS } from "./etcd_process.ts";
import { GENERATED } from "./server_settings.ts";
import { argumentsOf, type Server, serversOn } from "./servers.ts";
import { type Site, storeOf } from "./site.ts";

export const EXECUTABLE = "/usr/local/bin/rmq";
export const ACCOUNT = "rmq";
/** A file beside the configuration: this host's etcd has served, and so must not start without its data. */
export const ETCD_JOINED = "etcd.joined";

/** After the loss of a host, etcd can close its ports at SIGTERM and then hang. A kill does it no harm. */
export const ETCD_STOP_SECONDS = 20;

/** The hardening of the units in conf/systemd. */
const HARDENING = `NoNewPrivileges=yes
ProtectSystem=strict
PrivateTmp=yes
PrivateDevices=yes
ProtectKernelTunables=yes
ProtectKernelModules=yes
ProtectKernelLogs=yes
ProtectControlGroups=yes
ProtectClock=yes
ProtectHostname=yes
RestrictAddressFamilies=AF_INET AF_INET6 AF_UNIX AF_NETLINK
RestrictNamespaces=yes
RestrictRealtime=yes
RestrictSUIDSGID=yes
LockPersonality=yes
CapabilityBoundingSet=
SystemCallArchitectures=native
UMask=0027`;

/** Names have no dot, so the units of two clusters can't be confused. */
export function unitNameOf({ description }: Site, { name }: Pick<Server, "name">): string {
  return `rmq-${description.name}.${name}.service`;
}

export function unitOf(site: Site, server: Server): string {
  // No unit waits for another one: etcd is ready only once other hosts have started theirs.
  return `${GENERATED}[Unit]
Description=${server.name} of the rmq cluster ${site.description.name}
After=network-online.target
Wants=network-online.target
StartLimitIntervalSec=0
${server.kind === "etcd" ? etcdConditions(site, server) : ""}
[Service]
Type=notify
NotifyAccess=all
ExecStart=${server.kind === "etcd" ? "etcd" : EXECUTABLE} ${commandLine(argumentsOf(site, server))}
User=${ACCOUNT}
Group=${ACCOUNT}
Restart=on-failure
RestartSec=1
TimeoutStartSec=infinity
TimeoutStopSec=${server.kind === "etcd" ? `${ETCD_STOP_SECONDS}s` : "2min"}
LimitNOFILE=1048576
${server.kind === "etcd" ? etcdTuning() : ""}${sandbox(Object.values(site.directories(server.host)))}

[Install]
WantedBy=multi-user.target
`;
}

function etcdTuning(): string {
  const variables = Object.entries(ETCD_ENVIRONMENT).map(([name, value]) => `${name}=${value}`);
  return `Environment=${variables.join(" ")}\nTimerSlackNSec=${ETCD_TIMER_SLACK_NS}\n`;
}

/** A member that has lost its data has forgotten its votes, so only a deployment may bring it back. */
function etcdConditions(site: Site, { host }: Server): string {
  const { config, data } = site.directories(host);
  const conditions = [`!${posix.join(config, ETCD_JOINED)}`, posix.join(data, "etcd/member/wal")];
  return conditions.map((path) => `ConditionPathExists=|${path.replaceAll("%", "%%")}\n`).join("");
}

/** The second dot keeps the name apart from those of sets. */
export function catchUpUnitNameOf({ description }: Site): string {
  return `rmq-${description.name}.host.catch-up.service`;
}

/** Runs only at boot, because servers that are running would not notice new settings. They start also if it fails. */
export function catchUpUnitOf(site: Site, host: string): string {
  const { config } = site.directories(host);
  return `${GENERATED}[Unit]
Description=Missed changes of the rmq cluster ${site.description.name}
After=network-online.target
Wants=network-online.target
Before=${serversOn(site, host).map((server) => unitNameOf(site, server)).join(" ")}
RefuseManualStart=yes

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=-${EXECUTABLE} ${commandLine(["cluster", "catch-up", config, host])}
User=${ACCOUNT}
Group=${ACCOUNT}
TimeoutStartSec=1min
${sandbox([config])}

[Install]
WantedBy=multi-user.target
`;
}

/** What `rmq store backup` and `restore` need to reach a set's backups. Undefined if the cluster has none. */
export function backupAccessOf(site: Site, { name, host }: Server) {
  const { backup } = site.description;
  if (backup === undefined) return undefined;
  const { endpoint, region, credentialsFile } = backup;
  const location = `${backup.location.replace(/\/+$/, "")}/${name}`;
  const credentials = posix.join(site.directories(host).config, "backup.credentials");
  return {
    location,
    isDirectory: location.startsWith("/"),
    environment: [
      ...endpoint ? [`AWS_ENDPOINT_URL=${endpoint}`] : [],
      ...region ? [`AWS_REGION=${region}`] : [],
      ...credentialsFile ? [`AWS_SHARED_CREDENTIALS_FILE=${credentials}`] : [],
    ],
    backupArguments: ["store", "backup", storeOf(site, host, { name }), location, "--keep", backup.keep],
  };
}

export function backupUnitNameOf(site: Site, { name }: Server, type: "service" | "timer"): string {
  return `rmq-${site.description.name}.${name}.backup.${type}`;
}

/** By their names. Every member of a set with failover takes backups, and of a classic set the master. */
export function backupUnitsOf(site: Site, server: Server): Record<string, string> {
  const { description } = site;
  const { set, host } = server;
  const access = backupAccessOf(site, server);
  if (!access || !set || !(hasFailover(description) || set.hosts[0] === host)) return {};
  const head =
    `${GENERATED}[Unit]\nDescription=Backup of ${set.name} of the rmq cluster ${description.name}\n`;
  const seconds = Math.round(parseDuration(description.backup!.every)! / 1000);
  const service = `${head}
[Service]
Type=oneshot
Environment=${access.environment.map(quoted).join(" ")}
ExecStart=${EXECUTABLE} ${commandLine(access.backupArguments)}
User=${ACCOUNT}
Group=${ACCOUNT}
Nice=10
${sandbox([site.directories(host).data, ...access.isDirectory ? [access.location] : []])}
`;
  // OnActiveSec would begin anew with every `systemctl daemon-reload`.
  const timer = `${head}
[Timer]
OnBootSec=${seconds}
OnUnitInactiveSec=${seconds}
AccuracySec=1

[Install]
WantedBy=timers.target
`;
  return {
    [backupUnitNameOf(site, server, "service")]: service,
    [backupUnitNameOf(site, server, "timer")]: timer,
  };
}

function sandbox(writable: readonly string[]): string {
  const isInHome = writable.some((path) => /^\/(home|root)\//.test(path));
  return `ReadWritePaths=${writable.map(quoted).join(" ")}
ProtectHome=${isInHome ? "read-only" : "yes"}
${HARDENING}`;
}

/** Only command lines expand variables. */
function commandLine(words: readonly string[]): string {
  return words.map((word) => quoted(word).replaceAll("$", () => "$$")).join(" ");
}

/** One word, without specifiers. [systemd.syntax] */
function quoted(word: string): string {
  return /^[\w./-]+$/.test(word) ? word : `"${word.replace(/["\\]/g, "\\$&").replaceAll("%", "%%")}"`;
}
