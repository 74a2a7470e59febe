// SPDX-License-Identifier: Apache-2.0
/**
 * Resends the messages of a log that is no longer in use. They keep their IDs, and those that the cluster has are
 * left out, so an interrupted run can be repeated.
 */
import { Buffer } from "node:buffer";
import { formatHost } from "../../base/net/hosts.ts";
import { messageOf } from "../../base/message_of.ts";
import { encodeSendV2, plainSendRequest } from "../../protocol/headers/send.ts";
import { encodeProperties, Property } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { writableQueueCount } from "../../protocol/topic_rules.ts";
import { ask } from "../../requests/ask.ts";
import { ALL_TIME, findMessages, type MessageQuery, viewMessage } from "../../requests/messages.ts";
import type { Broker, Cluster } from "../cluster.ts";
import { type Resendable, resendablesOf, StillWaiting } from "./resendable.ts";

const PRODUCER_GROUP = "rmq_resend";
/** The end of the log that the cluster shares is sought in steps of this many records. */
const SAMPLE_RECORDS = 1024;
const MAX_NAMESAKES = 64;

/** Visits the intact records from a log offset on, one at a time. */
export type OldLog = (fromOffset: number, visit: (record: MessageRecord) => unknown) => Promise<void>;

export interface ResendChoice {
  readonly topic?: string | undefined;
  /** The only set that is searched and sent to. */
  readonly broker?: string | undefined;
  /** Store times. With `fromMs`, messages that the cluster once had are resent too, if they are gone there. */
  readonly fromMs?: number | undefined;
  readonly toMs?: number | undefined;
  /** The cluster is known to have had the log up to here. */
  readonly sharedOffset: number;
}

export interface TopicResend {
  readonly topic: string;
  missing: number;
  resent: number;
  /** Ends the topic's resend, so that its messages stay in order. */
  error: string | null;
}

interface Target {
  readonly master: Broker;
  readonly queueCount: number;
}

export class StoredResend {
  readonly topics = new Map<string, TopicResend>();
  readonly #cluster: Cluster;
  readonly #log: OldLog;
  readonly #choice: ResendChoice;
  /** By log offset: which of the record's messages the cluster lacks. */
  readonly #missing = new Map<number, number[]>();
  readonly #targets = new Map<string, Target>();
  #masters: readonly Broker[] = [];
  /** The set that wrote the log, if that is known. Its queues keep each key's messages together. */
  #ownSet: string | undefined;

  constructor(cluster: Cluster, log: OldLog, choice: ResendChoice) {
    this.#cluster = cluster;
    this.#log = log;
    this.#choice = choice;
  }

