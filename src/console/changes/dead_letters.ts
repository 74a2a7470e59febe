// SPDX-License-Identifier: Apache-2.0
/** Makes, resends and drops dead letters. */
import { applyResend, previewResend } from "../../admin/messages/dead_letter_resend.ts";
import { applyDrop, previewDrop } from "../../admin/messages/dead_letters.ts";
import type { Letter, LetterChoice } from "../../admin/messages/letter_selection.ts";
import { applySkip, previewSkip, skipRemark } from "../../admin/groups/group_skip.ts";
import { mqttNameOf } from "../../protocol/mqtt_groups.ts";
import { bodyPreview } from "../messages/row.tsx";
import { brokerName, wantedMessage } from "../messages/wanted.ts";
import type { Answer } from "../observe/journal.ts";
import { shortened } from "../text/body.ts";
import { count, plural } from "../text/numbers.ts";
import { type View, wholeNumber } from "../view.ts";
import { href } from "../web/href.ts";
import type { Change, Changes, Field, Input, Plan } from "./change.ts";

const SAMPLE_CHARS = 2000;
const SAMPLE_LETTERS = 10;
const MAX_SELECTED_BYTES = 64 << 20;

export const DEAD_LETTER_CHANGES: Changes = {
  "/groups/:group/skip/:topic/:broker/:queue/:offset": skip,
  "/dead-letters/:group/resend": resend,
  "/dead-letters/:group/drop": drop,
};

function skip(view: View): Change {
  const { t, w, params: { group, topic, broker, queue, offset } } = view;
  const choices = [
    ["", t("keep it as a dead letter", "转为死信，之后可重发")],
    ["true", t("discard it for this group", "对该消费组直接丢弃")],
  ] as const;
  const hasLetters = mqttNameOf(group) === undefined;
  return {
    title: t(`Skip a message for ${group}`, `为 ${group} 跳过一条消息`),
    back: href("groups", group),
    fields: hasLetters ? [{ name: "isDiscarded", label: t("What becomes of it", "处理方式"), choices }] : [],
    async plan(input, cluster) {
      const place = { topic, queueId: wholeNumber(w.queue, queue)!, offset: wholeNumber(w.offset, offset)! };
      const isDeadLetter = hasLetters && !input.flag("isDiscarded");
      const skip = await previewSkip(cluster, group, place, { broker: brokerName(broker), isDeadLetter });
      const { repeatedCount } = skip;
      const remark = skipRemark(skip);
      // The reader may have no right to read it, and it may be unreadable.
      const found = await wantedMessage(view, cluster).catch(() => undefined);
      const where = `${topic} ${broker}/${queue}`;
      return {
        effect: isDeadLetter
          ? [
            `Make message ${offset} of ${where} a dead letter of ${group}`,
            `将 ${where} 的消息 ${offset} 转为 ${group} 的死信`,
          ]
          : [`Skip message ${offset} of ${where} for ${group}`, `为 ${group} 跳过 ${where} 的消息 ${offset}`],
        warnings: [
          repeatedCount > 0 && t(
            `The group pulls, and gets ${plural(repeatedCount, "later message")} of this queue again.`,
            `该消费组为拉模式，会再次收到该队列其后的 ${count(repeatedCount)} 条消息。`,
          ),
          remark !== undefined && t(...remark),
        ],
        ...found && { sample: bodyPreview(found[1]) },
        apply: () => applySkip(skip).then(() => [{ peer: broker }]),
      };
    },
  };
}

function choiceFields({ t, w }: View, ...more: Field[]): Field[] {
  const choices = [
    ["", t("those with the ids below", "下列 ID")],
    ["all", t("all, or all in the time below", "全部，或下列时间内的全部")],
  ] as const;
  return [
    { name: "which", label: t("Which", "范围"), choices },
    ...more,
    { name: "ids", label: w.messageId, kind: "lines" },
    { name: "since", label: t("Since", "起始"), hint: w.timeHint },
    { name: "until", label: t("Until", "截止") },
  ];
}

