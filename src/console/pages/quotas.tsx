// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
import type { Cluster } from "../../admin/cluster.ts";
import { type ClusterQuota, mergeQuotaUses, quotaUses } from "../../admin/quotas.ts";
import { countsBytes, DEFAULT_NAME, isRate } from "../../protocol/bodies/quotas.ts";
import { visible } from "../text/body.ts";
import { count, size, UNKNOWN } from "../text/numbers.ts";
import { LIMIT_NAMES } from "../text/quotas.ts";
import { Actions, Title } from "../ui/elements.tsx";
import { once, type Screen } from "../ui/screen.tsx";
import { type Column, Filter, nameFilter, PagedTable } from "../ui/table.tsx";
import type { View } from "../view.ts";
import { withQuery } from "../web/href.ts";

export function quotasScreen(view: View): Screen {
  const { t, w, query } = view;
  const table = async (cluster: Cluster) => {
    const answers = await cluster.each(await cluster.brokers({}), quotaUses);
    const matches = nameFilter(query.name);
    return (
      <PagedTable
        view={view}
        rows={mergeQuotaUses(answers).filter(({ name }) => matches(name))}
        empty={t("No quotas yet.", "还没有配额。")}
        columns={quotaColumns(view, answers.length)}
      />
    );
  };
  const links = [
    [t("Limit a user", "限制用户"), "/quotas/user"],
    [t("Limit a topic", "限制主题"), "/quotas/topic"],
  ] as const;
  const head = (
    <>
      <Title text={w.quotas} actions={view.mayAdminister && <Actions view={view} links={links} />}>
        {t("Each broker applies them to its own traffic.", "每个 Broker 单独计算各自的流量。")}
      </Title>
      <Filter view={view} />
    </>
  );
  return { title: w.quotas, blocks: [once(() => head), once(table)] };
}

function quotaColumns({ t, w, mayAdminister }: View, brokerCount: number): Column<ClusterQuota>[] {
  const amount = ({ quota }: ClusterQuota, value: number | undefined) =>
    value === undefined ? UNKNOWN : countsBytes(quota) ? size(value) : count(value);
  const change: Column<ClusterQuota> = [
    w.settings,
    ({ type, name, quota, limit }) => (
      <a href={withQuery(`/quotas/${type.toLowerCase()}`, { name, [quota]: limit })}>{t("Change", "修改")}</a>
    ),
    "n",
  ];
  return [
    [w.name, ({ name }) => name === DEFAULT_NAME ? t("* (default)", "*（默认）") : visible(name)],
    [w.type, ({ type }) => type === "User" ? w.user : w.topic],
    [t("Quota", "配额"), ({ quota }) => t(...LIMIT_NAMES[quota]), "wrap"],
    [t("Limit", "上限"), (row) => amount(row, row.limit), "n"],
    [t("In use", "当前用量"), (row) => amount(row, isRate(row.quota) ? undefined : row.used), "n spare"],
    [t("Delayed", "延迟次数"), ({ quota, delayed }) => isRate(quota) ? count(delayed) : UNKNOWN, "n spare"],
    [t("Rejected", "拒绝次数"), ({ rejected }) => count(rejected), "n spare"],
    [
      w.brokers,
      ({ brokers }) => brokers.length === brokerCount ? w.all : brokers.join(", "),
      "spare wrap dim",
    ],
    ...mayAdminister ? [change] : [],
  ];
}
