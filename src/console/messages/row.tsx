// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
/** A message as a row that opens, and in full. Everything that a producer wrote stays text. */
import { Buffer } from "node:buffer";
import { BODY_ENCODINGS, decodedBody, formatHost, readBody } from "../../admin/messages/message_body.ts";
import { SHOWN_ELSEWHERE } from "../../admin/messages/message_json.ts";
import type { Found } from "../../admin/messages/message_search.ts";
import type { RecordPlace } from "../../protocol/bodies/whereabouts.ts";
import { offsetMessageId } from "../../protocol/message/message_id.ts";
import { Property } from "../../protocol/message/properties.ts";
import { DLQ_PREFIX, isDlqTopic, letterOriginOf } from "../../protocol/message/retry_topic.ts";
import { isWaitingTopic } from "../../protocol/topic_rules.ts";
import { indented, shortened, visible } from "../text/body.ts";
import { plural, size } from "../text/numbers.ts";
import { Facts, Link } from "../ui/elements.tsx";
import type { View } from "../view.ts";
import { href, withQuery } from "../web/href.ts";

const PREVIEW_CHARS = 200;
const MAX_BODY_CHARS = 65_536;

/** A message that waits in a broker's own topic has no place in a queue that clients may read. */
export function messageHref(
  [broker, place]: readonly [string, Omit<RecordPlace, "storedMs">],
  step = 0,
): string {
  const { topic, queueId, queueOffset, physicalOffset } = place;
  return isWaitingTopic(topic)
    ? href("records", broker, physicalOffset)
    : href("messages", topic, broker, queueId, queueOffset + step);
}

/** The topic that a message is in, or waits for. */
export function shownTopicOf({ topic, properties }: Found[1]): string {
  return isWaitingTopic(topic) ? properties.get(Property.REAL_TOPIC) ?? topic : topic;
}

/** The heads of the columns of `messageRow`. @param second what its second column shows */
export function MessageHeads({ view: { w }, second }: { view: View; second: string }) {
  return (
    <div class="heads" aria-hidden="true">
      {[w.time, second, w.tag, w.key, w.body].map((head) => <span>{head}</span>)}
    </div>
  );
}

/** Goes through bytes, because a slice of a string would keep the whole body in memory. */
function preview(text = ""): string {
  return Buffer.from(visible(shortened(text, PREVIEW_CHARS))).toString();
}

export function bodyPreview(message: Found[1]): string {
  const body = readBody(message);
  return "body" in body ? preview(body.body) : `base64 ${preview(body.bodyBase64)}`;
}

/** One line. The script fetches the rest when the row is opened. */
export function messageRow({ t, clock }: View, found: Found, { showsTopic = false } = {}) {
  const [broker, { topic, queueId, queueOffset, storeTimestampMs, tags, properties, reconsumeTimes }] = found;
  const origin = isDlqTopic(topic) ? letterOriginOf(properties, topic.slice(DLQ_PREFIX.length)) : undefined;
  const reason = `${origin ?? ""} · ${t(plural(reconsumeTimes, "attempt"), `尝试 ${reconsumeTimes} 次`)}`;
  return (
    <details class="message" data-more={`${messageHref(found)}/detail`}>
      <summary>
        <time>{clock(storeTimestampMs)}</time>
        {showsTopic || isDlqTopic(topic)
          ? <span>{showsTopic ? preview(shownTopicOf(found[1])) : preview(reason)}</span>
          : (
            <span class="spare">
              <span class="dim">{broker}/{queueId}</span> {queueOffset}
            </span>
          )}
        <b>{preview(tags)}</b>
        <span>{preview(properties.get(Property.KEYS) ?? properties.get(Property.LITE_TOPIC))}</span>
        <code>{bodyPreview(found[1])}</code>
      </summary>
      <p class="detail">
        <a href={messageHref(found)}>{t("Open the message", "打开消息")}</a>
      </p>
    </details>
  );
}

export function MessageDetail(
  { view, found, isInRow = false }: { view: View; found: Found; isInRow?: boolean },
) {
  const { t, w } = view;
  const [, message] = found;
  const path = messageHref(found);
  const body = readBody(message);
  const encoding = BODY_ENCODINGS.find((name) => name === view.query.as);
  const stored = "body" in body ? body.body : body.bodyBase64;
  // Enough bytes to fill what is shown, at two for a character.
  const text = encoding === undefined ? stored : decodedBody(message, encoding, 2 * (MAX_BODY_CHARS + 1));
  const forms = [[undefined, "body" in body ? "UTF-8" : "Base64"], ["gbk", "GBK"], ["hex", "Hex"]] as const;
  const resend = isDlqTopic(message.topic)
    ? withQuery(href("dead-letters", message.topic.slice(DLQ_PREFIX.length), "resend"), {
      ids: message.messageId,
    })
    : `${path}/resend`;
  return (
    <div class="detail">
      <div>
        <p class="forms">
          {forms.map(([as, label]) =>
            as === encoding ? <b>{label}</b> : <a href={withQuery(path, { as })}>{label}</a>
          )}
        </p>
        <pre tabindex={0} class={encoding}>{visible(indented(shortened(text, MAX_BODY_CHARS)))}</pre>
        {!("body" in body) && encoding === undefined && (
          <small>
            {t("The body is not text and is shown as Base64. ", "消息体不是文本，以 Base64 显示。")}
          </small>
        )}
        {text.length > MAX_BODY_CHARS && (
          <small>
            {t("This is the beginning; the download has all of it.", "仅显示开头，完整内容请下载。")}
          </small>
        )}
        <div class="actions">
          {"body" in body && (
            <button type="button" data-copy={`${path}/body`} data-done={t("Copied", "已复制")}>
              {t("Copy body", "复制消息体")}
            </button>
          )}
          <a class="button" href={`${path}/body`}>{t("Download", "下载")}</a>
          {view.mayChange && !isWaitingTopic(message.topic) && <a class="button" href={resend}>{w.resend}</a>}
          {isInRow && <a class="button" href={path}>{t("Who consumed it", "消费情况")}</a>}
        </div>
      </div>
      {messageFacts(view, found)}
    </div>
  );
}

function messageFacts({ t, w, dateTime }: View, [broker, message]: Found) {
  return (
    <Facts
      facts={[
        [w.topic, <Link to="topics" name={shownTopicOf(message)} />],
        [w.key, message.properties.get(Property.KEYS)],
        [w.tag, message.tags],
        [w.messageId, <code>{visible(message.messageId)}</code>],
        [
          t("Offset id", "位点 ID"),
          <code>{offsetMessageId(message.storeHost, message.physicalOffset)}</code>,
        ],
        [t("Sent", "发送"), `${dateTime(message.bornTimestampMs)} · ${formatHost(message.bornHost)}`],
        [
          t("Stored", "存储"),
          `${dateTime(message.storeTimestampMs)} · ${
            isWaitingTopic(message.topic) ? broker : `${broker}/${message.queueId}`
          } · ${size(message.body.length)}`,
        ],
        [t("Attempts", "尝试次数"), message.reconsumeTimes > 0 && message.reconsumeTimes],
        ...[...message.properties].filter(([name]) => !SHOWN_ELSEWHERE.has(name)),
      ]}
    />
  );
}
