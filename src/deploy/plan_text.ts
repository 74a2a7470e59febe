// SPDX-License-Identifier: Apache-2.0
/** A plan as the operator reads it. */
import { printable } from "../base/text/printable.ts";
import { hasFailover } from "./description.ts";
import type { HostFile } from "./generate.ts";
import { settingsIn } from "./host_state.ts";
import type { HostPlan, Plan } from "./plan.ts";
import { isSecretKey } from "./server_settings.ts";
import { isAmong, type Server } from "./servers.ts";
import type { Site } from "./site.ts";

const SHOWN_FILES = 8;

/** @param userTargets the servers that get the cluster's users */
export function planLines(plan: Plan, userTargets: readonly Server[]): string[] {
  return plan.hosts.flatMap((host) => {
    const lines = hostLines(plan, host, userTargets).map((line) => `  ${printable(line)}`);
    return lines.length === 0 ? `${host.name}: up to date` : [`${host.name}:`, ...lines];
  });
}

function hostLines(plan: Plan, host: HostPlan, userTargets: readonly Server[]): string[] {
  const { programs, files, takeOvers, starts, restarts, servers, state } = host;
  const line = (verb: string, items: readonly { name: string }[]) =>
    items.length === 0 ? [] : [`${verb} ${items.map(({ name }) => name).join(", ")}`];
  const diffs = new Map(files.map((file) => [file, diffOf(file, state.files[file.place].get(file.name))]));
  const others = files.filter((file) => diffs.get(file)!.length === 0);
  const interrupted = plan.rebuildsEtcd ? starts.filter(({ name }) => state.running.includes(name)) : [];
  const etcd = servers.filter(({ kind }) => kind === "etcd");
  return [
    ...programs.map(({ host, file, path }) => `copy ${host ? `${host}:` : ""}${file} to ${path}`),
    ...others.length > SHOWN_FILES ? [`write ${others.length} files`] : line("write", others),
    ...[...diffs].flatMap(([{ name }, diff]) =>
      diff.length === 0 ? [] : [`change ${name}`, ...diff.map((one) => `  ${one}`)]
    ),
    ...line("delete", [...host.obsoleteUnits, ...host.obsoleteFiles].map((name) => ({ name }))),
    ...line("take over the store of", takeOvers),
    ...plan.rebuildsEtcd && state.hasEtcdData ? line("set aside the data of", etcd) : [],
    ...line("start", starts.filter((one) => !interrupted.includes(one))),
    ...line("restart, on all hosts at once,", interrupted),
    ...line("restart", restarts),
    ...etcd.some((one) => isAmong(plan.rejoins, one)) ? ["join etcd as a new member"] : [],
    ...userTargets.filter((one) => one.host === host.name).map(({ name }) => `copy the users to ${name}`),
  ];
}

/** The lines that a file of settings loses and gains, without the values of secrets. */
function diffOf({ name, content }: HostFile, deployed: string | undefined): string[] {
  if (deployed === undefined) return [];
  if (/\.(yml|service|timer)$/.test(name)) {
    const [before, after] = [deployed, content].map((text) => text.split("\n"));
    return [
      ...before.filter((line) => !after.includes(line)).map((line) => `- ${line.trim()}`),
      ...after.filter((line) => !before.includes(line)).map((line) => `+ ${line.trim()}`),
    ];
  }
  if (!name.endsWith(".properties")) return [];
  const [before, after] = [deployed, content].map(settingsIn);
  return [...new Set([...before.keys(), ...after.keys()])].flatMap((key) => {
    if (before.get(key) === after.get(key)) return [];
    const shown = (sign: string, value: string | undefined) =>
      value === undefined ? [] : [`${sign} ${key}=${isSecretKey(key) ? "(secret)" : value}`];
    return [...shown("-", before.get(key)), ...shown("+", after.get(key))];
  });
}

/** What it means that hosts don't answer. @param restarts the servers that the command restarts */
export function absenceWarnings(
  { description }: Site,
  absent: readonly string[],
  restarts: readonly Server[],
) {
  const thin = description.sets.filter(({ name, hosts }) =>
    hasFailover(description) && hosts.filter((host) => !absent.includes(host)).length <= 2 &&
    restarts.some((server) => server.name === name)
  );
  return [
    ...absent.map((host) =>
      `${host} does not answer, and is left out. It gets new settings and certificates when it boots. For other changes, repeat the command when it is back.`
    ),
    ...thin.map(({ name }) => `${name} has no member to spare, so it rejects sends while one restarts.`),
  ];
}
