// SPDX-License-Identifier: Apache-2.0
/** Makes retries and resent dead letters on a running broker, and consumes what is left. */
import { Buffer } from "node:buffer";
import { setTimeout } from "node:timers/promises";
import { decodeConsumeStats } from "../../../../src/protocol/bodies/consume_stats.ts";
import type { MessageRecord } from "../../../../src/protocol/message/record.ts";
import { Consumer } from "../../../../src/client/consumer.ts";
import { decodeRecords } from "../../../../src/protocol/message/records.ts";
import { pullCommand } from "../../../harness/requests.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { eventually } from "../../../harness/until.ts";
import { Rmq } from "../../cli/admin/rmq.ts";
import { PopRequests } from "../../../harness/pop_requests.ts";

const FROM_FIRST = { initMode: "0", invisibleTime: "600000" };

export function litePullHeartbeat(groupName: string, topic: string): Buffer {
  const consumer = {
    groupName,
    consumeType: "CONSUME_ACTIVELY",
    messageModel: "CLUSTERING",
    consumeFromWhere: "CONSUME_FROM_LAST_OFFSET",
    subscriptionDataSet: [{ topic, subString: "*", tagsSet: [], codeSet: [], subVersion: 1 }],
  };
  return Buffer.from(JSON.stringify({ clientID: "lite", producerDataSet: [], consumerDataSet: [consumer] }));
}

/** One master. Every topic has one queue. */
export class Copies {
  readonly rmq: Rmq;
  readonly requests: PopRequests;

  constructor(readonly nameServers: string, address: string, readonly brokerName: string) {
    this.rmq = new Rmq(nameServers);
    this.requests = new PopRequests(address, brokerName);
  }

  /** Creates a topic and a group of one name. */
  async create(name: string, ...topicOptions: string[]): Promise<void> {
    await this.rmq.ok("topic", "create", name, "-q", "1", ...topicOptions);
    await this.rmq.ok("group", "create", name, "--from", "first");
  }

  async pop(topic: string, group = topic, header = {}) {
    return (await this.requests.pop(topic, group, { ...FROM_FIRST, ...header })).messages;
  }

  /** Pops and acknowledges all that is visible. @returns the sorted bodies */
  async drain(topic: string, group = topic): Promise<string[]> {
    const bodies: string[] = [];
    for (
      let popped = await this.pop(topic, group);
      popped.length > 0;
      popped = await this.pop(topic, group)
    ) {
      for (const message of popped) await this.requests.ack(message, group);
      bodies.push(...popped.map(({ body }) => body));
    }
    return bodies.sort();
  }

  /** Like `drain`, for messages that are on their way. */
  async drainUntil(count: number, topic: string, group = topic): Promise<string[]> {
    const bodies: string[] = [];
    await eventually(async () => bodies.push(...await this.drain(topic, group)) >= count);
    return bodies.sort();
  }

  async storedCount(topic: string): Promise<number> {
    const { fields } = await this.requests.ask(RequestCode.GET_MAX_OFFSET, { topic, queueId: "0" });
    return Number(fields!.offset);
  }

  /** Sends messages, which the group pops and fails. Resolves when its saved offset has passed them. */
  async failPopped(topic: string, bodies: string[], group = topic): Promise<void> {
    await this.requests.send(topic, bodies);
    for (const message of await this.pop(topic, group)) {
      await this.requests.changeInvisibleTime(message, group, 0);
    }
    const position = { consumerGroup: group, topic, queueId: "0" };
    const committed = async () =>
      (await this.requests.ask(RequestCode.QUERY_CONSUMER_OFFSET, position)).fields;
    await eventually(async () => Number((await committed())?.offset) === await this.storedCount(topic));
  }

  /**
   * Sends messages, which the group passes after it has sent them back.
   * @param delayLevel -1 makes dead letters
   */
  async sendBack(
    topic: string,
    bodies: string[],
    delayLevel: number,
    group = topic,
    properties: Record<string, string> = {},
  ): Promise<void> {
    const header = { queueOffset: String(await this.storedCount(topic)) };
    await this.requests.send(topic, bodies, properties);
    const pull = pullCommand({ group: "TOOLS_CONSUMER", topic, header });
    const { body } = await this.requests.ask(pull.code, pull.fields);
    for (const { physicalOffset } of decodeRecords([body!])) {
      const fields = {
        offset: String(physicalOffset),
        group,
        delayLevel: String(delayLevel),
        unitMode: "false",
      };
      await this.requests.ask(RequestCode.CONSUMER_SEND_MSG_BACK, fields);
    }
    const commitOffset = String(await this.storedCount(topic));
    const position = { consumerGroup: group, topic, queueId: "0", commitOffset };
    await this.requests.ask(RequestCode.UPDATE_CONSUMER_OFFSET, position);
  }

  /** Runs a consumer that pulls, until it has got `count` messages. @returns their sorted topics and bodies */
  async pull(count: number, topic: string, group = topic): Promise<string[]> {
    const got: string[] = [];
    const consumer = new Consumer({
      nameServers: this.nameServers,
      group,
      subscriptions: { [topic]: "*" },
      from: "first",
      onMessages: (messages) =>
        void got.push(...messages.map((one) => `${one.topic} ${Buffer.from(one.body)}`)),
    });
    await consumer.start();
    await eventually(async () => got.length >= count).finally(() => consumer.stop());
    return got.sort();
  }

  /** The records of a queue that a pull without a filter gets. */
  async recordsOf(topic: string): Promise<MessageRecord[]> {
    const pull = pullCommand({ group: "TOOLS_CONSUMER", topic });
    const { body } = await this.requests.ask(pull.code, pull.fields);
    return decodeRecords(body === null ? [] : [body]);
  }

  /**
   * Pulls and commits as Java's lite pull consumer does, until the group has no lag.
   * @returns the bodies. The last is "new": only a commit beyond the old position ends a replay at once.
   */
  async pullLite(topic: string, staleOffset: number, group = topic): Promise<string[]> {
    await this.requests.ask(RequestCode.HEART_BEAT, {}, litePullHeartbeat(group, topic));
    const position = { consumerGroup: group, topic, queueId: "0" };
    // A client that is further than its saved offset must be sent back.
    await eventually(async () => {
      const pull = pullCommand({ group, topic, header: { queueOffset: String(staleOffset) } });
      const { fields } = await this.requests.ask(RequestCode.LITE_PULL_MESSAGE, pull.fields);
      return Number(fields!.nextBeginOffset) < staleOffset;
    });
    await this.requests.send(topic, ["new"]);
    let queueOffset = (await this.requests.ask(RequestCode.QUERY_CONSUMER_OFFSET, position)).fields!.offset;
    const bodies: string[] = [];
    await eventually(async () => {
      const pull = pullCommand({ group, topic, header: { queueOffset } });
      const { fields, body } = await this.requests.ask(RequestCode.LITE_PULL_MESSAGE, pull.fields);
      bodies.push(...decodeRecords(body === null ? [] : [body]).map((one) => String(Buffer.from(one.body))));
      queueOffset = fields!.nextBeginOffset;
      await this.requests.ask(RequestCode.UPDATE_CONSUMER_OFFSET, { ...position, commitOffset: queueOffset });
      await setTimeout(100);
      const { body: stats } = await this.requests.ask(RequestCode.GET_CONSUME_STATS, {
        consumerGroup: group,
      });
      return decodeConsumeStats(stats).offsetTable.every(([, one]) =>
        one.consumerOffset === one.brokerOffset
      );
    });
    return bodies;
  }

  close(): void {
    this.requests.close();
  }
}
