// SPDX-License-Identifier: Apache-2.0
/** The local checks of `rmq doctor`. */
import { accessSync, constants, existsSync, readdirSync, readFileSync, statfsSync } from "node:fs";
import { connect } from "node:net";
import { networkInterfaces } from "node:os";
import { dirname, join } from "node:path";
import { usableMemory } from "../../base/memory.ts";
import { runtimeTitle } from "../../base/runtime/name.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { descriptorLimit } from "../../remoting/descriptor_limit.ts";
import { processOf } from "../process/running.ts";
import { formatBytes } from "../command/text.ts";
import { VERSION } from "../../base/version.ts";
import { describeError } from "../../client/admin/sentences.ts";
import process from "node:process";

/** Each connection and each open store file takes a descriptor. */
const ENOUGH_DESCRIPTORS = 65_535;
const ENOUGH_MEMORY_BYTES = 512 << 20;
const PORT_TIMEOUT_MS = 1000;

/** Magic numbers of file systems that are unsafe for a store. [Linux statfs(2)] */
const RISKY_FILE_SYSTEMS: ReadonlyMap<number, string> = new Map([
  [0x6969, "NFS, where locks and fsync are unreliable"],
  [0x01021994, "tmpfs: messages are lost on reboot"],
  [0xff534d42, "CIFS, where locks and fsync are unreliable"],
]);

export async function machineChecks(settings: BrokerSettings): Promise<Check[]> {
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

function versionCheck(): Check {
  const finding = `rmq ${VERSION} on ${runtimeTitle}, ${process.platform} ${process.arch}`;
  if (process.platform === "linux") return { check: "version", state: "ok", finding };
  return { check: "version", state: "warning", finding, advice: "rmq is tested on Linux only." };
}

function descriptorCheck(): Check {
  const limit = descriptorLimit();
  if (limit >= ENOUGH_DESCRIPTORS) return { check: "open files", state: "ok", finding: `${limit} allowed` };
  return {
    check: "open files",
    state: "warning",
    finding: `${limit} allowed`,
    advice:
      `The broker may run out of file descriptors. Set LimitNOFILE=${ENOUGH_DESCRIPTORS} in its systemd ` +
      `unit, or run ulimit -n ${ENOUGH_DESCRIPTORS}.`,
  };
}

function memoryCheck(): Check {
  const { freeBytes, totalBytes } = usableMemory();
  const finding = `${formatBytes(freeBytes)} free of ${formatBytes(totalBytes)}`;
  if (freeBytes >= ENOUGH_MEMORY_BYTES) return { check: "memory", state: "ok", finding };
  return {
    check: "memory",
    state: "warning",
    finding,
    advice: "A broker needs 100 to 200 MB, and runs faster with spare memory for the page cache.",
  };
}

function diskChecks(settings: BrokerSettings): Check[] {
  const { storeDirectory, commitLogDirectory } = settings;
  const directories = new Map([[existingPart(commitLogDirectory), "disk of the log"]]);
  if (!directories.has(existingPart(storeDirectory))) {
    directories.set(existingPart(storeDirectory), "disk of the store");
  }
  return [...directories].flatMap(([directory, check]) => diskCheck(directory, check, settings));
}

/** The directory, or its nearest existing ancestor. */
function existingPart(directory: string): string {
  let path = directory;
  while (!existsSync(path) && dirname(path) !== path) path = dirname(path);
  return path;
}

function diskCheck(directory: string, check: string, settings: BrokerSettings): Check[] {
  const { bavail, bfree, blocks, bsize, type } = statfsSync(directory);
  const free = bavail * bsize;
  const used = blocks - bfree;
  const percent = Math.ceil(used / (used + bavail) * 100);
  const finding = `${directory}: ${formatBytes(free)} free, ${percent}% used`;
  const checks: Check[] = [];
  if (percent >= settings.diskWarningPercent) {
    const advice = "Free disk space: the broker rejects sends at " +
      `diskSpaceWarningLevelRatio=${settings.diskWarningPercent}.`;
    checks.push({ check, state: "problem", finding, advice });
  } else if (percent >= settings.diskMaxUsedPercent) {
    const advice = `Above diskMaxUsedSpaceRatio=${settings.diskMaxUsedPercent}, cleanup ignores deleteWhen.`;
    checks.push({ check, state: "warning", finding, advice });
  } else checks.push({ check, state: "ok", finding });
  const risk = RISKY_FILE_SYSTEMS.get(type);
  if (risk !== undefined) {
    checks.push({
      check,
      state: "warning",
      finding: `${directory} is on ${risk}`,
      advice: "Use a local disk.",
    });
  }
  try {
    accessSync(directory, constants.W_OK);
  } catch {
    const advice = "Run the broker as the user who owns the store.";
    checks.push({ check, state: "problem", finding: `${directory} is not writable by this user`, advice });
  }
  return checks;
}

async function storeCheck(storeDirectory: string): Promise<Check> {
  const check = "store";
  if (!existsSync(storeDirectory)) {
    return { check, state: "ok", finding: `${storeDirectory} will be created on first start` };
  }
  const pid = await processOf(join(storeDirectory, "lock"));
  if (pid !== undefined) {
    return { check, state: "ok", finding: `${storeDirectory} is in use by process ${pid}` };
  }
  if (!existsSync(join(storeDirectory, "abort"))) {
    return { check, state: "ok", finding: `${storeDirectory} is not in use` };
  }
  return {
    check,
    state: "warning",
    finding: `${storeDirectory} was not shut down cleanly`,
    advice: "The broker recovers it on the next start. To inspect it first, run `rmq store verify`.",
  };
}

async function portChecks(settings: BrokerSettings): Promise<Check[]> {
  const { listenPort, storeDirectory } = settings;
  const pid = await processOf(join(storeDirectory, "lock")).catch(() => undefined);
  const ports: [number, string][] = [[listenPort, "broker"], [listenPort - 2, "broker, for older clients"]];
  return await Promise.all(ports.map(async ([port, what]): Promise<Check> => {
    const check = `port ${port}`;
    if (!await accepts(port)) return { check, state: "ok", finding: `free (${what})` };
    if (pid !== undefined) return { check, state: "ok", finding: `in use (${what}), and so is the store` };
    return {
      check,
      state: "warning",
      finding: `in use (${what}), but no broker has this store open`,
      advice: "If another broker runs here, give each its own listenPort and storePathRootDir.",
    };
  }));
}

function accepts(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ port, host: "127.0.0.1", timeout: PORT_TIMEOUT_MS });
    const end = (answer: boolean) => {
      socket.destroy();
      resolve(answer);
    };
    socket.once("connect", () => end(true));
    socket.once("error", () => end(false));
    socket.once("timeout", () => end(false));
  });
}

