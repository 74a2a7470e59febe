// SPDX-License-Identifier: Apache-2.0
/**
 * Sends on the messages that became due after this broker's last queue of their static topic had moved away. They
 * wait in a private queue (see `schedule/due_messages.ts`). A consumer offset is the progress, so a crash may send
 * some twice.
 */
import { getLogger } from "@logtape/logtape";
import type { Timer } from "../base/loop/clock.ts";
import { serially } from "../base/loop/serially.ts";
import { Slices } from "../base/loop/slices.ts";
import { mastersOf } from "../protocol/bodies/topic_route.ts";
import { encodeSendV2, sendOutcomeOf } from "../protocol/headers/send.ts";
import { MOVED_TOPIC } from "../protocol/message/private_topics.ts";
import { parseProperties } from "../protocol/message/properties.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseError } from "../protocol/response_error.ts";
import { adminPeer, answerTo } from "../requests/ask.ts";
import type { LogHolder } from "../store/cleaning/holders.ts";
import type { MessageStore } from "../store/message_store.ts";
import { draftOfRecord, realPlaceOf } from "../store/record_draft.ts";
import type { MessageDraft } from "../store/types.ts";
import type { BrokerContext } from "./context.ts";
import type { ConsumerOffsets } from "./offsets/consumer_offsets.ts";
import { escaping, sendRequestOf } from "./replication/acting_master/escape_message.ts";
import { toMoved } from "./schedule/due_messages.ts";
import { PrivateQueue } from "./state/private_queue.ts";
import type { StaticTopicsOptions } from "./topics/static/static_topics.ts";

const logger = getLogger(["rmq", "broker"]);

const GROUP = "CID_RMQ_SYS_MOVED";
const PAUSE_MS = 5000;
const TIMEOUT_MS = 3000;

export interface MovedMessagesOptions
  extends
    Pick<BrokerContext, "clock" | "storeHost" | "delegatingClient">,
    Pick<StaticTopicsOptions, "topics" | "routes"> {
  readonly store: MessageStore;
  readonly offsets: Pick<ConsumerOffsets, "query" | "commit">;
}

export class MovedMessages implements LogHolder {
  readonly name = "messages for moved queues";
  readonly #options: MovedMessagesOptions;
  readonly #queue: PrivateQueue;
  readonly #serially = serially();
  /** The finished messages after the first one that waits. */
  readonly #finished = new Set<number>();
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(options: MovedMessagesOptions) {
    this.#options = options;
    this.#queue = new PrivateQueue(options, MOVED_TOPIC);
    options.store.holders.add(this);
  }

  start(): void {
    if (this.#isStopped) return;
    this.#timer = this.#options.clock.after(PAUSE_MS, () => {
      this.#serially(() => this.#sendAll())
        .catch((error) => logger.error("can't read the messages for moved queues: {error}", { error }))
        .finally(() => this.start());
    });
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.cancel();
    await this.#serially(() => Promise.resolve());
  }

  firstNeededOffset(): number {
    return this.#options.store.logOffsetFrom(MOVED_TOPIC, 0, this.#firstOffset);
  }

  carryForward(endOffset: number): Promise<void> {
    const { store } = this.#options;
    return this.#serially(async () => {
      for await (const [offset, draft] of this.#waiting()) {
        if (store.logOffsetFrom(MOVED_TOPIC, 0, offset) >= endOffset) break;
        // The original ends with its file, which goes only once the copy is safe.
        store.append(toMoved(draft), "carry");
      }
    });
  }

  get #firstOffset(): number {
    return Math.max(this.#queue.minOffset, this.#options.offsets.query(GROUP, MOVED_TOPIC, 0));
  }

  async *#waiting(): AsyncGenerator<[offset: number, draft: MessageDraft]> {
    const { clock, topics } = this.#options;
    const slices = new Slices(clock);
    for (let offset = this.#firstOffset; offset < this.#queue.maxOffset; offset++) {
      if (slices.isOver) await slices.pause();
      if (offset < this.#firstOffset || this.#finished.has(offset)) continue;
      const record = this.#queue.recordAt(offset);
      const properties = parseProperties(record?.properties ?? "");
      const place = realPlaceOf(properties, MOVED_TOPIC);
      if (record && place && topics.mappings.get(place.topic)) {
        yield [offset, draftOfRecord(record, place, properties)];
      } else this.#finish(offset);
    }
  }

  #finish(offset: number): void {
    this.#finished.add(offset);
    let first = this.#firstOffset;
    while (this.#finished.delete(first)) first++;
    this.#options.offsets.commit(GROUP, MOVED_TOPIC, 0, first);
  }

  async #sendAll(): Promise<void> {
    const failedTopics = new Set<string>();
    for await (const [offset, draft] of this.#waiting()) {
      const { topic } = draft;
      if (this.#isStopped) return;
      if (failedTopics.has(topic)) continue;
      try {
        await this.#send(draft);
        this.#finish(offset);
      } catch (error) {
        failedTopics.add(topic);
        logger.warn("{topic}: a due message can't follow its queue, will retry: {error}", {
          topic,
          error: String(error),
        });
      }
    }
  }

  async #send(draft: MessageDraft): Promise<void> {
    const route = await this.#options.routes.read(draft.topic);
    const queues = (route ? mastersOf(route) : []).flatMap(({ brokerName, address }) => {
      const queueIds = route!.topicQueueMappingByBroker?.get(brokerName)?.currIdMap.values() ?? [];
      return Array.from(queueIds, (queueId) => ({ address, queueId }));
    });
    if (queues.length === 0) throw new Error("no registered master leads a queue of it");
    const { address, queueId } = queues[draft.queueId % queues.length];
    const fields = encodeSendV2(sendRequestOf(draft, escaping(draft, ""), queueId, GROUP));
    const leader = adminPeer(this.#options.delegatingClient, address, TIMEOUT_MS);
    const answer = await answerTo(
      leader,
      RequestCode.SEND_MESSAGE_V2,
      { ...fields, lo: "false" },
      draft.body,
    );
    if (sendOutcomeOf(answer.code) === undefined) throw new ResponseError(answer.code, answer.remark ?? "");
  }
}
