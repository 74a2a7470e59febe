// SPDX-License-Identifier: Apache-2.0
/** The systemd unit of each server. */
import { GENERATED } from "./server_settings.ts";
import { argumentsOf, type Server } from "./servers.ts";
import type { Site } from "./site.ts";

export const EXECUTABLE = "/usr/local/bin/rmq";
export const ACCOUNT = "rmq";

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
  const directories = Object.values(site.directories(server.host));
  // Only command lines expand variables.
  const words = argumentsOf(site, server).map((word) => quoted(word).replaceAll("$", () => "$$"));
  const isInHome = directories.some((path) => /^\/(home|root)\//.test(path));
  // No unit waits for another one: etcd is ready only once other hosts have started theirs.
  return `${GENERATED}[Unit]
Description=${server.name} of the rmq cluster ${site.description.name}
After=network-online.target
Wants=network-online.target
StartLimitIntervalSec=0

[Service]
Type=notify
NotifyAccess=all
ExecStart=${server.kind === "etcd" ? "etcd" : EXECUTABLE} ${words.join(" ")}
User=${ACCOUNT}
Group=${ACCOUNT}
Restart=on-failure
RestartSec=1
TimeoutStartSec=infinity
TimeoutStopSec=2min
LimitNOFILE=1048576
ReadWritePaths=${directories.map(quoted).join(" ")}
ProtectHome=${isInHome ? "read-only" : "yes"}
${HARDENING}

[Install]
WantedBy=multi-user.target
`;
}

/** One word, without specifiers. [systemd.syntax] */
function quoted(word: string): string {
  return /^[\w./-]+$/.test(word) ? word : `"${word.replace(/["\\]/g, "\\$&").replaceAll("%", "%%")}"`;
}
