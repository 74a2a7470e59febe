// SPDX-License-Identifier: Apache-2.0
/** An application that keeps sending, and remembers what the cluster has acknowledged. */
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { messageOf } from "../../../../src/base/message_of.ts";
import { Producer, type ProducerOptions } from "../../../../src/client/mod.ts";
import { until } from "../../../harness/until.ts";
import { PATIENCE_MS } from "../../../harness/processes/child.ts";

const PAUSE_MS = 200;

export class Ledger {
  readonly acknowledged: string[] = [];
  /** Otherwise the producer tries a send three times at once, like a stock client. A busy machine needs longer. */
  waitsForMaster = false;
  readonly #failures: string[] = [];
  #sentCount = 0;
  #isFailing = false;
  #stop: (() => Promise<void>) | undefined;

  async start(connection: Pick<ProducerOptions, "nameServers" | "credentials" | "tls">): Promise<void> {
    await this.stop();
    const failoverTimeoutMs = this.waitsForMaster ? undefined : 0;
    const producer = new Producer({ ...connection, group: "shop", timeoutMs: 20_000, failoverTimeoutMs });
    let isStopped = false;
    const sending = (async () => {
      while (!isStopped) {
        await this.#send(producer, `order-${++this.#sentCount}`);
        await setTimeout(PAUSE_MS);
      }
    })();
    this.#stop = async () => {
      isStopped = true;
      await sending;
      await producer.stop();
    };
    await this.untilServed();
  }

  async stop(): Promise<void> {
    await this.#stop?.();
    this.#stop = undefined;
  }

  async untilServed(): Promise<void> {
    const count = this.acknowledged.length + 3;
    await until(() => this.acknowledged.length >= count, PATIENCE_MS)
      .catch(() => assert.fail(`no send is acknowledged: ${this.#failures.at(-1)}`));
  }

  async withoutFailedSend<T>(run: () => Promise<T>): Promise<T> {
    await this.untilServed();
    const count = this.#failures.length;
    const result = await run();
    await this.untilServed();
    assert.deepEqual(this.#failures.slice(count), []);
    return result;
  }

  async #send(producer: Producer, body: string): Promise<void> {
    try {
      const { status } = await producer.send({ topic: "orders", body });
      if (status === "SEND_OK") this.acknowledged.push(body);
      else this.#onFailure(`${body}: ${status}`);
      this.#isFailing = status !== "SEND_OK";
    } catch (error) {
      this.#onFailure(`${body}: ${messageOf(error)}`);
    }
  }

  #onFailure(text: string): void {
    if (!this.#isFailing) console.log(`Sends fail from here on. ${text}`);
    this.#isFailing = true;
    this.#failures.push(text);
  }
}