/** @throws Refusal */
function choiceOf(group: string, input: Input): LetterChoice {
  const isAll = input.text("which") === "all";
  const ids = isAll ? [] : input.words("ids");
  if (!isAll && ids.length === 0) {
    throw input.invalid("ids", "select at least one letter.", "请至少选择一条死信。");
  }
  // Letters that die after the preview are left out.
  const toMs = input.moment("until") ?? (isAll ? input.nowMs : undefined);
  return { group, ids, fromMs: input.moment("since"), toMs, maxBytes: MAX_SELECTED_BYTES };
}

function sampleOf({ clock }: View, letters: readonly Letter[]): Pick<Plan, "sample" | "basis"> {
  const lines = letters.slice(0, SAMPLE_LETTERS).map(({ message }) => {
    return `${clock(message.storeTimestampMs)}  ${bodyPreview(message)}`;
  });
  return {
    sample: lines.join("\n"),
    basis: letters.map(({ message, settled }) => [message.physicalOffset, settled]),
  };
}

function resend(view: View): Change {
  const { t, params: { group } } = view;
  const choices = [
    ["", t("this group only", "仅此消费组")],
    ["true", t("the topic: all its groups", "原主题：所有消费组")],
  ] as const;
  return {
    title: t(`Resend dead letters of ${group}`, `重新发送 ${group} 的死信`),
    fields: choiceFields(view, { name: "isToTopic", label: t("Send to", "发送给"), choices }),
    async plan(input, cluster) {
      const isToTopic = input.flag("isToTopic") ?? false;
      const resend = await previewResend(cluster, { ...choiceOf(group, input), isToTopic });
      const { letters } = resend;
      const [receivers, receiversZh] = isToTopic
        ? ["all groups of the original topic", "原主题的所有消费组都会收到"]
        : ["this group only", "仅此消费组会收到"];
      const repeated = count(letters.filter(({ settled }) => settled !== undefined).length);
      return {
        effect: [
          `Resend ${plural(letters.length, "dead letter")} of ${group} to ${receivers}`,
          `重新发送 ${group} 的 ${count(letters.length)} 条死信，${receiversZh}`,
        ],
        warnings: [
          repeated !== "0" &&
          t(`Already resent or dropped: ${repeated} of them.`, `其中 ${repeated} 条已经重发或丢弃过。`),
          letters.some(({ isTracked }) => !isTracked) &&
          t(
            "Apache brokers don't record which letters were resent before.",
            "Apache Broker 不记录哪些死信已经重发过。",
          ),
        ],
        ...sampleOf(view, letters),
        async apply(cluster) {
          const { resent, failed } = await applyResend(cluster, resend);
          const sent = [...Map.groupBy(resent, ({ topic }) => topic)].map(([topic, some]) => {
            return { peer: topic, remark: idsOf(some.map(({ messageId }) => messageId), letters) };
          });
          return [...failureAnswers(group, failed, letters), ...sent];
        },
      };
    },
  };
}

function drop(view: View): Change {
  const { t, params: { group } } = view;
  return {
    title: t(`Drop dead letters of ${group}`, `丢弃 ${group} 的死信`),
    fields: choiceFields(view),
    async plan(input, cluster) {
      const { letters } = await previewDrop(cluster, choiceOf(group, input));
      return {
        effect: [
          `Drop ${plural(letters.length, "dead letter")} of ${group}`,
          `丢弃 ${group} 的 ${count(letters.length)} 条死信`,
        ],
        ...sampleOf(view, letters),
        async apply() {
          const { dropped, failed } = await applyDrop({ group, letters });
          const done = dropped.length === 0 ? [] : [{ peer: group, remark: idsOf(dropped, letters) }];
          return [...failureAnswers(group, failed, letters), ...done];
        },
      };
    },
  };
}

function failureAnswers(
  group: string,
  failed: readonly { messageId: string; error: string }[],
  letters: readonly Letter[],
): Answer[] {
  return [...Map.groupBy(failed, ({ error }) => error)].map(([error, some]) => {
    return { peer: group, error: `${error}; ${idsOf(some.map(({ messageId }) => messageId), letters)}` };
  });
}

function idsOf(ids: readonly string[], letters: readonly Letter[]): string {
  return `${ids.length}/${letters.length}: ${shortened(ids.join(" "), SAMPLE_CHARS)}`;
}
