// SPDX-License-Identifier: Apache-2.0
/** Short retentions and times to live, as consumers and operators see them. The wall clock is moved by hand. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { adminPeer, ask } from "../../../src/requests/ask.ts";
import { PopApi, type Popped } from "../../../src/requests/pop_api.ts";
import { sendBackRequest } from "../../../src/protocol/headers/send.ts";
import { offsetMessageId } from "../../../src/protocol/message/message_id.ts";
import { decodeRecords } from "../../../src/protocol/message/records.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { Rmq } from "../../cli/admin/rmq.ts";
import { type BrokerSet, newBrokerSet, positionAt } from "../../harness/broker_set.ts";
import { eventually } from "../../harness/until.ts";
import { aheadClock } from "./steps.ts";

const MINUTE_MS = 60_000;
const textOf = ({ body }: { body: Uint8Array }) => Buffer.from(body).toString();
const textsOf = (popped: readonly Popped[]) => popped.map(({ message }) => textOf(message));

/** A broker with the topic `T`, of one queue, and the group `g`. */
class Stage {
  readonly rmq: Rmq;
  readonly #client = new RemotingClient();
  readonly pops = new PopApi("g", "T");
  readonly peer;
  readonly #clock = aheadClock();

  constructor(readonly set: BrokerSet) {
    this.rmq = new Rmq(set.nameServer.address);
    this.peer = adminPeer(this.#client, set.master.address, 60_000);
  }

  static with(topicOptions: readonly string[], run: (stage: Stage) => Promise<void>) {
    return async () => {
      const stage = new Stage(await newBrokerSet("messageDelayLevel=1s"));
      try {
        await stage.start();
        await stage.rmq.ok("topic", "create", "T", "-q", "1", ...topicOptions);
        await stage.rmq.ok("group", "create", "g");
        await run(stage);
      } finally {
        stage.#client.close();
        await stage.set.stop();
      }
    };
  }

  start(): Promise<void> {
    const options = { givesUpSlaveLog: false, clock: this.#clock };
    return this.set.master.start(options);
  }

  pass(minutes: number): void {
    this.#clock.aheadMs += minutes * MINUTE_MS;
  }

  async send(body: string, ...options: string[]): Promise<void> {
    await this.rmq.ok("message", "send", "T", body, "--key", body, ...options);
  }

  async pull(topic = "T", offset = 0) {
    const { code, body, fields } = await this.set.pull(this.set.master, "g", topic, offset);
    const records = decodeRecords(body ? [body] : []);
    return { code, records, texts: records.map(textOf), next: Number(fields?.nextBeginOffset) };
  }

  pop(isOrderly = false): Promise<Popped[]> {
    return this.pops.pop(this.peer, {
      brokerName: "broker-a",
      subscription: { expressionType: "TAG", subString: "*" },
      from: "first",
      maxCount: 32,
      invisibleMs: 600 * MINUTE_MS,
      waitMs: 0,
      nowMs: this.#clock.nowMs(),
      isOrderly,
    });
  }

  async sendBack(offset: number, delayLevel: number): Promise<void> {
    const back = { offset, group: "g", delayLevel, unitMode: false } as Parameters<
      typeof sendBackRequest.encode
    >[0];
    await ask(this.peer, RequestCode.CONSUMER_SEND_MSG_BACK, sendBackRequest.encode(back));
  }

  stored(topic: string, count: number): Promise<unknown> {
    return eventually(async () => await this.set.master.admin.maxOffset(topic, 0).catch(() => 0) === count);
  }

  async lostCount(): Promise<number | undefined> {
    const { body } = await ask(this.peer, RequestCode.GET_BROKER_HEALTH);
    const { symptoms } = JSON.parse(textOf({ body: body! }));
    return symptoms.find(({ kind }: { kind: string }) => kind === "expired")?.count;
  }
}

const ONE_HOUR = ["--retention", "1h"];

test(
  "a consumer that is behind goes on at the first young message, and the tools agree",
  Stage.with(ONE_HOUR, async (stage) => {
    const { rmq, set: { master } } = stage;
    for (const body of ["a", "b", "c"]) await stage.send(body);
    const [{ storeHost, physicalOffset }] = (await stage.pull()).records;
    assert.equal((await master.admin.queryByKey("T", "a")).length, 1);
    await rmq.ok("offset", "reset", "g", "T", "--to", "earliest", "--yes");
    stage.pass(40);
    await stage.send("young");
    stage.pass(21);

    assert.equal((await rmq.json("group", "lag", "g")).lag, 1);
    assert.equal((await rmq.json("topic", "stats", "T")).messages, 1);
    assert.deepEqual((await stage.pull()).texts, ["young"]);
    assert.deepEqual(await master.admin.queryByKey("T", "a"), []);
    await assert.rejects(master.admin.viewMessage(offsetMessageId(storeHost, physicalOffset)));
    assert.ok(await master.api.record(physicalOffset), "a slave can still compare its log");
    assert.match(await rmq.ok("topic", "show", "T"), /Retention +1h\n[^]*reserve\.time=1\b/);
    assert.equal(await stage.lostCount(), 3);

    await master.stop();
    await stage.start();
    assert.equal(await stage.lostCount(), 3);
    stage.pass(60);
    const { code, next } = await stage.pull();
    assert.deepEqual([code, next, await stage.lostCount()], [ResponseCode.PULL_RETRY_IMMEDIATELY, 4, 4]);
  }),
);

for (const isOrderly of [false, true]) {
  test(
    `${isOrderly ? "an ordered" : "a"} pop may finish what expires in its hands, and gets none of it again`,
    Stage.with(ONE_HOUR, async (stage) => {
      const { pops, peer } = stage;
      for (const body of ["acked", "batched", "failed"]) await stage.send(body);
      const [acked, batched, failed] = await stage.pop(isOrderly);
      await stage.send("unread");
      stage.pass(61);
      await stage.send("young");
      assert.equal((await stage.rmq.json("topic", "stats", "T")).messages, 1);
      await pops.ack(peer, await pops.changeInvisibleTime(peer, acked.receipt, 600 * MINUTE_MS));
      await pops.ackBatch(peer, [batched.receipt]);
      await pops.changeInvisibleTime(peer, failed.receipt, 0);
      let popped: Popped[] = [];
      await eventually(async () => (popped = await stage.pop(isOrderly)).length > 0);
      assert.deepEqual(textsOf(popped), ["young"]);
      await pops.ack(peer, popped[0].receipt);
      await eventually(async () => await positionAt(stage.set.master, "T", "g") === 5);
      assert.deepEqual([await stage.pop(isOrderly), await stage.lostCount()], [[], 1]);
    }),
  );
}

for (
  const [what, ofTopic, ofMessage] of [["retention", ONE_HOUR, []], ["time to live", [], ["--ttl", "1h"]]]
) {
  test(
    `retries end with their original's ${what}, and dead letters with their group's`,
    Stage.with(ofTopic as string[], async (stage) => {
      await stage.rmq.ok("group", "update", "g", "--dlq-retention", "2h");
      assert.match(await stage.rmq.ok("group", "show", "g"), /DLQ-RETENTION\n.* 2h\n/);
      assert.equal((await stage.rmq.json("group", "show", "g")).dlqRetentionMs, 120 * MINUTE_MS);
      await stage.send("m", ...ofMessage);
      const [{ message: { physicalOffset }, receipt }] = await stage.pop();
      stage.pass(40);
      await stage.pops.changeInvisibleTime(stage.peer, receipt, 0);
      await stage.sendBack(physicalOffset, 1);
      await stage.sendBack(physicalOffset, -1);
      const copyTopics = ["%RETRY%g_T", "%RETRY%g", "%DLQ%g"];
      for (const topic of copyTopics) await stage.stored(topic, 1);
      const copies = () => Promise.all(copyTopics.map(async (topic) => (await stage.pull(topic)).texts));
      assert.deepEqual(await copies(), [["m"], ["m"], ["m"]]);
      stage.pass(21);
      assert.deepEqual([await copies(), await stage.pop()], [[[], [], ["m"]], []]);
      assert.doesNotMatch((await stage.pull("%DLQ%g")).records[0].properties, /EXPIRES_AT_MS/);
      stage.pass(100);
      assert.deepEqual(await copies(), [[], [], []]);
    }),
  );
}

test(
  "an expired message is skipped among others, also after a delay, and the tools say what became of it",
  Stage.with([], async (stage) => {
    const { rmq } = stage;
    await stage.send("short", "--ttl", "1m");
    await stage.send("forever");
    await stage.send("long", "--ttl", "1d");
    await stage.send("delayed", "--ttl", "1m", "--delay", "1");
    await rmq.ok("offset", "reset", "g", "T", "--to", "earliest", "--yes");
    stage.pass(2);
    await stage.stored("T", 4);
    const { texts, next } = await stage.pull();
    assert.deepEqual([texts, next], [["forever", "long"], 4]);
    assert.match(await rmq.ok("message", "find", "short"), /Its time to live end[^]*g +expired: at /);
    assert.deepEqual(textsOf(await stage.pop()), ["forever", "long"]);
    assert.match(
      await rmq.ok("message", "find", "short"),
      /g +passed: acknowledged, unless it expired first/,
    );
  }),
);

test(
  "invalid times are refused, and a shorter retention must be confirmed",
  Stage.with(["--retention", "30d"], async ({ rmq }) => {
    const complaint = async (...args: string[]) => (await rmq.run(args)).err;
    assert.match(await complaint("topic", "update", "T", "--retention", "30"), /takes default or a duration/);
    assert.match(
      await complaint("topic", "update", "T", "--attribute", "reserve.time=1ms", "--yes"),
      /hours/,
    );
    assert.match(await complaint("message", "send", "T", "x", "--ttl", "0s"), /--ttl takes a duration/);
    assert.match(
      await complaint("message", "send", "T", "x", "--property", "TTL_MS=1s"),
      /positive number of ms/,
    );
    const compacted = ["--attribute", "cleanup.policy=COMPACTION"];
    assert.match(
      await complaint("topic", "create", "C", ...compacted, ...ONE_HOUR),
      /not for compacted topics/,
    );
    for (const shorter of ["1d", "default"]) {
      assert.match(await complaint("topic", "update", "T", "--retention", shorter), /--yes/);
    }
    await rmq.ok("topic", "update", "T", "--retention", "default", "--yes");
    assert.match(await rmq.ok("topic", "show", "T"), /Retention +default/);
  }),
);
