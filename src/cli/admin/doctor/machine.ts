// SPDX-License-Identifier: Apache-2.0
/** The local checks of `rmq doctor`. */
import { accessSync, constants, existsSync, readdirSync, readFileSync, statfsSync } from "node:fs";
import { networkInterfaces } from "node:os";
import { dirname, join } from "node:path";
import { usableMemory } from "../../../base/memory/memory.ts";
import { runtimeTitle } from "../../../base/runtime/name.ts";
import type { BrokerSettings } from "../../../config/broker_settings.ts";
import { descriptorLimit } from "../../../base/os/descriptors.ts";
import { diskFiles } from "../../../store/files/disk_files.ts";
import { usedPercent } from "../../../store/files/files.ts";
import { writableLogDirectories } from "../../../store/files/log_directories.ts";
import { processOf } from "../../process/running.ts";
import { formatBytes } from "../../command/text.ts";
import { VERSION } from "../../../base/version.ts";
import { describeError } from "../../../admin/checks/sentences.ts";
import { type MachineFinding, machineFinding } from "./findings.ts";
import { isPortInUse } from "./running.ts";
import process from "node:process";

/** Each connection and each open store file takes a descriptor. */
const ENOUGH_DESCRIPTORS = 65_535;
const ENOUGH_MEMORY_BYTES = 512 << 20;

/** Magic numbers of file systems that are unsafe for a store. [Linux statfs(2)] */
const REMOTE_FILE_SYSTEMS: ReadonlyMap<number, string> = new Map([[0x6969, "NFS"], [0xff534d42, "CIFS"]]);
const TMPFS = 0x01021994;

export async function machineChecks(settings: BrokerSettings): Promise<MachineFinding[]> {
  return [
    versionCheck(),
    descriptorCheck(),
    memoryCheck(),
    ...diskChecks(settings),
    await storeCheck(settings.storeDirectory),
    ...await portChecks(settings),
    addressCheck(settings),
    clockCheck(),
  ];
}

function versionCheck(): MachineFinding {
  const values = { version: VERSION, runtime: runtimeTitle, platform: `${process.platform} ${process.arch}` };
  return machineFinding(process.platform === "linux" ? "platformOk" : "platformUntested", values);
}

function descriptorCheck(): MachineFinding {
  const limit = descriptorLimit();
  return machineFinding(limit >= ENOUGH_DESCRIPTORS ? "descriptorsOk" : "descriptorsLow", {
    limit,
    wanted: ENOUGH_DESCRIPTORS,
  });
}

function memoryCheck(): MachineFinding {
  const { freeBytes, totalBytes } = usableMemory();
  const values = { freeBytes, totalBytes, free: formatBytes(freeBytes), total: formatBytes(totalBytes) };
  return machineFinding(freeBytes >= ENOUGH_MEMORY_BYTES ? "memoryOk" : "memoryLow", values);
}

function diskChecks(settings: BrokerSettings): MachineFinding[] {
  const { storeDirectory } = settings;
  // A full disk of the log stops nothing while another one has room.
  const logs = writableLogDirectories(settings).map(existingPart);
  const roomy = logs.filter((log) => (usedPercent(diskFiles, log) ?? 0) < settings.diskMaxUsedPercent);
  const directories = new Map((roomy.length > 0 ? roomy : logs).map((log) => [log, "log"]));
  if (!directories.has(existingPart(storeDirectory))) {
    directories.set(existingPart(storeDirectory), "store");
  }
  return [...directories].flatMap(([directory, part]) => diskCheck(directory, part, settings));
}

/** The directory, or its nearest existing ancestor. */
function existingPart(directory: string): string {
  let path = directory;
  while (!existsSync(path) && dirname(path) !== path) path = dirname(path);
  return path;
}

