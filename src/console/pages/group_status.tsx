// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
/** What a group has left to do, and what holds it up. */
import type { Cluster } from "../../admin/cluster.ts";
import { holdupOf, isHarmless, isSkippable } from "../../admin/groups/group_holdup.ts";
import { type GroupStatus, sortedMembers, statusesOn } from "../../admin/groups/group_status.ts";
import type { MemberStatus } from "../../protocol/bodies/group_status.ts";
import { visible } from "../text/body.ts";
import { count, plural, UNKNOWN } from "../text/numbers.ts";
import { Notice, Section } from "../ui/elements.tsx";
import { type Column, PAGE_ROWS, Table } from "../ui/table.tsx";
import type { View } from "../view.ts";
import { href } from "../web/href.ts";

/** Leaves out the brokers that don't respond, because the page would wait for them. Never rejects. */
export async function askStatus(
  { observer }: View,
  cluster: Cluster,
  group: string,
): Promise<GroupStatus | undefined> {
  try {
    const readers = (await cluster.readers()).filter(({ address }) => {
      return !observer.failures.some((failure) => failure.address === address);
    });
    return (await statusesOn(cluster, readers, group))[0];
  } catch {
    // The page says which brokers or name servers have failed.
    return undefined;
  }
}

export function statusFigures({ t, w, duration }: View, status: GroupStatus) {
  const { group, ready, unacknowledged, retrying, dead, oldestUnacknowledgedMs: oldestMs } = status;
  const figures = [
    [t("Ready", "待投递"), count(ready)],
    [t("Unacknowledged", "未确认"), count(unacknowledged)],
    [
      t("Oldest unacknowledged", "最早未确认"),
      oldestMs === undefined ? UNKNOWN : duration(Date.now() - oldestMs),
    ],
    [t("Retrying", "等待重试"), count(retrying)],
    [w.deadLetters, dead > 0 ? <a href={href("dead-letters", group)}>{count(dead)}</a> : count(dead)],
  ] as const;
  return (
    <dl class="counts">
      {figures.map(([name, value]) => (
        <div>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

/** The progress of each member of a broadcasting group, whose figures are those of the slowest. */
export function broadcastMembers({ t, w, duration }: View, status: GroupStatus) {
  const members = sortedMembers(status);
  const stateOf = ({ keptUntilMs }: MemberStatus) => {
    if (keptUntilMs === undefined) return t("present", "在线");
    const time = duration(Math.max(0, keptUntilMs - Date.now()));
    return t(`left, kept for ${time}`, `已离开，保留 ${time}`);
  };
  const columns: Column<MemberStatus>[] = [
    [w.client, ({ clientId }) => visible(clientId), "wrap"],
    [t("State", "状态"), stateOf, "spare dim"],
    [t("Ready", "待投递"), ({ ready }) => count(ready), "n"],
    [t("Unacknowledged", "未确认"), ({ unacknowledged }) => count(unacknowledged), "n"],
    [t("Retrying", "等待重试"), ({ retrying }) => count(retrying), "n"],
  ];
  return members.length > 0 && (
    <Section title={t(`Progress of ${plural(members.length, "member")}`, `${members.length} 个成员的进度`)}>
      <Table
        columns={columns}
        rows={members.slice(0, PAGE_ROWS)}
        keyOf={({ clientId }) =>
          clientId}
      />
    </Section>
  );
}

export function holdupNotice({ t, mayChange }: View, status: GroupStatus, { isExcused = false } = {}) {
  const { code, sentence, message } = holdupOf(status);
  const text = visible(t(...sentence));
  // A notice that names a message has the links to open and skip it.
  if (isHarmless(code) || (isExcused && message === undefined)) return <p class="dim">{text}</p>;
  const place = message && [message.topic, message.broker, message.queueId, message.offset];
  return (
    <Notice level={isExcused || code === "retrying" || code === "paused" ? "warn" : "bad"}>
      {text}
      {place && (
        <small class="links">
          <a href={href("messages", ...place)}>{t("Open the message", "打开消息")}</a>
          {mayChange && isSkippable(status) && (
            <a href={href("groups", status.group, "skip", ...place)}>
              {status.mode === "mqtt" ? t("Skip it", "跳过") : t("Skip or dead-letter it", "跳过或转为死信")}
            </a>
          )}
        </small>
      )}
    </Notice>
  );
}
