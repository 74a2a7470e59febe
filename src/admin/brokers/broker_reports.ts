// SPDX-License-Identifier: Apache-2.0
/** Asks brokers for all that the health checks need from them. */
import { inParallel } from "../../base/loop/in_parallel.ts";
import { type BrokerHealth, decodeBrokerHealth } from "../../protocol/bodies/broker_health.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ACCEPTS_PARTIAL } from "../../protocol/visibility.ts";
import { successful } from "../../requests/answer.ts";
import { answerTo } from "../../requests/ask.ts";
import { shownRuntimeInfo } from "../../requests/brokers.ts";
import type { Broker } from "../cluster.ts";

export interface BrokerReport {
  readonly broker: Broker;
  readonly info: ReadonlyMap<string, string>;
  /** The user lacks `Get` on the cluster, so the report covers only its own topics and groups. */
  readonly isPartial?: boolean;
  /** When `info` arrived. */
  readonly askedMs: number;
  /** Undefined for Apache brokers and older versions of rmq. */
  readonly health: BrokerHealth | undefined;
}

export interface Reports {
  readonly answers: readonly BrokerReport[];
  readonly failures: readonly { readonly broker: Broker; readonly error: unknown }[];
}

export async function brokerReports(brokers: readonly Broker[]): Promise<Reports> {
  const outcomes = await inParallel(
    brokers,
    (broker) => reportOf(broker).catch((error) => ({ broker, error })),
  );
  return {
    answers: outcomes.filter((one) => "info" in one),
    failures: outcomes.filter((one) => "error" in one),
  };
}

async function reportOf(broker: Broker): Promise<BrokerReport> {
  const { info, isPartial } = await shownRuntimeInfo(broker);
  const askedMs = Date.now();
  return {
    broker,
    info,
    isPartial,
    askedMs,
    health: info.has("rmqVersion") ? await healthOf(broker) : undefined,
  };
}

/** With access control, older versions deny the request. It needs the same right as the runtime table. */
async function healthOf(broker: Broker): Promise<BrokerHealth | undefined> {
  const answer = await answerTo(broker, RequestCode.GET_BROKER_HEALTH, ACCEPTS_PARTIAL);
  const isOlder = answer.code === ResponseCode.REQUEST_CODE_NOT_SUPPORTED ||
    answer.code === ResponseCode.NO_PERMISSION;
  return isOlder ? undefined : decodeBrokerHealth(successful(answer).body);
}

export function uptimeMs({ info }: BrokerReport): number | undefined {
  const match = /([\d,.]+) days, (\d+) hours, (\d+) minutes, (\d+) seconds/.exec(info.get("runtime") ?? "");
  if (match === null) return undefined;
  const [days, hours, minutes, seconds] = match.slice(1).map((text) => Number(text.replace(/[,.]/g, "")));
  return (((days * 24 + hours) * 60 + minutes) * 60 + seconds) * 1000;
}
