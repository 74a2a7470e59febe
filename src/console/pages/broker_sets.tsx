// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
import {
  absenceOf,
  ABSENCES,
  allSets,
  controllerApi,
  findControllers,
} from "../../admin/brokers/broker_sets.ts";
import type { Cluster } from "../../admin/cluster.ts";
import type { Replica } from "../../protocol/bodies/replicas_info.ts";
import { Section } from "../ui/elements.tsx";
import { type Column, Table } from "../ui/table.tsx";
import type { View } from "../view.ts";
import { href, withQuery } from "../web/href.ts";

/** The members of each set that controllers lead. If no controller answers, the page's findings say so. */
export async function brokerSets({ t, w, ago, mayAdminister }: View, cluster: Cluster) {
  const addresses = await findControllers(cluster);
  const sets = addresses.length === 0
    ? []
    : await allSets(cluster, controllerApi(cluster, addresses)).catch(() => []);
  return (
    <>
      {sets.map(([name, set]) => {
        const status = (member: Replica) => {
          const absence = absenceOf(set, member);
          return absence === undefined
            ? t("in sync", "已同步")
            : <b class="red">{t(...ABSENCES[absence])}</b>;
        };
        const elect = (member: Replica) =>
          member.brokerId !== set.masterBrokerId && absenceOf(set, member) === undefined && (
            <a href={withQuery(href("brokers", name, "elect"), { member: String(member.brokerId) })}>
              {t("Make master", "设为主节点")}
            </a>
          );
        const columns: Column<Replica>[] = [
          [t("Member", "成员"), ({ brokerId }) => (
            <>
              {brokerId}{" "}
              <small>{brokerId === set.masterBrokerId ? t("master", "主") : t("slave", "从")}</small>
            </>
          )],
          [w.status, status],
          [w.address, ({ brokerAddress }) => brokerAddress, "n dim spare"],
          ...mayAdminister ? [[t("Action", "操作"), elect, "n"] satisfies Column<Replica>] : [],
        ];
        return (
          <Section title={t(`Broker set ${name}`, `副本组 ${name}`)}>
            <p>
              {t(`Epoch ${set.masterEpoch}`, `任期 ${set.masterEpoch}`)}
              {set.election && ` · ${ago(set.election.timeMs)} · ${set.election.reason}`}
            </p>
            <Table columns={columns} rows={[...set.replicas]} />
          </Section>
        );
      })}
    </>
  );
}
