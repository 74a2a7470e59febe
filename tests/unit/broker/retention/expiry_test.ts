// SPDX-License-Identifier: Apache-2.0
/** Short retentions and times to live, as consumers and operators see them. The wall clock is moved by hand. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { adminPeer, ask } from "../../../../src/requests/ask.ts";
import { PopApi, type Popped } from "../../../../src/requests/pop_api.ts";
import { sendBackRequest } from "../../../../src/protocol/headers/send.ts";
import { offsetMessageId } from "../../../../src/protocol/message/message_id.ts";
import { decodeRecords } from "../../../../src/protocol/message/records.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { RemotingClient } from "../../../../src/remoting/client.ts";
import { Rmq } from "../../cli/admin/rmq.ts";
import { type BrokerSet, newBrokerSet, positionAt } from "../../../harness/broker_set.ts";
import { eventually } from "../../../harness/until.ts";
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

  async symptom(wanted: string): Promise<{ count: number; retentionMs?: number } | undefined> {
    const { body } = await ask(this.peer, RequestCode.GET_BROKER_HEALTH);
    const { symptoms } = JSON.parse(textOf({ body: body! }));
    return symptoms.find(({ kind }: { kind: string }) => kind === wanted);
  }

  async lostCount(): Promise<number | undefined> {
    return (await this.symptom("expired"))?.count;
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

test(
  "a retry ends with its time to live, also in a topic that is kept for longer",
  Stage.with(["--retention", "30d"], async (stage) => {
    await stage.send("m", "--ttl", "1h");
    const [{ message: { physicalOffset }, receipt }] = await stage.pop();
    await stage.pops.changeInvisibleTime(stage.peer, receipt, 0);
    await stage.sendBack(physicalOffset, 1);
    for (const topic of ["%RETRY%g_T", "%RETRY%g"]) await stage.stored(topic, 1);
    stage.pass(59);
    assert.deepEqual((await stage.pull("%RETRY%g")).texts, ["m"]);
    stage.pass(2);
    assert.deepEqual([(await stage.pull("%RETRY%g")).texts, await stage.pop()], [[], []]);
  }),
);

test(
  "a change of the dead letters' retention applies at once",
  Stage.with([], async (stage) => {
    await stage.send("m");
    await stage.sendBack((await stage.pull()).records[0].physicalOffset, -1);
    await stage.stored("%DLQ%g", 1);
    stage.pass(90);
    for (const [retention, texts] of [["1h", []], ["2h", ["m"]], ["1h", []], ["default", ["m"]]] as const) {
      await stage.rmq.ok("group", "update", "g", "--dlq-retention", retention);
      assert.deepEqual((await stage.pull("%DLQ%g")).texts, texts, retention);
    }
  }),
);

for (const [retention, hours] of [["10h", 10], ["30d", 720]] as const) {
  test(
    `the warning of expiry follows the topic's retention of ${retention}`,
    Stage.with(["--retention", retention], async (stage) => {
      await stage.send("m");
      await stage.rmq.ok("offset", "reset", "g", "T", "--to", "earliest", "--yes");
      stage.pass(hours * 60 * 0.4);
      assert.equal(await stage.symptom("nearExpiry"), undefined);
      stage.pass(hours * 60 * 0.55);
      assert.equal((await stage.symptom("nearExpiry"))?.retentionMs, hours * 60 * MINUTE_MS);
    }),
  );
}

test(
  "an application's own TTL_MS and EXPIRES_AT_MS stay, also in a retry",
  Stage.with([], async (stage) => {
    const own = ["TTL_MS=0", "TTL_MS=30s", "TTL_MS=-1", "EXPIRES_AT_MS=0", "EXPIRES_AT_MS=never"];
    for (const property of own) await stage.send("m", "--property", property);
    stage.pass(1);
    const { records } = await stage.pull();
    assert.deepEqual(
      records.map(({ properties }, at) => properties.includes(own[at].replace("=", "\x01"))),
      own.map(() => true),
    );
    await stage.rmq.ok("topic", "update", "T", "--retention", "30d");
    await stage.sendBack(records[1].physicalOffset, 1);
    await stage.stored("%RETRY%g", 1);
    assert.ok((await stage.pull("%RETRY%g")).records[0].properties.includes("TTL_MS\x0130s"));
  }),
);

test(
  "a message whose time to live ends before its delay is refused, unless it is a retry",
  Stage.with([], async ({ set }) => {
    const send = (properties: Record<string, string>, topic = "T") =>
      set.send(set.master, topic, { properties }).then(({ code, remark }) => remark ?? code, String);
    const inAnHour = String(Date.now() + 60 * MINUTE_MS);
    const delays = [{ DELAY: "1" }, { TIMER_DELAY_SEC: "60" }, { TIMER_DELIVER_MS: inAnHour }];
    for (const delay of delays) {
      assert.match(`${await send({ ...delay, TTL_MS: "1000" })}`, /time to live ends .*before its delay/);
      assert.equal(await send({ ...delay, TTL_MS: "7200000" }), ResponseCode.SUCCESS);
    }
    const half = { TRAN_MSG: "true", PGROUP: "p", TIMER_DELAY_SEC: "60", TTL_MS: "1000" };
    assert.match(`${await send(half)}`, /time to live ends/);
    assert.equal(await send({ DELAY: "1", EXPIRES_AT_MS: "1" }, "%RETRY%g"), ResponseCode.SUCCESS);
  }),
);

test(
  "retries follow a change of their topic's retention, also when they are retried again",
  Stage.with(ONE_HOUR, async (stage) => {
    await stage.send("m");
    const [{ message: { physicalOffset }, receipt }] = await stage.pop();
    await stage.pops.changeInvisibleTime(stage.peer, receipt, 0);
    await stage.sendBack(physicalOffset, 1);
    for (const topic of ["%RETRY%g_T", "%RETRY%g"]) await stage.stored(topic, 1);
    stage.pass(50);
    await stage.sendBack((await stage.pull("%RETRY%g")).records[0].physicalOffset, 1);
    await stage.stored("%RETRY%g", 2);
    await stage.rmq.ok("topic", "update", "T", "--retention", "2h");
    const copies = async () => [(await stage.pull("%RETRY%g_T")).texts, (await stage.pull("%RETRY%g")).texts];
    stage.pass(69);
    assert.deepEqual(await copies(), [["m"], ["m", "m"]]);
    stage.pass(2);
    assert.deepEqual(await copies(), [[], []]);
  }),
);
