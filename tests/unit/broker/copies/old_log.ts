// SPDX-License-Identifier: Apache-2.0
/** A whole broker in memory, whose old log files a test has deleted. Its topic is T, and the group G pops. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { decodeBrokerHealth } from "../../../../src/protocol/bodies/broker_health.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryBroker, memoryBrokerConfig, turnEnds } from "../../../harness/memory_broker.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { PopRequests } from "../../../harness/pop_requests.ts";
import { sendRequest } from "../../../harness/requests.ts";

export const HOUR_MS = 3_600_000;
export const DAY_MS = 24 * HOUR_MS;

const FILE_BYTES = 65_536;
const PAIRS = [
  ...[
    `mappedFileSizeCommitLog=${FILE_BYTES}`,
    "cleanResourceInterval=1000",
    "deleteCommitLogFilesInterval=0",
  ],
  ...["flushConsumeQueueThoroughInterval=1000", "messageDelayLevel=1s 1d 7d", "recallMessageEnable=true"],
  "transactionTimeOut=1000",
];

type Fields = Record<string, string>;

/** A periodic timer runs once after a jump, and not once for each period. */
class JumpingClock extends ManualClock {
  override every(periodMs: number, callback: () => void) {
    const run = () => {
      timer = this.after(periodMs, run);
      callback();
    };
    let timer = this.after(periodMs, run);
    return { cancel: () => timer.cancel() };
  }
}

export class OldLog {
  clock = new JumpingClock();
  files = new MemoryFiles({ nowMs: () => this.clock.nowMs() });
  usedPercent = 10;
  readonly requests = Object.assign(new PopRequests("", "broker-a"), {
    ask: async (code: number, fields: Fields, body?: Uint8Array) => {
      const response = (await this.#broker!.ask({ code, fields, body }))!;
      return { ...response, body: response.body ? Buffer.concat([response.body].flat()) : null };
    },
  }) as PopRequests;
  #broker: MemoryBroker | undefined;
  #lastFilled = "";

  private constructor(readonly pairs: string[]) {}

  static async open(...pairs: string[]): Promise<OldLog> {
    const log = new OldLog([...PAIRS, ...pairs]);
    await log.restart();
    return log;
  }

  /** @param files what a crash has left; without them, the broker stops cleanly */
  async restart(files?: MemoryFiles, ...pairs: string[]): Promise<void> {
    if (files === undefined) await this.#broker?.stop();
    this.files = files ?? this.files;
    this.files.space = () => {
      const freeBytes = (100 - this.usedPercent) * 1e6;
      return { totalBytes: 1e8, freeBytes, usableBytes: freeBytes };
    };
    this.clock = new JumpingClock(this.clock.nowMs());
    this.#broker = await MemoryBroker.start(
      memoryBrokerConfig([...this.pairs, ...pairs]),
      this.files,
      this.clock,
    );
    await this.skip(0);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.requests.close();
    await this.#broker!.stop();
  }

  async ask(code: number, fields: Fields, body: string | Uint8Array = "") {
    const response = await this.requests.ask(code, fields, Buffer.from(body));
    assert.equal(response.code, 0, response.remark);
    return response;
  }

  async send(body: string, properties: Fields = {}, topic = "T"): Promise<Fields> {
    const header = { bornTimestamp: `${this.clock.nowMs()}`, sysFlag: properties.TRAN_MSG ? "4" : "0" };
    const request = sendRequest({
      topic,
      body,
      header,
      properties: { UNIQ_KEY: body.slice(0, 9), ...properties },
    });
    return (await this.ask(request.code, request.fields, request.body)).fields!;
  }

  async recall({ recallHandle }: Fields): Promise<void> {
    await this.ask(RequestCode.RECALL_MESSAGE, { topic: "T", recallHandle });
  }

  async pop(invisibleMs: number, header: Fields = {}) {
    const times = { invisibleTime: `${invisibleMs}`, bornTime: `${this.clock.nowMs()}` };
    return (await this.requests.pop("T", "G", { ...times, ...header })).messages;
  }

  /** Pops and acknowledges all that is visible. @returns the sorted bodies */
  async drain(): Promise<string[]> {
    const popped = await this.pop(HOUR_MS);
    for (const message of popped) await this.requests.ack(message, "G");
    return popped.map(({ body }) => body).sort();
  }

  /** Commits each open transaction, as its producer would at a check. */
  async commitOpen(): Promise<void> {
    const { messages } = await this.#json(RequestCode.LIST_WAITING_MESSAGES, {
      state: "undecided",
      maxCount: "9",
    });
    for (const { place, messageId } of messages) {
      await this.ask(RequestCode.END_TRANSACTION, {
        producerGroup: "P",
        tranStateTableOffset: `${place.queueOffset}`,
        commitLogOffset: `${place.physicalOffset}`,
        commitOrRollback: "8",
        msgId: messageId,
      });
    }
  }

  async waitingCounts() {
    const { topics: [{ scheduled, undecided }] } = await this.#json(RequestCode.GET_TOPIC_EXTRAS);
    return { scheduled, undecided };
  }

  async statusOf(consumerGroup: string) {
    return (await this.#json(RequestCode.GET_GROUP_STATUS, { consumerGroup })).groups[0];
  }

  async countOf(topic: string): Promise<number> {
    return Number((await this.ask(RequestCode.GET_MAX_OFFSET, { topic, queueId: "0" })).fields!.offset);
  }

  async health() {
    return decodeBrokerHealth((await this.ask(RequestCode.GET_BROKER_HEALTH, {})).body);
  }

  /** Fills the current log file. */
  async fill(): Promise<void> {
    this.#lastFilled = this.#fileNames.at(-1)!;
    while (this.#fileNames.at(-1) === this.#lastFilled) {
      await this.send("f".repeat(FILE_BYTES / 4), {}, "filler");
    }
    await this.skip(10_000);
  }

  /** Whether the file that was last filled is gone. */
  get isDeleted(): boolean {
    return !this.#fileNames.includes(this.#lastFilled);
  }

  /** Keeps the disk this full until that file is gone, or the process dies. */
  async deleteAt(usedPercent: number): Promise<void> {
    this.usedPercent = usedPercent;
    for (let count = 0; !this.files.isDead && !this.isDeleted; count++) {
      assert.ok(count < 100, "the log file stays");
      await this.#tick();
    }
    this.usedPercent = 10;
    await this.skip(0);
  }

  /** Jumps ahead, and then lets the broker work for some seconds. */
  async skip(ms: number): Promise<void> {
    this.clock.holdUp(ms);
    for (let count = 0; count < 8 && !this.files.isDead; count++) await this.#tick();
  }

  async #tick(): Promise<void> {
    this.clock.advance(500);
    for (let count = 0; count < 30; count++) await turnEnds();
  }

  get #fileNames(): string[] {
    return this.files.list("/store/commitlog").sort();
  }

  async #json(code: number, fields: Fields = {}) {
    return JSON.parse(`${Buffer.from((await this.ask(code, { topic: "T", ...fields })).body!)}`);
  }
}
