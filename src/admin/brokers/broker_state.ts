// SPDX-License-Identifier: Apache-2.0
import { buildText } from "../../base/version.ts";
import { shortVersion } from "../../protocol/version.ts";
import { latestRate } from "../names.ts";

/** Disk usage that counts as a warning, and as a problem. [RMQ diskMaxUsedSpaceRatio] */
export const FULL_DISK = 0.75;
export const ALMOST_FULL_DISK = 0.85;

/** The key statistics of a running broker. */
export interface BrokerState {
  readonly version: string;
  /** Null for Apache brokers. */
  readonly rmqVersion: string | null;
  /** Null if the broker does not know the commit that it was built from. */
  readonly rmqCommit: string | null;
  readonly startedMs: number;
  /** Messages per second over the last ten seconds. */
  readonly inPerSecond: number;
  readonly outPerSecond: number;
  /** Messages since midnight. */
  readonly inToday: number;
  readonly outToday: number;
  readonly inYesterday: number;
  readonly outYesterday: number;
  /** Usage of the commit log's disk, 0 to 1; undefined if not reported. */
  readonly diskUse: number | undefined;
  readonly logMinOffset: number;
  readonly logMaxOffset: number;
  readonly earliestMessageMs: number;
  readonly dispatchBehindBytes: number;
}

/** Reads a GET_BROKER_RUNTIME_INFO table of 4.9 or 5.x. */
export function brokerState(info: ReadonlyMap<string, string>): BrokerState {
  const number = (key: string) => {
    const value = Number(info.get(key));
    return Number.isFinite(value) ? value : 0;
  };
  const diskUse = info.has("commitLogDiskRatio") ? number("commitLogDiskRatio") : -1;
  return {
    version: info.get("brokerVersionDesc") ?? "",
    rmqVersion: info.get("rmqVersion") ?? null,
    rmqCommit: info.get("rmqCommit") ?? null,
    startedMs: number("bootTimestamp"),
    inPerSecond: latestRate(info.get("putTps")),
    outPerSecond: latestRate(info.get("getTransferredTps") ?? info.get("getTransferedTps")),
    inToday: number("msgPutTotalTodayNow") - number("msgPutTotalTodayMorning"),
    outToday: number("msgGetTotalTodayNow") - number("msgGetTotalTodayMorning"),
    inYesterday: number("msgPutTotalTodayMorning") - number("msgPutTotalYesterdayMorning"),
    outYesterday: number("msgGetTotalTodayMorning") - number("msgGetTotalYesterdayMorning"),
    diskUse: diskUse >= 0 ? diskUse : undefined,
    logMinOffset: number("commitLogMinOffset"),
    logMaxOffset: number("commitLogMaxOffset"),
    earliestMessageMs: number("earliestMessageTimeStamp"),
    dispatchBehindBytes: number("dispatchBehindBytes"),
  };
}

/** `5.4.0` for an Apache broker; `rmq-0.3.0/5.4.0` for rmq. One word, so that `awk` can split tables. */
export function versionText(info: ReadonlyMap<string, string>): string {
  const protocol = shortVersion(info.get("brokerVersionDesc") ?? "");
  return info.has("rmqVersion") ? `rmq-${info.get("rmqVersion")}/${protocol}` : protocol;
}

/** `versionText`, followed by the commit if the broker reports its commit. */
export function versionWithCommit(info: ReadonlyMap<string, string>): string {
  return buildText({ version: versionText(info), commit: info.get("rmqCommit") });
}