function diskCheck(directory: string, part: string, settings: BrokerSettings): MachineFinding[] {
  const { bavail, bfree, blocks, bsize, type } = statfsSync(directory);
  const free = bavail * bsize;
  const used = blocks - bfree;
  const percent = Math.ceil(used / (used + bavail) * 100);
  const values = { part, directory, freeBytes: free, free: formatBytes(free), percent };
  const checks: MachineFinding[] = [];
  if (percent >= settings.diskWarningPercent) {
    checks.push(machineFinding("diskFull", { ...values, limit: settings.diskWarningPercent }));
  } else if (percent >= settings.diskMaxUsedPercent) {
    checks.push(machineFinding("diskFilling", { ...values, limit: settings.diskMaxUsedPercent }));
  } else checks.push(machineFinding("diskOk", values));
  const fileSystem = REMOTE_FILE_SYSTEMS.get(type);
  if (fileSystem !== undefined) checks.push(machineFinding("diskRemote", { part, directory, fileSystem }));
  if (type === TMPFS) checks.push(machineFinding("diskVolatile", { part, directory }));
  try {
    accessSync(directory, constants.W_OK);
  } catch {
    checks.push(machineFinding("diskNotWritable", { part, directory }));
  }
  return checks;
}

async function storeCheck(directory: string): Promise<MachineFinding> {
  if (!existsSync(directory)) return machineFinding("storeNew", { directory });
  const pid = await processOf(join(directory, "lock"));
  if (pid !== undefined) return machineFinding("storeInUse", { directory, pid });
  return machineFinding(existsSync(join(directory, "abort")) ? "storeUnclean" : "storeIdle", { directory });
}

async function portChecks(settings: BrokerSettings): Promise<MachineFinding[]> {
  const { listenPort, vipListenPort, haListenPort, grpcPort = 0, consolePort = 0, metrics, storeDirectory } =
    settings;
  const pid = await processOf(join(storeDirectory, "lock")).catch(() => undefined);
  const ports: [number, string][] = [
    [listenPort, "broker"],
    [vipListenPort, "broker, for older clients"],
    [haListenPort, "replication"],
    [grpcPort, "gRPC"],
    [settings.mqttPort ?? 0, "MQTT"],
    [metrics && metrics.logIntervalMs === undefined && !metrics.otlp ? metrics.port : 0, "metrics"],
    [settings.amqpPort ?? 0, "AMQP"],
    [consolePort, "console"],
  ];
  // Port 0 stands for any free port, or for none.
  const fixed = ports.filter(([port]) => port > 0);
  return await Promise.all(fixed.map(async ([port, purpose]) => {
    if (!await isPortInUse(port)) return machineFinding("portFree", { port, purpose });
    return machineFinding(pid === undefined ? "portTaken" : "portOwn", { port, purpose });
  }));
}

function addressCheck({ advertisedHost }: BrokerSettings): MachineFinding {
  const own = Object.entries(networkInterfaces()).flatMap(([name, list]) =>
    (list ?? []).map(({ address }) => ({ name, address }))
  );
  const found = own.find(({ address }) => address === advertisedHost);
  const values = { address: `${advertisedHost}${found ? ` (${found.name})` : ""}` };
  if (advertisedHost.startsWith("127.") || advertisedHost === "::1") {
    return machineFinding("addressLoopback", values);
  }
  if (found === undefined) return machineFinding("addressForeign", values);
  const isHostOnly = /^(docker|br-|veth|virbr|cni|flannel)/.test(found.name);
  return machineFinding(isHostOnly ? "addressHostOnly" : "addressOk", values);
}

/** Checks that a time daemon is running, not that the clock is actually synchronized. */
function clockCheck(): MachineFinding {
  const values = { time: new Date().toISOString(), zone: Intl.DateTimeFormat().resolvedOptions().timeZone };
  try {
    const daemons = /^(chronyd|ntpd|systemd-timesyn|openntpd|ptp4l)$/;
    const isKept = existsSync("/run/systemd/timesync/synchronized") ||
      runningNames().some((name) => daemons.test(name));
    return machineFinding(isKept ? "clockOk" : "noTimeDaemon", values);
  } catch (error) {
    return machineFinding("clockUnchecked", { ...values, error: describeError(error) });
  }
}

function runningNames(): string[] {
  return readdirSync("/proc").filter((name) => /^[0-9]+$/.test(name)).flatMap((pid) => {
    try {
      return [readFileSync(`/proc/${pid}/comm`, "utf8").trim()];
    } catch {
      return [];
    }
  });
}
