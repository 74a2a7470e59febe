// SPDX-License-Identifier: Apache-2.0
/** A broker whose log files expire at once, with the topic `T` of one queue. */
import { Buffer } from "node:buffer";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { decodeRecords } from "../../../../src/protocol/message/records.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../../src/remoting/client.ts";
import { adminPeer, ask } from "../../../../src/requests/ask.ts";
import type { PopApi } from "../../../../src/requests/pop_api.ts";
import { type BrokerSet, type Member, newBrokerSet } from "../../../harness/broker_set.ts";
import { eventually, until } from "../../../harness/until.ts";
import { Rmq } from "../../cli/admin/rmq.ts";
import { holds } from "../../store/retention/steps.ts";
import { expire, EXPIRING } from "./steps.ts";

export const KEEPING = ["keepUntilConsumed=true"];
export const textOf = ({ body }: { body: Uint8Array }) => Buffer.from(body).toString();

export class KeepStage {
  readonly rmq: Rmq;
  readonly #client = new RemotingClient();

  constructor(readonly set: BrokerSet, public member: Member) {
    this.rmq = new Rmq(set.nameServer.address);
  }

  static with(pairs: readonly string[], run: (stage: KeepStage) => Promise<void>) {
    return async () => {
      const set = await newBrokerSet(...EXPIRING, "messageDelayLevel=1s", "slaveReadEnable=true", ...pairs);
      using stage = new KeepStage(set, set.master);
      try {
        await set.master.start();
        await stage.createTopics();
        await run(stage);
      } finally {
        await set.stop();
      }
    };
  }

  [Symbol.dispose](): void {
    this.#client.close();
  }

  get peer() {
    return adminPeer(this.#client, this.member.address, 60_000);
  }

  async createTopics(): Promise<void> {
    await eventually(async () => (await this.rmq.run(["topic", "create", "T", "-q", "1"])).status === 0);
    await this.rmq.ok("topic", "create", "Filler", "-q", "1", "--keep-until-consumed", "no");
  }

  async send(topic: string, ...bodies: string[]): Promise<void> {
    for (const body of bodies) await this.set.send(this.member, topic, { body, properties: { KEYS: "key" } });
  }

  /** Waits until all messages so far have left the log. */
  expire(): Promise<void> {
    return expire(this.set, this.member);
  }

  async commit(consumerGroup: string, topic: string, offset: number): Promise<void> {
    await this.member.makeGroup(consumerGroup);
    const fields = { consumerGroup, topic, queueId: "0", commitOffset: `${offset}` };
    await ask(this.peer, RequestCode.UPDATE_CONSUMER_OFFSET, fields);
  }

  /** All that a new reader finds. */
  async records(topic = "T", member = this.member) {
    const records: ReturnType<typeof decodeRecords> = [];
    for (let offset = 0;;) {
      const { body, fields } = await this.set.pull(member, "looker", topic, offset);
      records.push(...decodeRecords(body ? [body] : []));
      if (!(Number(fields?.nextBeginOffset) > offset)) return records;
      offset = Number(fields?.nextBeginOffset);
    }
  }

  async texts(topic = "T", member = this.member): Promise<string[]> {
    return (await this.records(topic, member)).map(textOf);
  }

  pop(api: PopApi, maxCount = 32, isOrderly = false) {
    return api.pop(this.peer, {
      brokerName: "broker-a",
      subscription: { expressionType: "TAG", subString: "*" },
      from: "first",
      maxCount,
      invisibleMs: 3_600_000,
      waitMs: 0,
      nowMs: Date.now(),
      isOrderly,
    });
  }

  /** @param delayLevel -1 makes a dead letter */
  async sendBack(group: string, physicalOffset: number, delayLevel: number): Promise<void> {
    const fields = { group, offset: `${physicalOffset}`, delayLevel: `${delayLevel}`, unitMode: "false" };
    await ask(this.peer, RequestCode.CONSUMER_SEND_MSG_BACK, fields);
  }

  /** Waits until `retained/` has no such text. */
  freed(text: string, member = this.member): Promise<void> {
    const directory = join(member.store, "retained");
    return until(() => !existsSync(directory) || !holds(directory, text));
  }
}
