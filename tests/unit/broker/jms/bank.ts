// SPDX-License-Identifier: Apache-2.0
/** A whole broker on an in-memory disk, and the requests that the AMQP worker makes for a transacted session. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { messagesOf, type ReceivedMessage } from "../../../../src/requests/received_message.ts";
import { decodeIndexes, encodeJmsCommit } from "../../../../src/protocol/bodies/jms_commit.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import type { Response } from "../../../../src/remoting/command.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryBroker, type MemoryBrokerConfig, memoryBrokerConfig } from "../../../harness/memory_broker.ts";
import { bodyBytes, type IncomingRequest } from "../../../harness/memory_connection.ts";
import { type Fault, MemoryFiles } from "../../../harness/memory_files.ts";
import { bodyOf, pullCommand, recordsIn, sendRequest } from "../../../harness/requests.ts";
import type { SeededRandom } from "../../../harness/seeded_random.ts";
import { turns } from "../../../harness/until.ts";

export const GROUP = "JMS_in";
export const INVISIBLE_MS = 3000;

export const textOf = ({ body }: ReceivedMessage) => Buffer.from(body).toString();

export class Bank {
  clock = new ManualClock();
  files = new MemoryFiles({ nowMs: () => this.clock.nowMs() });
  /** Undefined if the process has died during its start. */
  broker: MemoryBroker | undefined;
  readonly #config: MemoryBrokerConfig;

  constructor(pairs: readonly string[]) {
    this.#config = memoryBrokerConfig(["autoCreateTopicEnable=true", "reviveQueueNum=1", ...pairs]);
  }

  /** Starts with the topics `in`, `out` and `audit`. */
  static async open(...pairs: string[]): Promise<Bank> {
    const bank = new Bank(pairs);
    await bank.start();
    for (const topic of ["in", "out", "audit"]) await bank.createTopic(topic);
    return bank;
  }

  async start(): Promise<void> {
    this.broker = await MemoryBroker.start(this.#config, this.files, this.clock);
    await turns(5);
  }

  /** Kills the process, or with `random` cuts the power. */
  die(outageMs: number, random?: SeededRandom): void {
    this.files = random === undefined ? this.files.kill() : this.files.crash(random);
    this.clock = new ManualClock(this.clock.nowMs() + outageMs);
  }

  /** The next write to the log ends after this many bytes, and the broker can't take them back. */
  tearNextWrite(byteCount: number, skip = 0): Fault {
    const { files } = this;
    return files.fail({
      operation: "write",
      path: /commitlog/,
      code: "EIO",
      skip,
      // Read when the write fails. Until then, recovery must be able to truncate.
      get writtenBytes() {
        files.fail({ operation: "truncate", path: /commitlog/, code: "EIO", times: Infinity });
        return byteCount;
      },
    });
  }

  async pass(ms: number): Promise<void> {
    for (; ms > 0; ms -= 500) {
      this.clock.advance(Math.min(ms, 500));
      await turns(6);
    }
  }

  async ask(request: IncomingRequest): Promise<Response | undefined> {
    return await this.broker?.askSoon(request);
  }

  async createTopic(topic: string): Promise<void> {
    const fields = { topic, defaultTopic: "TBW102", readQueueNums: "1", writeQueueNums: "1", perm: "6" };
    const response = await this.ask({
      code: RequestCode.UPDATE_AND_CREATE_TOPIC,
      fields: { ...fields, topicFilterType: "SINGLE_TAG", order: "false" },
    });
    assert.equal(response?.code, ResponseCode.SUCCESS, response?.remark);
  }

  async send(body: string, topic = "in"): Promise<boolean> {
    return (await this.ask(sendRequest({ topic, body })))?.code === ResponseCode.SUCCESS;
  }

  /** Unless a test acknowledges it, each message is also retried. */
  async pop(maxCount = 32, invisibleMs = INVISIBLE_MS): Promise<ReceivedMessage[]> {
    const response = await this.ask({
      code: RequestCode.POP_MESSAGE,
      fields: {
        consumerGroup: GROUP,
        topic: "in",
        queueId: "-1",
        maxMsgNums: `${maxCount}`,
        initMode: "0",
        invisibleTime: `${invisibleMs}`,
        pollTime: "0",
        bornTime: `${this.clock.nowMs()}`,
      },
    });
    return response?.code === ResponseCode.SUCCESS ? messagesOf(bodyBytes(response)) : [];
  }

  /** For a message that was popped alone, and at the current time. */
  async acknowledge({ queueOffset }: ReceivedMessage, invisibleMs: number): Promise<void> {
    const extraInfo = `${queueOffset} ${this.clock.nowMs()} ${invisibleMs} 998 0 broker-a 0 ${queueOffset}`;
    const fields = { consumerGroup: GROUP, topic: "in", queueId: "0", offset: `${queueOffset}`, extraInfo };
    assert.equal((await this.ask({ code: RequestCode.ACK_MESSAGE, fields }))?.code, ResponseCode.SUCCESS);
  }

  /** Those that no commit has consumed. */
  async due(messages: readonly ReceivedMessage[]): Promise<ReceivedMessage[]> {
    const response = await this.#askJms(RequestCode.FIND_JMS_CONSUMED, messages, []);
    const consumed = response?.body === undefined ? [] : decodeIndexes(bodyBytes(response));
    return messages.filter((_, index) => !consumed.includes(index));
  }

  /** @param sends a topic and a body each */
  commit(received: readonly ReceivedMessage[], sends: readonly string[][]): Promise<Response | undefined> {
    return this.#askJms(RequestCode.COMMIT_JMS_TRANSACTION, received, sends);
  }

  /** Commits each message to both `out` and `audit`. */
  transfer(received: readonly ReceivedMessage[]): Promise<Response | undefined> {
    return this.commit(received, received.flatMap((one) => [["out", textOf(one)], ["audit", textOf(one)]]));
  }

  async bodies(topic: string): Promise<string[]> {
    const bodies: string[] = [];
    for (;;) {
      const header = { queueOffset: `${bodies.length}`, maxMsgNums: "32" };
      const response = await this.ask(pullCommand({ group: "TOOLS_CONSUMER", topic, header }));
      if (response!.code === ResponseCode.PULL_NOT_FOUND) return bodies;
      assert.equal(response!.code, ResponseCode.SUCCESS, response!.remark);
      bodies.push(...recordsIn(response!).map(bodyOf));
    }
  }

  #askJms(code: number, received: readonly ReceivedMessage[], sends: readonly string[][]) {
    const body = encodeJmsCommit({
      receipts: received.map((message) => ({ ...message, group: GROUP })),
      sends: sends.map(([topic, text, properties = ""]) => (
        { topic, queueId: 0, bornTimestampMs: 1, properties, body: Buffer.from(text) }
      )),
    });
    return this.ask({ code, body });
  }
}