  /** Finds the messages that the cluster lacks. @throws if a set can't be asked */
  async preview(): Promise<void> {
    const { broker, fromMs, sharedOffset } = this.#choice;
    const [absent] = await this.#cluster.noteAbsences({ broker });
    if (absent !== undefined) {
      throw new Error(
        `${absent.name} has no master, and may have these messages. Wait for it, or choose a set with --broker.`,
      );
    }
    this.#masters = await this.#cluster.masters({ broker });
    const waiting = new StillWaiting();
    const samples: Sample[] = [];
    let count = 0;
    const startOffset = fromMs === undefined ? sharedOffset : 0;
    await this.#log(startOffset, (record) => {
      waiting.note(record);
      const [first] = this.#chosenOf(record);
      if (first !== undefined && count++ % SAMPLE_RECORDS === 0) samples.push(sampleOf(record, first));
    });
    const sharedEnd = fromMs === undefined ? await this.#lastShared(samples) : undefined;
    await this.#log(sharedEnd ?? startOffset, (record) => waiting.hasEnded(record) || this.#compare(record));
  }

  /** Sends what `preview` has found, in log order. */
  async apply(): Promise<void> {
    const [firstOffset] = this.#missing.keys();
    if (firstOffset === undefined) return;
    await this.#log(firstOffset, async (record) => {
      const messages = this.#chosenOf(record);
      for (const number of this.#missing.get(record.physicalOffset) ?? []) {
        const result = this.topics.get(messages[number].topic)!;
        if (result.error !== null) return;
        try {
          await this.#send(record, messages[number]);
          result.resent++;
        } catch (error) {
          result.error = messageOf(error);
        }
      }
    });
  }

  #chosenOf(record: MessageRecord): Resendable[] {
    const { topic, fromMs = 0, toMs = Infinity } = this.#choice;
    if (record.storeTimestampMs < fromMs || record.storeTimestampMs > toMs) return [];
    return resendablesOf(record).filter((message) => topic === undefined || message.topic === topic);
  }

  /** Two logs that share a record are equal before it. */
  async #lastShared(samples: readonly Sample[]): Promise<number | undefined> {
    for (const sample of samples.toReversed()) {
      if ((await this.#find(sample)).isShared) return sample.physicalOffset;
    }
    return undefined;
  }

  async #compare(record: MessageRecord): Promise<void> {
    for (const [number, message] of this.#chosenOf(record).entries()) {
      const { bodies, isShared } = await this.#find(sampleOf(record, message));
      if (isShared && this.#choice.fromMs === undefined) {
        this.#missing.clear();
        this.topics.clear();
      }
      // A producer may use one ID for several bodies.
      if (isShared || bodies.some((body) => Buffer.compare(body, message.body) === 0)) continue;
      const { topic } = message;
      if (!this.topics.has(topic)) this.topics.set(topic, { topic, missing: 0, resent: 0, error: null });
      this.topics.get(topic)!.missing++;
      this.#missing.set(record.physicalOffset, [...this.#missing.get(record.physicalOffset) ?? [], number]);
    }
  }

  /** The cluster's messages with these IDs, and whether one is the very same record. */
  async #find({ topics, keys, physicalOffset, storeTimestampMs }: Sample) {
    const queries = topics.flatMap((topic) =>
      keys.map((key) => ({ topic, key, isUniqueKey: true, maxCount: MAX_NAMESAKES, ...ALL_TIME }))
    );
    const found = await Promise.all(
      this.#masters.map(async (master) =>
        (await Promise.all(queries.map((query) => this.#findAt(master, query)))).flat()
      ),
    );
    const sharer = this.#masters.find((_, index) =>
      found[index].some((one) =>
        one.physicalOffset === physicalOffset && one.storeTimestampMs === storeTimestampMs
      )
    );
    this.#ownSet ??= sharer?.name;
    return { bodies: found.flat().map(({ body }) => body), isShared: sharer !== undefined };
  }

  async #findAt(master: Broker, query: MessageQuery) {
    const found = await findMessages(master, query);
    if (this.#choice.fromMs === undefined) return found;
    // The index still has the messages of a deleted topic.
    const queued = await Promise.all(
      found.map((one) => viewMessage(master, one.topic, one.physicalOffset, true)),
    );
    return queued.filter((one) => one !== undefined);
  }

  async #send(
    record: MessageRecord,
    { topic, queueId, properties, sysFlag, flag, body }: Resendable,
  ): Promise<void> {
    if (!this.#targets.has(topic)) this.#targets.set(topic, await this.#targetOf(topic, record));
    const { master, queueCount } = this.#targets.get(topic)!;
    const request = plainSendRequest({
      producerGroup: properties.get(Property.PRODUCER_GROUP) ?? PRODUCER_GROUP,
      topic,
      queueId: queueId % queueCount,
      bornTimestamp: record.bornTimestampMs,
      properties: encodeProperties(properties),
      newTopicQueueCount: 0,
    });
    await ask(master, RequestCode.SEND_MESSAGE_V2, encodeSendV2({ ...request, sysFlag, flag }), body);
  }

  async #targetOf(topic: string, { storeHost }: MessageRecord): Promise<Target> {
    const route = await this.#cluster.askNameServer((nameServer) => nameServer.topicRoute(topic));
    if (route === undefined) throw new Error("the topic does not exist");
    const ownSet = this.#ownSet ??
      route.brokerDatas.find(({ brokerAddrs }) => [...brokerAddrs.values()].includes(formatHost(storeHost)))
        ?.brokerName;
    const targets = this.#masters.flatMap((master) =>
      route.queueDatas.filter(({ brokerName }) => brokerName === master.name)
        .map((queues) => ({ master, queueCount: writableQueueCount(queues) }))
    ).filter(({ queueCount }) => queueCount > 0);
    if (targets.length === 0) throw new Error("the topic has no writable queue");
    return targets.find(({ master }) => master.name === ownSet) ?? targets[0];
  }
}

/** What is needed to look for a message in the cluster. */
interface Sample {
  readonly topics: readonly string[];
  readonly keys: readonly string[];
  readonly physicalOffset: number;
  readonly storeTimestampMs: number;
}

function sampleOf({ topic, physicalOffset, storeTimestampMs }: MessageRecord, message: Resendable): Sample {
  return {
    topics: [...new Set([topic, message.topic])],
    keys: message.ids,
    physicalOffset,
    storeTimestampMs,
  };
}
