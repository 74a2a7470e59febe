// SPDX-License-Identifier: Apache-2.0
import type { Broker } from "../../admin/cluster.ts";
import { changeQuota, quotaUses } from "../../admin/quotas.ts";
import {
  countsBytes,
  describeQuota,
  isRate,
  type Limit,
  limitsOf,
  minimumOf,
  parseLimit,
  quotaChangeFromJson,
  type QuotaKey,
  type QuotaType,
} from "../../protocol/bodies/quotas.ts";
import { LIMIT_NAMES } from "../text/quotas.ts";
import type { View } from "../view.ts";
import { type Change, type Changes, clusterField, type Field, type Input } from "./change.ts";
import { planOf } from "./users.ts";

export const QUOTA_CHANGES: Changes = {
  "/quotas/user": (view) => setQuota(view, "User"),
  "/quotas/topic": (view) => setQuota(view, "Topic"),
};

function setQuota(view: View, type: QuotaType): Change {
  const { t, w } = view;
  const limitField = (limit: Limit, index: number): Field => ({
    name: limit,
    label: t(...LIMIT_NAMES[limit]),
    ...index === 0 &&
      { hint: t("An empty field changes nothing; none removes a limit", "留空表示不变，none 表示取消限制") },
    ...countsBytes(limit) && { hint: t("Such as 65536, 64K or 10M", "例如 65536、64K 或 10M") },
    isRare: !isRate(limit) && limit !== "connections" && view.query[limit] === undefined,
  });
  return {
    title: type === "User" ? t("Limit a user", "限制用户") : t("Limit a topic", "限制主题"),
    fields: [
      {
        name: "name",
        label: type === "User" ? w.user : w.topic,
        hint: t("* sets the default", "* 表示默认配额"),
        isRequired: true,
      },
      ...limitsOf(type).map(limitField),
      ...clusterField(view),
    ],
    async plan(input, cluster) {
      const limits = Object.fromEntries(
        limitsOf(type).filter((limit) => input.text(limit) !== undefined).map((
          limit,
        ) => [limit, valueOf(input, limit)]),
      );
      const change = quotaChangeFromJson({ type, name: input.required("name"), limits });
      const texts = Object.fromEntries(
        Object.entries(limits).map(([limit, value]) => [limit, value?.toString()]),
      );
      const plan = await planOf(input, cluster, {
        effect: [
          `Change ${describeQuota(change)}`,
          `修改${type === "User" ? "用户" : "主题"} ${change.name} 的配额`,
        ],
        read: (broker) => limitsAt(broker, change),
        after: (before) => ({ ...before, ...texts }),
        write: (broker) => changeQuota(broker, change),
      }, (cluster, choice) => cluster.brokers(choice));
      return { ...plan, next: "/quotas" };
    },
  };
}

function valueOf(input: Input, limit: Limit): number | null {
  const text = input.required(limit);
  const value = text === "none" ? null : parseLimit(limit, text);
  if (value !== undefined) return value;
  const min = minimumOf(limit);
  throw input.invalid(
    limit,
    `expected a whole number of at least ${min}, or none.`,
    `应为不小于 ${min} 的整数或 none。`,
  );
}

async function limitsAt(broker: Broker, { type, name }: QuotaKey): Promise<Record<string, string>> {
  const uses = (await quotaUses(broker)).filter((use) => use.type === type && use.name === name);
  return Object.fromEntries(uses.map(({ quota, limit }) => [quota, String(limit)]));
}
