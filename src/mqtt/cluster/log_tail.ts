// SPDX-License-Identifier: Apache-2.0
/** Watches the end of the log for all waiting masters. A record that none wants is read once, and wakes none. */
import type { Buffer } from "node:buffer";
import { PropertyText } from "../../protocol/message/properties.ts";
import { isBornAtStore, type RecordFrame } from "../../protocol/message/record.ts";
import { MqttProperty } from "../../protocol/message/reserved_properties.ts";
import type { Broker } from "../broker_view.ts";
import { LogWalker, type RecordVisitor } from "../delivery/log_walker.ts";
import { storedTopicOf } from "../delivery/router.ts";
import { isPlain, topicsOf } from "../messages/message.ts";
import type { TopicMapping } from "../messages/topics.ts";
import { CONNECTED_TIME_PROPERTY } from "../sessions/wills.ts";
import { HashedTopic } from "./filter_list.ts";
import type { LogMark } from "../sessions/changes.ts";

/** A record while it is visited. Each part is decoded once, for all masters. */
export class VisitedRecord {
  readonly topic: string;
  /** Whether it is a message that MQTT can deliver. */
  readonly isMessage: boolean;
  #properties: PropertyText | undefined;
  #isRetained: boolean | undefined;
  #mqttTopics: HashedTopic[] | undefined;

  constructor(readonly bytes: Buffer, readonly frame: RecordFrame, readonly mapping: TopicMapping) {
    this.topic = storedTopicOf(bytes, frame);
    this.isMessage = isPlain(frame.sysFlag) &&
      (this.topic === mapping.defaultTopic || mapping.isFirstLevel(this.topic));
  }

  get properties(): PropertyText {
    const { propertiesAt, propertiesBytes } = this.frame;
    this.#properties ??= new PropertyText(
      this.bytes.toString("utf8", propertiesAt, propertiesAt + propertiesBytes),
    );
    return this.#properties;
  }

  get isRetained(): boolean {
    this.#isRetained ??= this.properties.has(MqttProperty.RETAIN);
    return this.#isRetained;
  }

  /** See `WillChecks`. */
  get isUnverifiedWill(): boolean {
    return isBornAtStore(this.bytes, this.frame) && this.properties.has(CONNECTED_TIME_PROPERTY);
  }

  get mqttTopics(): HashedTopic[] {
    this.#mqttTopics ??= topicsOf(this.mapping, this.topic, this.properties).map((one) =>
      new HashedTopic(one)
    );
    return this.#mqttTopics;
  }
}

export interface TailWaiter {
  wants(record: VisitedRecord): boolean;
  /** Called with each record that it does not want, until it is woken. */
  pass(mark: LogMark, endOffset: number): void;
  wake(): void;
}

export class LogTail {
  readonly #store: Broker["store"];
  readonly #mapping: TopicMapping;
  readonly #waiters = new Set<TailWaiter>();
  #walker: LogWalker;

  constructor(store: Broker["store"], mapping: TopicMapping) {
    this.#store = store;
    this.#mapping = mapping;
    this.#walker = new LogWalker(store);
    store.onWatermark(() => this.#advance());
  }

  /** The waiter sees the records after the end of the visible log. */
  add(waiter: TailWaiter): void {
    this.#advance();
    this.#walker.offset = this.#store.dispatchedOffset;
    this.#waiters.add(waiter);
  }

  remove(waiter: TailWaiter): void {
    this.#waiters.delete(waiter);
  }

  #advance(): void {
    try {
      while (this.#waiters.size > 0 && this.#walker.offset < this.#store.dispatchedOffset) {
        const reading = this.#walker.step(this.#visit);
        if (reading === undefined) continue;
        reading.catch(() => {});
        this.#leaveToWaiters();
      }
    } catch {
      this.#leaveToWaiters();
    }
  }

  /** Each waiter reads for itself what is not in memory, and reports the errors. */
  #leaveToWaiters(): void {
    this.#walker.isStopped = true;
    this.#walker = new LogWalker(this.#store);
    for (const waiter of this.#waiters) waiter.wake();
    this.#waiters.clear();
  }

  readonly #visit: RecordVisitor = (bytes, frame) => {
    if (this.#waiters.size === 0) return;
    const record = new VisitedRecord(bytes, frame, this.#mapping);
    const mark: LogMark = [frame.physicalOffset, frame.storeTimestampMs];
    for (const waiter of this.#waiters) {
      if (waiter.wants(record)) {
        this.#waiters.delete(waiter);
        waiter.wake();
      } else waiter.pass(mark, frame.physicalOffset + frame.totalBytes);
    }
  };
}
