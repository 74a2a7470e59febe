// SPDX-License-Identifier: Apache-2.0
/** Requests for quotas. */
import { Buffer } from "node:buffer";
import {
  isRate,
  LIMITS,
  QUOTA_TYPES,
  type QuotaChange,
  type QuotaUse,
  quotaUsesFromJson,
} from "../protocol/bodies/quotas.ts";
import { parseJsonObject } from "../protocol/java_json.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { ACCEPTS_PARTIAL } from "../protocol/visibility.ts";
import { successful } from "../requests/answer.ts";
import { type AdminPeer, answerTo } from "../requests/ask.ts";
import { type Answers, type Broker, memberName } from "./cluster.ts";
import { byName } from "./names.ts";

export async function changeQuota(broker: AdminPeer, change: QuotaChange): Promise<void> {
  // Unlike `encodeJson`, this keeps nulls.
  await askQuotas(broker, RequestCode.UPDATE_QUOTA, Buffer.from(JSON.stringify(change)));
}

/** One item for each limit that is set. */
export async function quotaUses(broker: AdminPeer): Promise<QuotaUse[]> {
  return quotaUsesFromJson(parseJsonObject(await askQuotas(broker, RequestCode.GET_QUOTAS)));
}

async function askQuotas(broker: AdminPeer, code: number, body?: Uint8Array): Promise<Uint8Array | null> {
  const response = await answerTo(broker, code, ACCEPTS_PARTIAL, body);
  if (response.code !== ResponseCode.REQUEST_CODE_NOT_SUPPORTED) return successful(response).body;
  throw new Error("this broker does not support quotas, which require rmq 0.2.0 or later");
}

/** One limit, as the brokers that have the same value for it count together. */
export interface ClusterQuota extends QuotaUse {
  readonly brokers: readonly string[];
}

/** Users before topics, by name. Brokers whose values differ get rows of their own. */
export function mergeQuotaUses(answers: Answers<Broker, readonly QuotaUse[]>): ClusterQuota[] {
  const all = answers.flatMap(([broker, uses]) =>
    uses.map((use) => ({ ...use, broker: memberName(broker) }))
  );
  const same = Map.groupBy(all, ({ type, name, quota, limit }) => JSON.stringify([type, name, quota, limit]));
  return Array.from(same.values(), (uses) => {
    const [{ type, name, quota, limit, used }] = uses;
    const sum = (count: "used" | "delayed" | "rejected") =>
      uses.reduce((total, use) => total + (use[count] ?? 0), 0);
    // A limit applies per broker, so the fullest one is of interest.
    const mostHeld = used === undefined ? undefined : Math.max(...uses.map((use) => use.used ?? 0));
    const counts = {
      used: isRate(quota) ? sum("used") : mostHeld,
      delayed: sum("delayed"),
      rejected: sum("rejected"),
    };
    return { type, name, quota, limit, ...counts, brokers: uses.map(({ broker }) => broker) };
  }).sort((a, b) =>
    QUOTA_TYPES.indexOf(a.type) - QUOTA_TYPES.indexOf(b.type) || byName(a.name, b.name) ||
    LIMITS.indexOf(a.quota) - LIMITS.indexOf(b.quota)
  );
}
