// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
/** The scheduled, undecided and abandoned messages of a topic. */
import type { Cluster } from "../../admin/cluster.ts";
import { waitingMessages } from "../../admin/messages/message_locating.ts";
import { rmqCommand } from "../../base/text/command_line.ts";
import type { WaitingState } from "../../protocol/bodies/whereabouts.ts";
import { MessageHeads } from "../messages/row.tsx";
import { locatedRow } from "../messages/whereabouts.tsx";
import { count } from "../text/numbers.ts";
import { Empty, Link, Title } from "../ui/elements.tsx";
import { once, type Screen } from "../ui/screen.tsx";
import { PAGE_ROWS } from "../ui/table.tsx";
import type { View } from "../view.ts";
import { observed, topicOf } from "./subjects.ts";

export const scheduledScreen = (view: View) => waitingScreen(view, "scheduled");
export const undecidedScreen = (view: View) => waitingScreen(view, "undecided");
export const abandonedScreen = (view: View) => waitingScreen(view, "abandoned");

async function waitingScreen(view: View, state: WaitingState): Promise<Screen> {
  const { t, w } = view;
  const { name: topic, extras } = await observed(view, topicOf);
  const [title, about] = {
    scheduled: [t("Scheduled messages", "定时消息"), t("The soonest come first.", "最早到期的在前。")],
    undecided: [
      t("Undecided transactions", "未决事务"),
      t("They wait for their producers.", "等待生产者提交或回滚。"),
    ],
    abandoned: [
      t("Abandoned transactions", "已放弃的事务"),
      t("To ask their producers again, run ", "如需重新回查生产者，请运行 "),
    ],
  }[state];
  const list = async (cluster: Cluster) => {
    const { messages, isCut } = await waitingMessages(cluster, { topic, state, maxCount: PAGE_ROWS }, {});
    const [shown, all] = [count(messages.length), count(extras[state])];
    return (
      <div>
        {messages.length > 0 && <MessageHeads view={view} second={w.topic} />}
        {messages.map((located) => locatedRow(view, located))}
        {isCut && (
          <Empty>
            {t(
              `${shown} of ${all} are shown. Search for others by key or id.`,
              `显示 ${all} 条中的 ${shown} 条，其余请按 Key 或 ID 搜索。`,
            )}
          </Empty>
        )}
        {messages.length === 0 && !isCut && <Empty>{t("There are none.", "暂无。")}</Empty>}
      </div>
    );
  };
  return {
    title,
    blocks: [
      once(() => (
        <Title text={title}>
          <Link to="topics" name={topic} /> · {about}
          {state === "abandoned" && <code>{rmqCommand`message decide ${topic} --all --check`}</code>}
        </Title>
      )),
      once(list),
    ],
  };
}