function addressCheck({ advertisedHost }: BrokerSettings): Check {
  const check = "address";
  const own = Object.entries(networkInterfaces()).flatMap(([name, list]) =>
    (list ?? []).map(({ address }) => ({ name, address }))
  );
  const found = own.find(({ address }) => address === advertisedHost);
  const finding = `the broker advertises ${advertisedHost}${found ? ` (${found.name})` : ""}`;
  if (advertisedHost.startsWith("127.") || advertisedHost === "::1") {
    const advice = "Clients on other machines cannot reach this address. Set brokerIP1.";
    return { check, state: "warning", finding, advice };
  }
  if (found === undefined) {
    const advice =
      "No local interface has this address. Unless behind NAT or in a container, check brokerIP1.";
    return { check, state: "warning", finding, advice };
  }
  if (/^(docker|br-|veth|virbr|cni|flannel)/.test(found.name)) {
    const advice = "This is a host-only network. Set brokerIP1 to an address that clients can reach.";
    return { check, state: "warning", finding, advice };
  }
  return { check, state: "ok", finding };
}

/** Checks that a time daemon is running, not that the clock is actually synchronized. */
function clockCheck(): Check {
  const check = "clock";
  const finding = `${new Date().toISOString()}, zone ${Intl.DateTimeFormat().resolvedOptions().timeZone}`;
  try {
    const daemons = /^(chronyd|ntpd|systemd-timesyn|openntpd|ptp4l)$/;
    const isKept = existsSync("/run/systemd/timesync/synchronized") ||
      runningNames().some((name) => daemons.test(name));
    if (isKept) return { check, state: "ok", finding };
  } catch (error) {
    return { check, state: "ok", finding: `${finding} (${describeError(error)})` };
  }
  const advice =
    "No time daemon found (chronyd, ntpd, systemd-timesyncd). Delays and expiry need an accurate clock.";
  return { check, state: "warning", finding, advice };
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

/** The result of one check. Scripts read `check` and `state` in the JSON output. */
export interface Check {
  readonly check: string;
  readonly state: "ok" | "warning" | "problem";
  readonly finding: string;
  /** What to do about it. */
  readonly advice?: string;
}
