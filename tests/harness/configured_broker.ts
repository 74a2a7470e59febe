// SPDX-License-Identifier: Apache-2.0
/** A whole broker in memory, started from configuration keys, for tests of what a key does. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { BrokerOptions, RunningBroker } from "../../src/broker/broker.ts";
import type { AdminPeer } from "../../src/requests/ask.ts";
import type { BrokerSettings } from "../../src/config/broker_settings.ts";
import { encodeJson } from "../../src/protocol/java_json.ts";
import { RequestCode } from "../../src/protocol/request_code.ts";
import { ResponseCode } from "../../src/protocol/response_code.ts";
import type { Response } from "../../src/remoting/command.ts";
import { ManualClock } from "./manual_clock.ts";
import { MemoryBroker, memoryBrokerConfig } from "./memory_broker.ts";
import { bodyBytes, type IncomingRequest, MemoryConnection } from "./memory_connection.ts";
import { MemoryFiles } from "./memory_files.ts";
import { type Sending, sendRequest } from "./requests.ts";
import { turns } from "./until.ts";

type OptionsOf = (settings: BrokerSettings) => Partial<BrokerOptions>;

export class ConfiguredBroker {
  readonly clock = new ManualClock();
  files = new MemoryFiles({ nowMs: () => this.clock.nowMs() });
  #broker!: MemoryBroker;

  constructor(readonly pairs: readonly string[], readonly optionsOf?: OptionsOf) {}

  async start(): Promise<void> {
    const config = memoryBrokerConfig(["namesrvAddr=", ...this.pairs]);
    const options = this.optionsOf?.(config.settings);
    this.#broker = (await MemoryBroker.start(config, this.files, this.clock, options))!;
  }

  stop(): Promise<void> {
    return this.#broker.stop();
  }

  get running(): RunningBroker {
    return this.#broker.running;
  }

  get admin(): AdminPeer {
    const peer = { request: (request: IncomingRequest) => this.ask(request) };
    return { address: "", timeoutMs: 0, peer } as unknown as AdminPeer;
  }

  async ask(request: IncomingRequest, connection?: MemoryConnection): Promise<Response> {
    return (await this.#broker.ask(request, connection))!;
  }

  /** The text of a response that must succeed. */
  async text(request: IncomingRequest): Promise<string> {
    const response = await this.ask(request);
    assert.equal(response.code, ResponseCode.SUCCESS, response.remark);
    return new TextDecoder().decode(bodyBytes(response));
  }

  /** Sends a message that must be accepted, by default to the topic `T`. */
  async send(sending: Partial<Sending> = {}): Promise<Response> {
    const response = await this.ask(sendRequest({ topic: "T", ...sending }));
    assert.equal(response.code, ResponseCode.SUCCESS, response.remark);
    return response;
  }

  /** Registers a push consumer of the group `G` and the topic `T`. @returns its connection */
  async join(clientId: string, subscription: object = {}): Promise<MemoryConnection> {
    const consumer = {
      groupName: "G",
      consumeType: "CONSUME_PASSIVELY",
      messageModel: "CLUSTERING",
      subscriptionDataSet: [{ topic: "T", subString: "*", subVersion: 1, ...subscription }],
    };
    const body = encodeJson({ clientID: clientId, consumerDataSet: [consumer] });
    const connection = new MemoryConnection();
    const response = await this.ask({ code: RequestCode.HEART_BEAT, body }, connection);
    assert.equal(response.code, ResponseCode.SUCCESS, response.remark);
    return connection;
  }

  /** Lets time pass in steps, between which the broker finishes its work. */
  async pass(ms: number, stepMs = 250): Promise<void> {
    for (let leftMs = ms; leftMs > 0; leftMs -= stepMs) {
      await turns(10);
      this.clock.advance(Math.min(leftMs, stepMs));
    }
    await turns(20);
  }
}

/** @param pairs `key=value` in Apache's names */
export async function withBroker(
  pairs: readonly string[],
  run: (broker: ConfiguredBroker) => Promise<void>,
  optionsOf?: OptionsOf,
): Promise<void> {
  const broker = new ConfiguredBroker(pairs, optionsOf);
  await broker.start();
  try {
    await run(broker);
  } finally {
    await broker.stop();
  }
}

export function brokerTest(name: string, ...given: Parameters<typeof withBroker>): void {
  test(name, { timeout: 120_000 }, () => withBroker(...given));
}
