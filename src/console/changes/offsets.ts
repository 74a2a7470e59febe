// SPDX-License-Identifier: Apache-2.0
import { requireMasters } from "../../admin/cluster.ts";
import {
  applyOffsetClone,
  applyOffsetReset,
  previewOffsetClone,
  previewOffsetReset,
  type Target,
} from "../../admin/groups/offset_changes.ts";
import { groupNameProblem } from "../../protocol/topic_name.ts";
import type { Text } from "../text/locale.ts";
import { count, plural } from "../text/numbers.ts";
import { Refusal, type View } from "../view.ts";
import { answersOf, type Change, type Changes, choiceFields, type Input, namesOf } from "./change.ts";
import { topicField } from "./groups.ts";

export const OFFSET_CHANGES: Changes = { "/groups/:group/move": move, "/groups/:group/clone": clone };

function targetOf({ dateTime, zone }: View, input: Input): [Target, Text] {
  const to = input.required("to");
  if (to === "earliest") return [to, ["the start", "最早位点"]];
  if (to === "latest") return [to, ["the end", "最新位点"]];
  input.required("at");
  if (to === "offset") {
    const offset = input.number("at", 0, Number.MAX_SAFE_INTEGER)!;
    return [{ offset }, [`offset ${offset}`, `位点 ${offset}`]];
  }
  const timeMs = input.moment("at")!;
  const time = `${dateTime(timeMs)} (${zone})`;
  return [{ timeMs }, [time, ` ${time}`]];
}

function move(view: View): Change {
  const { t, w, params: { group } } = view;
  const targets = [
    ["time", t("a time", "指定时间")],
    ["earliest", t("the start: consume everything again", "最早：全部重新消费")],
    ["latest", t("the end: skip the lag", "最新：跳过堆积")],
    ["offset", t("an offset", "指定位点")],
  ] as const;
  return {
    title: t(`Reset the offsets of ${group}`, `重置 ${group} 的位点`),
    fields: [
      topicField(view),
      { name: "to", label: t("Reset to", "重置到"), choices: targets },
      { name: "at", label: t("Time or offset", "时间或位点"), hint: w.timeHint },
      { name: "queue", label: t("Only this queue id", "仅此队列 ID"), kind: "number", isRare: true },
      ...choiceFields(view),
      {
        name: "isRewindOnly",
        label: t("Never skip a message", "不跳过任何消息"),
        kind: "flag",
        isRare: true,
      },
    ],
    async plan(input, cluster) {
      const topic = input.required("topic");
      const [target, [english, chinese]] = targetOf(view, input);
      const request = {
        group,
        topic,
        target,
        queueId: input.number("queue"),
        isRewindOnly: input.flag("isRewindOnly") ?? false,
      };
      const reset = await previewOffsetReset(cluster, request, input.choice);
      const { moves, replayed, skipped } = reset;
      if (moves.length === 0) throw new Refusal("No offset can be reset to there.", "没有可重置的队列。");
      requireMasters(moves.map(({ broker }) => broker));
      const differences = moves.map(({ broker, queueId, from, to }) =>
        [`${broker.name}/${queueId}`, from, to] as const
      );
      return {
        effect: [
          `Reset the offsets of ${group} to ${english} in ${topic}: ${count(replayed)} consumed again, ${
            count(skipped)
          } skipped`,
          `将 ${group} 在 ${topic} 上重置到${chinese}：重新消费 ${count(replayed)} 条，跳过 ${
            count(skipped)
          } 条`,
        ],
        warnings: [
          skipped > 0 &&
          t(
            `${group} will not consume ${plural(skipped, "message")}.`,
            `${group} 将不会消费这 ${count(skipped)} 条消息。`,
          ),
        ],
        differences,
        // The offsets of a busy topic never hold still. Moving to those that were shown skips nothing newer.
        basis: differences.map(([queue]) => queue),
        isPinned: true,
        apply: (cluster) => answersOf(applyOffsetReset(cluster, reset)),
      };
    },
  };
}

function clone(view: View): Change {
  const { t, w, params: { group: from } } = view;
  return {
    title: t(`Copy the offsets of ${from}`, `复制 ${from} 的位点`),
    fields: [
      { name: "to", label: t("To the group", "目标消费组"), isRequired: true },
      { name: "topic", label: w.topic, hint: t("Empty: all topics", "留空表示全部主题") },
      ...choiceFields(view),
    ],
    async plan(input, cluster) {
      const [to, topic] = [input.required("to"), input.text("topic")];
      const problem = groupNameProblem(to);
      if (problem) throw input.invalid("to", problem, `名称无效（${problem}）`);
      const clone = await previewOffsetClone(cluster, { from, to, topic }, input.choice);
      const where = namesOf(clone.brokers);
      return {
        effect: [
          `Overwrite the offsets of ${to} with those of ${from} in ${topic ?? "all topics"} on ${where}`,
          `在 ${where} 上用 ${from} 的位点覆盖 ${to}（${topic ?? "全部主题"}）`,
        ],
        nameToType: to,
        apply: (cluster) => answersOf(applyOffsetClone(cluster, clone)),
      };
    },
  };
}
