// SPDX-License-Identifier: Apache-2.0
/** The life of lite topics over remoting, on a disk in memory and a manual clock. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { AdminPeer } from "../../../../src/requests/ask.ts";
import { encodeLiteChanges } from "../../../../src/protocol/bodies/lite_subscription.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { createLiteGroup, createTopic, LITE_TOPICS } from "../../grpc/world.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryBroker, type MemoryBrokerConfig, memoryBrokerConfig } from "../../../harness/memory_broker.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { bodyOf, propertiesOf, pullCommand, recordsIn, sendRequest } from "../../../harness/requests.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { turns } from "../../../harness/until.ts";

const CONFIG = memoryBrokerConfig([
  ...LITE_TOPICS,
  ...["flushDiskType=SYNC_FLUSH", "timerWheelEnable=false", "minLiteTTl=0", "liteTtlCheckInterval=70000"],
]);

class World {
  readonly clock = new ManualClock();
  files = new MemoryFiles();
  broker!: MemoryBroker;

  constructor(readonly config: MemoryBrokerConfig) {}

  static async open(config = CONFIG): Promise<World> {
    const world = new World(config);
    await world.start();
    await world.createParent();
    await createLiteGroup(world.admin, "g", "t");
    return world;
  }

  get admin(): AdminPeer {
    return {
      address: "",
      timeoutMs: 0,
      peer: { request: (request) => this.broker.ask(request) },
    } as AdminPeer;
  }

  async start(): Promise<void> {
    this.broker = (await MemoryBroker.start(this.config, this.files, this.clock))!;
  }

  createParent(): Promise<void> {
    return createTopic(this.admin, "t", "LITE", 1, { "+lite.topic.expiration": "1" });
  }

  async ask(code: number, fields: Record<string, string>, body?: Uint8Array) {
    const response = (await this.broker.ask({ code, fields, body }))!;
    assert.ok([ResponseCode.SUCCESS, ResponseCode.POLLING_TIMEOUT].includes(response.code), response.remark);
    return response;
  }

  /** A body such as `a1` goes to the lite topic `a`. */
  async send(...bodies: string[]): Promise<void> {
    for (const text of bodies) {
      const { code, fields, body } = sendRequest({
        topic: "t",
        body: text,
        properties: { __LITE_TOPIC: text[0] },
      });
      await this.ask(code, fields, body!);
    }
    await turns(10);
  }

  /** Subscribes to `a` and `b`, pops and acknowledges. */
  async consume(): Promise<string[]> {
    const change = {
      action: "COMPLETE_ADD",
      clientId: "c",
      group: "g",
      topic: "t",
      liteTopicSet: ["a", "b"],
    } as const;
    await this.ask(RequestCode.LITE_SUBSCRIPTION_CTL, {}, encodeLiteChanges([change]));
    const names = { topic: "t", consumerGroup: "g" };
    const popped = await this.ask(RequestCode.POP_LITE_MESSAGE, {
      ...names,
      clientId: "c",
      maxMsgNum: "32",
      invisibleTime: "10000",
      pollTime: "0",
    });
    for (const record of recordsIn(popped)) {
      const { __LITE_TOPIC: liteTopic, INNER_MULTI_QUEUE_OFFSET: offset } = propertiesOf(record);
      const extraInfo = `0 ${popped.fields!.popTime} 10000 999 0 broker-a 0 ${offset}`;
      await this.ask(RequestCode.ACK_MESSAGE, { ...names, queueId: "0", offset, extraInfo, liteTopic });
    }
    return recordsIn(popped).map(bodyOf).sort();
  }

  async childCount(): Promise<number> {
    const { body } = await this.ask(RequestCode.GET_PARENT_TOPIC_INFO, { topic: "t" });
    return JSON.parse(new TextDecoder().decode(body as Uint8Array)).liteTopicCount;
  }

  async pass(seconds: number): Promise<void> {
    this.clock.advance(seconds * 1000);
    await turns(100);
  }
}

test("a lite topic without new messages expires, and can start again", async () => {
  const world = await World.open();
  await world.send("a1", "a2", "b1");
  assert.deepEqual(await world.consume(), ["a1", "a2", "b1"]);
  await world.pass(30);
  await world.send("b2");
  await world.pass(41);
  assert.equal(await world.childCount(), 1);
  await world.send("a3");
  assert.deepEqual(await world.consume(), ["a3", "b2"]);
  const pull = pullCommand({ group: "g", topic: "t", header: { liteTopic: "a", subscription: "*" } });
  assert.deepEqual(recordsIn(await world.ask(pull.code, pull.fields)).map(bodyOf), ["a3"]);
  await world.broker.stop();
});

test("a message that arrives during the expiry keeps its lite topic", async () => {
  const world = await World.open();
  await world.send("a1");
  await world.consume();
  await world.pass(69);
  const hold = world.files.holdSyncs();
  await world.pass(2);
  const sending = world.send("a2");
  await turns(10);
  hold.release();
  await sending;
  await turns(100);
  assert.deepEqual(await world.consume(), ["a2"]);
  await world.broker.stop();
});

test("a parent that is created again has none of its former messages", async () => {
  const world = await World.open();
  await world.send("a1", "b1");
  await world.ask(RequestCode.DELETE_TOPIC_IN_BROKER, { topic: "t" });
  await world.createParent();
  await world.send("a2");
  assert.deepEqual(await world.consume(), ["a2"]);
  await world.broker.stop();
});

test("a power cut at any write of an expiry hides no later message", async () => {
  for (let change = 1, isCut = true; isCut; change++) {
    const world = await World.open();
    await world.send("a1", "a2", "b1");
    await world.consume();
    await world.pass(69);
    world.files.dieAt(world.files.changeCount + change);
    await world.pass(2);
    isCut = world.files.isDead;
    if (!isCut) {
      world.files.dieAt(Infinity);
      await world.send("a3");
    }
    world.files = world.files.crash(new SeededRandom(change));
    await world.start();
    await world.send("a4", "b2");
    const expected = isCut ? ["a4", "b2"] : ["a3", "a4", "b2"];
    assert.deepEqual((await world.consume()).filter((body) => !["a1", "a2", "b1"].includes(body)), expected);
    await world.broker.stop();
  }
});

test("a power cut does not undo the rewind of a subscription", async () => {
  for (let seed = 0; seed < 4; seed++) {
    const world = await World.open(memoryBrokerConfig([...LITE_TOPICS, "timerWheelEnable=false"]));
    await world.send("a1");
    assert.deepEqual(await world.consume(), ["a1"]);
    await world.pass(11);
    const rewind = encodeLiteChanges([{
      action: "PARTIAL_ADD",
      clientId: "c",
      group: "g",
      topic: "t",
      liteTopicSet: ["a"],
      offsetOption: { type: "OFFSET", value: 0 },
    }]);
    await world.ask(RequestCode.LITE_SUBSCRIPTION_CTL, {}, rewind);
    world.files = world.files.crash(new SeededRandom(seed));
    await world.start();
    assert.deepEqual(await world.consume(), ["a1"]);
    await world.broker.stop();
  }
});
