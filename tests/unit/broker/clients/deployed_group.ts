// SPDX-License-Identifier: Apache-2.0
/** The members of the group `G` on a broker in memory. They send the requests of Java's clients, step by step. */
import assert from "node:assert/strict";
import { decodeConsumerList } from "../../../../src/protocol/bodies/consumer_list.ts";
import { encodeJson } from "../../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { allocateEvenly } from "../../../../src/requests/allocate_queues.ts";
import type { ConfiguredBroker } from "../../../harness/configured_broker.ts";
import { bodyBytes, MemoryConnection } from "../../../harness/memory_connection.ts";
import { bodyOf, propertiesOf, pullCommand, recordsIn } from "../../../harness/requests.ts";

export const QUEUE_IDS = [0, 1, 2, 3];

/** Filters by topic. One that has a space is SQL92. */
export type Filters = Record<string, string>;

const typeOf = (filter: string) => filter.includes(" ") ? "SQL92" : "TAG";

/** Sends messages whose tag is their first letter. Each queue has one key. */
export async function send(broker: ConfiguredBroker, bodies: readonly string[], queueId = 0, topic = "T") {
  for (const body of bodies) {
    const properties = { TAGS: body[0], __SHARDINGKEY: `key${queueId}` };
    await broker.send({ topic, body, properties, header: { queueId: String(queueId) } });
  }
}

export async function setAttribute(broker: ConfiguredBroker, name: string, value: string): Promise<void> {
  const body = encodeJson({ groupName: "G", attributes: { [`+${name}`]: value } });
  await broker.text({ code: RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, body });
}

export class Member {
  connection = new MemoryConnection();
  /** The next offset of each queue of `T` that it owns. */
  readonly offsets = new Map<number, number>();

  constructor(
    readonly broker: ConfiguredBroker,
    readonly id: string,
    public filters: Filters,
    readonly traits = {},
  ) {}

  static async join(...given: ConstructorParameters<typeof Member>): Promise<Member> {
    const member = new Member(...given);
    await member.heartbeat();
    return member;
  }

  ask(code: number, fields: Record<string, string | number | boolean>, body?: object) {
    const texts = Object.entries({ consumerGroup: "G", topic: "T", ...fields }).map((
      [key, value],
    ) => [key, `${value}`]);
    return this.broker.ask(
      { code, fields: Object.fromEntries(texts), body: body && encodeJson(body) },
      this.connection,
    );
  }

  /** Reconnects first, if it must. */
  async heartbeat(): Promise<void> {
    if (this.connection.closed) this.connection = new MemoryConnection();
    const subscriptionDataSet = Object.entries(this.filters)
      .map(([topic, subString]) => ({ topic, subString, expressionType: typeOf(subString), subVersion: 1 }));
    const consumerDataSet = [{ groupName: "G", subscriptionDataSet, ...this.traits }];
    const response = await this.ask(RequestCode.HEART_BEAT, {}, { clientID: this.id, consumerDataSet });
    assert.equal(response.code, ResponseCode.SUCCESS, response.remark);
  }

  async leave(): Promise<void> {
    await this.ask(RequestCode.UNREGISTER_CLIENT, { clientID: this.id });
    this.connection.close();
  }

  async listed(): Promise<string[]> {
    return decodeConsumerList(bodyBytes(await this.ask(RequestCode.GET_CONSUMER_LIST_BY_GROUP, {}))).sort();
  }

  /** Undefined if the broker leaves the start to the client. */
  async startOf(queueId: number, topic = "T"): Promise<number | undefined> {
    const { code, fields } = await this.ask(RequestCode.QUERY_CONSUMER_OFFSET, { topic, queueId });
    return code === ResponseCode.QUERY_NOT_FOUND ? undefined : Number(fields!.offset);
  }

  async rebalance(): Promise<void> {
    const own = allocateEvenly(QUEUE_IDS, await this.listed(), this.id) ?? [];
    for (const queueId of QUEUE_IDS) {
      if (!own.includes(queueId)) this.offsets.delete(queueId);
      else if (!this.offsets.has(queueId)) this.offsets.set(queueId, (await this.startOf(queueId))!);
    }
  }

  /** Pulls each of its queues once, and commits. */
  async pull(): Promise<string[]> {
    const bodies: string[] = [];
    for (const [queueId, offset] of this.offsets) {
      const header = { sysFlag: "0", queueId: `${queueId}`, queueOffset: `${offset}` };
      const response = await this.broker.ask(
        pullCommand({ group: "G", topic: "T", header }),
        this.connection,
      );
      if (response.fields?.nextBeginOffset === undefined) continue;
      const commitOffset = Number(response.fields.nextBeginOffset);
      bodies.push(...recordsIn(response).map(bodyOf));
      this.offsets.set(queueId, commitOffset);
      await this.ask(RequestCode.UPDATE_CONSUMER_OFFSET, { queueId, commitOffset });
    }
    return bodies;
  }

  /** Pops once, and acknowledges. No message may have used up an attempt. */
  async pop(more = {}): Promise<string[]> {
    const exp = this.filters.T;
    const pop = {
      queueId: -1,
      maxMsgNums: 32,
      invisibleTime: 60_000,
      pollTime: 0,
      initMode: 0,
      order: false,
    };
    const response = await this.ask(RequestCode.POP_MESSAGE, { ...pop, exp, expType: typeOf(exp), ...more });
    const records = recordsIn(response);
    for (const record of records) {
      const { queueId, queueOffset: offset, reconsumeTimes } = record;
      const { popTime, invisibleTime, reviveQid } = response.fields!;
      const ofRetry = propertiesOf(record).POP_CK;
      const extraInfo = ofRetry ??
        `${offset} ${popTime} ${invisibleTime} ${reviveQid} 0 broker-a ${queueId} ${offset}`;
      const topic = ofRetry ? "%RETRY%G_T" : "T";
      const ack = await this.ask(RequestCode.ACK_MESSAGE, { topic, queueId, offset, extraInfo });
      assert.deepEqual([ack.code, reconsumeTimes], [ResponseCode.SUCCESS, 0], ack.remark);
    }
    return records.map(bodyOf);
  }
}
