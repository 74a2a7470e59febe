// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
/** The users and rules of ACL 2.0. Brokers send passwords to super users; they never reach a page. */
import type { Cluster } from "../../admin/cluster.ts";
import { byName } from "../../admin/names.ts";
import { findUsers, getAcl, getUser } from "../../admin/users.ts";
import type { Rule } from "../../protocol/bodies/users.ts";
import { visible } from "../text/body.ts";
import { Actions, Notice, Section, Title } from "../ui/elements.tsx";
import { once, type Screen } from "../ui/screen.tsx";
import { type Column, Filter, nameFilter, PagedTable } from "../ui/table.tsx";
import { Refusal, type View } from "../view.ts";
import { href, withQuery } from "../web/href.ts";

/** After this many users, no further pages are read from a broker. */
const MAX_LISTED = 100_000;

export function usersScreen(view: View): Screen {
  const { t, w, query, user } = view;
  const table = async (cluster: Cluster) => {
    const matches = nameFilter(query.name);
    const answers = await cluster.each(
      await cluster.readers(),
      (broker) => findUsers(broker, matches, MAX_LISTED),
    );
    const isCut = answers.some(([, users]) => users.length >= MAX_LISTED);
    const all = answers.flatMap(([{ name }, users]) => users.map((one) => ({ ...one, broker: name })));
    const rows = [...Map.groupBy(all, ({ username }) => username)].sort((
      [a],
      [b],
    ) => byName(a, b));
    const distinct = (key: "userType" | "userStatus" | "broker") => ([, copies]: typeof rows[number]) =>
      [...new Set(copies.map((one) => one[key]))].join(", ");
    const list = (
      <PagedTable
        view={view}
        rows={rows}
        empty={t("No users yet.", "还没有用户。")}
        columns={[
          [w.user, ([name]) => <a href={href("users", name)}>{visible(name)}</a>],
          [w.type, distinct("userType")],
          [w.status, distinct("userStatus")],
          [w.brokers, distinct("broker"), "spare wrap dim"],
        ]}
      />
    );
    const cut = t(
      "There are too many users to list them all. Use the filter.",
      "用户过多，未全部列出，请使用筛选。",
    );
    return isCut
      ? (
        <>
          <Notice level="warn">{cut}</Notice>
          {list}
        </>
      )
      : list;
  };
  const head = (
    <>
      <Title
        text={w.users}
        actions={view.mayAdminister && (
          <Actions view={view} links={[[t("New user", "新建用户"), "/new/user"]]} />
        )}
      >
        {user !== undefined && <a href={href("users", user)}>{t("Your own rules", "我的权限")}</a>}
      </Title>
      <Filter view={view} />
    </>
  );
  return { title: w.users, blocks: [once(() => head), once(table)] };
}

export function userScreen(view: View): Screen {
  const { t, w, params: { user: name } } = view;
  const links = [[t("Add a rule", "添加规则"), "grant"], [w.settings, "settings"], [w.delete, "delete"]]
    .map(([label, action]) => [label, href("users", name, action)] as const);
  const content = async (cluster: Cluster) => {
    const answers = await cluster.each(await cluster.readers(), (broker) => getUser(broker, name));
    const [broker, user] = answers.find(([, user]) => user) ?? [];
    if (!broker || !user) throw new Refusal(`There is no user ${name}.`, `用户 ${name} 不存在。`);
    const empty = user.userType === "Super"
      ? t("A super user needs no rules.", "超级用户无需规则。")
      : t("No rules yet.", "还没有规则。");
    return (
      <Section
        title={t(`Rules on ${broker.name}`, `${broker.name} 上的规则`)}
        more={<span class="dim">{user.userType} · {user.userStatus}</span>}
      >
        <PagedTable
          view={view}
          rows={(await getAcl(broker, name)).rules}
          columns={ruleColumns(view)}
          empty={empty}
        />
      </Section>
    );
  };
  return {
    title: name,
    blocks: [
      once(() => <Title text={name} actions={view.mayAdminister && <Actions view={view} links={links} />} />),
      once(content),
    ],
  };
}

function ruleColumns({ t, w, path, mayAdminister }: View): Column<Rule>[] {
  const remove: Column<Rule> = [
    w.delete,
    ({ resource, policyType }) => (
      <a href={withQuery(`${path}/revoke`, { resource, policyType })}>{w.delete}</a>
    ),
    "n",
  ];
  return [
    [t("Resource", "资源"), ({ resource }) => resource],
    [t("Actions", "操作"), ({ decision, actions }) => `${decision} ${actions.join(", ")}`, "wrap"],
    [w.address, ({ sourceIps }) => sourceIps.join(", ") || w.all, "wrap"],
    [w.type, ({ policyType }) => policyType, "spare dim"],
    ...mayAdminister ? [remove] : [],
  ];
}
