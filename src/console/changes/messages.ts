// SPDX-License-Identifier: Apache-2.0
import { parseDuration } from "../../base/text/time_text.ts";
import type { Cluster } from "../../admin/cluster.ts";
import { propertiesOf } from "../../admin/messages/message_copy.ts";
import { plainBody } from "../../admin/messages/message_body.ts";
import {
  applyRecall,
  previewRecall,
  previewSend,
  withProducer,
} from "../../admin/messages/message_sending.ts";
import type { OutgoingMessage } from "../../client/outgoing_message.ts";
import { describeError } from "../../admin/checks/sentences.ts";
import { Property } from "../../protocol/message/properties.ts";
import { isRetryTopic } from "../../protocol/message/retry_topic.ts";
import { bodyPreview } from "../messages/row.tsx";
import { wantedMessage } from "../messages/wanted.ts";
import type { Answer } from "../observe/journal.ts";
import { shortened } from "../text/body.ts";
import { plural, UNKNOWN } from "../text/numbers.ts";
import { Refusal, type View } from "../view.ts";
import { href } from "../web/href.ts";
import type { Change, Changes, Input } from "./change.ts";

const MAX_SENDS = 100;
const SAMPLE_CHARS = 2000;

export const MESSAGE_CHANGES: Changes = {
  "/topics/:topic/send": send,
  "/topics/:topic/recall": recall,
  "/messages/:topic/:broker/:queue/:offset/resend": sendCopy,
};

/** Stops at the first error. */
function sendAll(cluster: Cluster, messages: readonly OutgoingMessage[]): Promise<Answer[]> {
  return withProducer(cluster, async (producer) => {
    const answers: Answer[] = [];
    try {
      for (const message of messages) {
        const { brokerName, queueId, status, messageId, recallHandle } = await producer.send(message);
        const text = `${status} ${messageId}${recallHandle ? ` recallHandle=${recallHandle}` : ""}`;
        answers.push({ peer: `${brokerName}/${queueId}`, [status === "SEND_OK" ? "remark" : "error"]: text });
      }
    } catch (error) {
      answers.push({ peer: messages[0].topic, error: describeError(error) });
    }
    return answers;
  });
}

function deliveryOf(input: Input): Pick<OutgoingMessage, "delayLevel" | "delayMs" | "deliverAtMs"> {
  const text = input.text("delay");
  if (text === undefined) return {};
  if (/^\d+$/.test(text)) return { delayLevel: input.number("delay", 1)! };
  const delayMs = parseDuration(text);
  if (delayMs !== undefined) return { delayMs };
  const deliverAtMs = input.moment("delay")!;
  if (deliverAtMs > input.nowMs) return { deliverAtMs };
  throw input.invalid("delay", "give a future time, with its date.", "请填写带日期的未来时间。");
}

function send({ t, w, observer, params: { topic } }: View): Change {
  const isLite = observer.topics.get(topic)?.messageType === "LITE";
  return {
    title: t(`Send to ${topic}`, `发送到 ${topic}`),
    fields: [
      { name: "body", label: t("Body", "消息体"), kind: "lines", isRequired: true },
      ...isLite ? [{ name: "liteTopic", label: t("Lite topic", "轻量主题"), isRequired: true }] : [],
      {
        name: "keys",
        label: w.key,
        hint: t("To find it by; separate several with spaces", "用于查找，多个以空格分隔"),
      },
      { name: "tag", label: w.tag },
      {
        name: "properties",
        label: t("Properties", "属性"),
        kind: "lines",
        hint: t("One name=value per line", "每行一个 name=value"),
        isRare: true,
      },
      {
        name: "delay",
        label: t("Deliver later", "延迟投递"),
        hint: t("90s, 2026-11-21 14:30, or a delay level", "90s、2026-11-21 14:30 或延迟级别"),
        isRare: true,
      },
      { name: "queue", label: t("Queue id", "队列 ID"), kind: "number", isRare: true },
      { name: "repeat", label: t("Copies", "发送次数"), kind: "number", isRare: true },
      {
        name: "isByLine",
        label: t("Send each line as a message", "每行作为一条消息"),
        kind: "flag",
        isRare: true,
      },
    ],
    async plan(input, cluster) {
      const body = input.exact("body");
      const bodies = input.flag("isByLine") ? body.split("\n").filter(Boolean) : [body];
      const total = bodies.length * (input.number("repeat", 1) ?? 1);
      if (total > MAX_SENDS) {
        throw new Refusal(
          `The console sends at most ${MAX_SENDS} messages at once.`,
          `控制台一次最多发送 ${MAX_SENDS} 条消息。`,
        );
      }
      const head = {
        keys: input.text("keys"),
        tags: input.text("tag"),
        queueId: input.number("queue"),
        ...deliveryOf(input),
      };
      const properties = Object.fromEntries(input.pairs("properties"));
      if (isLite) properties[Property.LITE_TOPIC] = input.exact("liteTopic").trim();
      const message = await previewSend(cluster, { topic, ...head, properties });
      const lines = Object.entries({ ...head, ...message.properties }).filter(([, value]) =>
        value !== undefined
      ).map((pair) => pair.join(": "));
      return {
        effect: [`Send ${plural(total, "message")} to ${topic}`, `向 ${topic} 发送 ${total} 条消息`],
        sample: shortened([...lines, "", body].join("\n").trimStart(), SAMPLE_CHARS),
        apply: (cluster) =>
          sendAll(
            cluster,
            Array.from({ length: total }, (_, at) => ({ ...message, body: bodies[at % bodies.length] })),
          ),
      };
    },
  };
}

/** The body never passes through a form, so it arrives byte for byte. */
function sendCopy(view: View): Change {
  const { w, params: { topic } } = view;
  return {
    title: w.resend,
    fields: [],
    async plan(_, cluster) {
      const [, original] = await wantedMessage(view, cluster);
      const { messageId, tags } = original;
      const body = plainBody(original);
      if (body === undefined) throw new Refusal("The body cannot be decompressed.", "消息体无法解压。");
      const properties = propertiesOf(original, !isRetryTopic(topic));
      const copy = await previewSend(cluster, {
        topic,
        body,
        tags,
        keys: original.properties.get(Property.KEYS),
        properties,
      });
      return {
        effect: [
          `Send a copy of ${messageId} to ${topic}, and so to all its groups`,
          `将 ${messageId} 的副本发送到 ${topic}，所有消费组都会收到`,
        ],
        sample: bodyPreview(original),
        next: href("topics", topic),
        apply: (cluster) => sendAll(cluster, [copy]),
      };
    },
  };
}

function recall({ t, params: { topic } }: View): Change {
  const hint = t("From the result of sending a delayed message", "来自延迟消息的发送结果");
  return {
    title: t(`Recall a delayed message of ${topic}`, `撤回 ${topic} 的延迟消息`),
    fields: [{ name: "handle", label: "recallHandle", kind: "lines", hint, isRequired: true }],
    async plan(input, cluster) {
      const recall = await previewRecall(cluster, topic, input.required("handle"));
      return {
        effect: [
          `Recall a delayed message of ${topic} on ${recall.broker}`,
          `撤回 ${recall.broker} 上 ${topic} 的一条延迟消息`,
        ],
        differences: [["recallHandle", recall.handle, UNKNOWN]],
        apply: (cluster) => applyRecall(cluster, recall).then(() => [{ peer: recall.broker }]),
      };
    },
  };
}
