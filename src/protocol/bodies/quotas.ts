// SPDX-License-Identifier: Apache-2.0
/** Quotas in GET_QUOTAS and UPDATE_QUOTA, which only `rmq` has, and in `config/quotas.json`. */
import type { Fields } from "../header.ts";
import type { Json } from "../java_json.ts";
import { ResponseCode } from "../response_code.ts";
import { ResponseError } from "../response_error.ts";
import { asArray, asInteger, asObject, asText } from "./json_fields.ts";

export const QUOTA_TYPES = ["User", "Topic"] as const;
/** The limits that count per second. */
export const RATES = ["sendMessages", "sendBytes", "consumeMessages", "consumeBytes"] as const;
/** What a user holds at one time. */
export const HOLDINGS = [
  "connections",
  "sessions",
  "subscriptions",
  "retainedMessages",
  "retainedBytes",
  "liteTopics",
  "selectorCharacters",
  "openTransactions",
] as const;
export const LIMITS = [...RATES, ...HOLDINGS] as const;

export type QuotaType = typeof QUOTA_TYPES[number];
export type Rate = typeof RATES[number];
export type Holding = typeof HOLDINGS[number];
export type Limit = Rate | Holding;

/** The name of the quota that each user or topic has by default. */
export const DEFAULT_NAME = "*";
const MAX_NAME_LENGTH = 256;

/**
 * In a request that a server passes on: the user whose quotas it counts against. `COUNTED_ELSEWHERE` exempts it.
 * Under access control only a super user is believed.
 */
export const QUOTA_USER_FIELD = "quotaUser";
export const COUNTED_ELSEWHERE = "";
/** In a response: the limit that rejected the request. */
export const EXCEEDED_FIELD = "exceededQuota";

export function onBehalfOf(user: string | undefined, fields: Fields): Fields {
  return user === undefined ? fields : { ...fields, [QUOTA_USER_FIELD]: user };
}

export interface QuotaKey {
  readonly type: QuotaType;
  readonly name: string;
}

export interface Quota extends QuotaKey {
  readonly limits: Readonly<Partial<Record<Limit, number>>>;
}

/** Null removes a limit. Limits that are absent stay as they are. */
export interface QuotaChange extends QuotaKey {
  readonly limits: Readonly<Partial<Record<Limit, number | null>>>;
}

export interface QuotaTable {
  readonly quotas: readonly Quota[];
  /** False until the first change, as after the loss of a disk. */
  readonly isEdited: boolean;
}

/** What one broker has counted against one limit since it started or changed its role. */
export interface QuotaUse extends QuotaKey {
  readonly quota: Limit;
  readonly limit: number;
  /** For a rate, the total so far. Otherwise what the user holds now, which is undefined for a default. */
  readonly used: number | undefined;
  readonly delayed: number;
  readonly rejected: number;
}

export function isRate(limit: Limit): limit is Rate {
  return (RATES as readonly Limit[]).includes(limit);
}

export function limitsOf(type: QuotaType): readonly Limit[] {
  return type === "User" ? LIMITS : RATES;
}

/** A rate of 0 would be a right, which rules take away. */
export function minimumOf(limit: Limit): number {
  return isRate(limit) ? 1 : 0;
}

export function countsBytes(limit: Limit): boolean {
  return limit.endsWith("Bytes");
}

/** Reads `250`, or for bytes also `64K`, `10MiB` or `1G`, in powers of 1024. Undefined if it is invalid. */
export function parseLimit(limit: Limit, text: string): number | undefined {
  const [, digits, unit] = /^(\d+) ?(?:([KMG])(?:iB)?)?$/i.exec(text.trim()) ?? [];
  if (unit !== undefined && !countsBytes(limit)) return undefined;
  const value = Number(digits) * 1024 ** (unit === undefined ? 0 : 1 + "KMG".indexOf(unit.toUpperCase()));
  return Number.isSafeInteger(value) && value >= minimumOf(limit) ? value : undefined;
}

export function describeQuota({ type, name }: QuotaKey): string {
  const word = type.toLowerCase();
  return name === DEFAULT_NAME ? `the default ${word} quota` : `the quota of the ${word} ${name}`;
}

/** The result has the order of `LIMITS`. */
export function changedLimits(limits: Quota["limits"], change: QuotaChange["limits"]): Quota["limits"] {
  const merged = { ...limits, ...change };
  return Object.fromEntries(
    LIMITS.filter((limit) => typeof merged[limit] === "number").map((limit) => [limit, merged[limit]]),
  );
}

/** @throws ResponseError INVALID_PARAMETER */
export function quotaChangeFromJson(json: Json | undefined): QuotaChange {
  const given = asObject(json);
  const type = QUOTA_TYPES.find((one) => one === given.type);
  if (type === undefined) throw invalid(`the type of a quota must be ${QUOTA_TYPES.join(" or ")}`);
  const name = asText(given.name, "");
  if (name.trim() === "" || name.length > MAX_NAME_LENGTH) {
    throw invalid(`the name of a quota must have 1 to ${MAX_NAME_LENGTH} characters`);
  }
  if (name !== DEFAULT_NAME && name.endsWith("*")) {
    throw invalid(`quotas have no prefixes: name one ${type.toLowerCase()}, or * for the default`);
  }
  const limits = Object.entries(asObject(given.limits)).map(([text, value]) => {
    const limit = limitsOf(type).find((one) => one === text);
    if (limit === undefined) {
      throw invalid(
        `a ${type.toLowerCase()} has no limit "${text.slice(0, 64)}"; it has ${limitsOf(type).join(", ")}`,
      );
    }
    if (value === null || (Number.isSafeInteger(value) && Number(value) >= minimumOf(limit))) {
      return [limit, value];
    }
    throw invalid(`${limit} must be a whole number of at least ${minimumOf(limit)}`);
  });
  return { type, name, limits: Object.fromEntries(limits) };
}

/** @throws ResponseError INVALID_PARAMETER */
export function quotaTableFromJson(json: Json | undefined): QuotaTable {
  const { quotas, isEdited } = asObject(json);
  if (!Array.isArray(quotas)) throw invalid("the list of quotas is missing");
  return {
    quotas: quotas.map(quotaChangeFromJson).map((one) => ({ ...one, limits: changedLimits({}, one.limits) })),
    isEdited: isEdited === true,
  };
}

/** Leaves out limits that this version does not know. */
export function quotaUsesFromJson(json: Json | undefined): QuotaUse[] {
  return asArray(asObject(json).uses).map(asObject).flatMap((use) => {
    const type = QUOTA_TYPES.find((one) => one === use.type);
    const quota = LIMITS.find((one) => one === use.quota);
    if (type === undefined || quota === undefined) return [];
    const [limit, delayed, rejected] = [use.limit, use.delayed, use.rejected].map((one) => asInteger(one, 0));
    const used = typeof use.used === "number" ? use.used : undefined;
    return [{ type, name: asText(use.name, ""), quota, limit, used, delayed, rejected }];
  });
}

function invalid(remark: string): ResponseError {
  return new ResponseError(ResponseCode.INVALID_PARAMETER, remark);
}
