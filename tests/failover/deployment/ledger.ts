// SPDX-License-Identifier: Apache-2.0
/** An application that keeps sending, and remembers what the cluster has acknowledged. */
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { messageOf } from "../../../src/base/message_of.ts";
import { Producer, type ProducerOptions } from "../../../src/client/mod.ts";
import { until } from "../../harness/until.ts";
import { PATIENCE_MS } from "../../interop/child.ts";

const PAUSE_MS = 200;

export class Ledger {
  readonly acknowledged: string[] = [];
  readonly #failures: string[] = [];
  #sentCount = 0;
  #stop: (() => Promise<void>) | undefined;

  /** Like a stock client, the producer tries a send three times, and does not wait for a master. */
  async start(connection: Pick<ProducerOptions, "nameServers" | "credentials" | "tls">): Promise<void> {
    await this.stop();
    const producer = new Producer({ ...connection, group: "shop", timeoutMs: 20_000, failoverTimeoutMs: 0 });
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
    } catch (error) {
      this.#onFailure(`${body}: ${messageOf(error)}`);
    }
  }

  #onFailure(text: string): void {
    console.log(`A send has failed. ${text}`);
    this.#failures.push(text);
  }
}
