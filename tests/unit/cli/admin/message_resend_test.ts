// SPDX-License-Identifier: Apache-2.0
/** `rmq message resend`, with the store of a master whose slave was promoted without the latest messages. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { SystemTopic } from "../../../../src/protocol/topic_name.ts";
import { messagesOf } from "../../../../src/requests/received_message.ts";
import { firstLogFile, rotText } from "../../../harness/bad_sector.ts";
import { type BrokerSet, newBrokerSet } from "../../../harness/broker_set.ts";
import { eventually } from "../../../harness/until.ts";
import { Rmq } from "./rmq.ts";

const PATIENT = { timeout: 120_000 };

class Scene {
  readonly rmq: Rmq;

  constructor(readonly set: BrokerSet) {
    this.rmq = new Rmq(set.nameServer.address);
  }

  /** The message's ID is its body, unless `properties` has another. */
  async send(body: string, properties: Record<string, string> = {}, topic = "T") {
    const answer = await this.set.send(this.set.master, topic, {
      body,
      properties: { UNIQ_KEY: body, ...properties },
    });
    assert.equal(answer.code, 0, answer.remark ?? "");
    return answer.fields!;
  }

  async failOver(): Promise<void> {
    await this.set.master.stop();
    await this.set.slave.start({}, "brokerRole=ASYNC_MASTER", "brokerId=0");
  }

  async messages(member = this.set.slave) {
    return messagesOf((await this.set.pull(member, "g", "T", 0)).body!);
  }

  async bodies(member = this.set.slave): Promise<string[]> {
    return (await this.messages(member)).map(({ body }) => Buffer.from(body).toString());
  }

  async resend(path = this.set.master.store, ...options: string[]) {
    return (await this.rmq.json("message", "resend", path, "--yes", ...options)).topics;
  }
}

async function withLoneMaster(run: (scene: Scene, set: BrokerSet) => Promise<void>): Promise<void> {
  const set = await newBrokerSet("messageDelayLevel=1s 1h", "recallMessageEnable=true");
  try {
    const scene = new Scene(set);
    await set.master.start();
    await scene.send("shared");
    await set.slave.start();
    await set.caughtUp();
    await eventually(async () => (await set.slave.api.topics()).topics.has("T"));
    await set.slave.stop();
    await run(scene, set);
  } finally {
    await set.stop();
  }
}

test(
  "only what the cluster lacks is resent, in order, with its ID, and once",
  PATIENT,
  () =>
    withLoneMaster(async (scene, set) => {
      await scene.send("one", { TAGS: "t", colour: "red" });
      await scene.send("retried");
      await scene.send("other body", { UNIQ_KEY: "retried" });
      await set.send(set.master, "T", { body: "plain" });
      assert.match(await scene.rmq.fails("message", "resend", set.directory), /holds no store/);
      await scene.failOver();
      await set.send(set.slave, "T", { body: "retried", properties: { UNIQ_KEY: "retried" } });

      assert.match(
        await scene.rmq.fails("message", "resend", set.master.store),
        /Resend 3 messages to 1 topic\?/,
      );
      assert.equal(
        await scene.rmq.ok("message", "resend", set.master.store, "--dry-run"),
        "T: 3 missing, 0 resent\n",
      );
      assert.deepEqual(await scene.resend(undefined, "--to", "2020-01-01"), []);
      assert.deepEqual(await scene.resend(), [{ topic: "T", missing: 3, resent: 3, error: null }]);
      assert.deepEqual(await scene.resend(), []);
      assert.deepEqual(await scene.bodies(), ["shared", "retried", "one", "other body", "plain"]);
      const { messageId, tags, properties } = (await scene.messages())[2];
      assert.deepEqual([messageId, tags, properties.get("colour")], ["one", "t", "red"]);
    }),
);

test(
  "waiting messages wait again, and recalled or rolled back ones stay away",
  PATIENT,
  () =>
    withLoneMaster(async (scene, set) => {
      await scene.send("was due", { DELAY: "1" });
      await eventually(async () => (await scene.bodies(set.master)).includes("was due"));
      await scene.send("delayed", { DELAY: "2" });
      await scene.send("timed", { TIMER_DELAY_SEC: "3600" });
      const { recallHandle } = await scene.send("recalled", { TIMER_DELAY_SEC: "3600" });
      await scene.rmq.ok("message", "recall", "T", recallHandle!);
      for (const [body, outcome] of [["open"], ["committed", "8"], ["rolled-back", "12"]]) {
        const { msgId, queueOffset } = await scene.send(body, { TRAN_MSG: "true", PGROUP: "p" });
        if (outcome === undefined) continue;
        await set.master.api.body(RequestCode.END_TRANSACTION, {
          producerGroup: "p",
          tranStateTableOffset: queueOffset,
          commitLogOffset: String(parseInt(msgId!.slice(16), 16)),
          commitOrRollback: outcome,
          msgId: body,
        });
      }
      await scene.failOver();
      assert.equal((await scene.resend())[0].resent, 5);
      assert.deepEqual(await scene.resend(), []);
      assert.deepEqual(await scene.bodies(), ["shared", "was due", "committed"]);
      const queues = [[SystemTopic.SCHEDULE, 1], [SystemTopic.WHEEL_TIMER, 0], [
        SystemTopic.TRANS_HALF,
        0,
      ]] as const;
      for (const [topic, queueId] of queues) {
        assert.equal(await set.slave.api.maxOffset(topic, queueId), 1, topic);
      }
    }),
);

test(
  "a cut file is resent, and a folder of aside from where the master lacked it",
  PATIENT,
  () =>
    withLoneMaster(async (scene, set) => {
      const cutFrom = await set.master.logEnd();
      await scene.send("cut");
      const sharedOffset = await set.master.logEnd();
      await scene.send("aside");
      await scene.failOver();
      writeFileSync(
        join(set.master.store, "aside.json"),
        JSON.stringify({ name: "1", sharedOffset, endOffset: 0 }),
      );
      await scene.resend();
      const cut = join(set.directory, "1-0");
      writeFileSync(cut, readFileSync(firstLogFile(set.master.store)).subarray(cutFrom, sharedOffset));
      await scene.resend(cut);
      assert.deepEqual(await scene.bodies(), ["shared", "aside", "cut"]);
    }),
);

test(
  "a damaged message and a missing topic fail the command, and the rest is resent",
  PATIENT,
  () =>
    withLoneMaster(async (scene, set) => {
      await scene.send("elsewhere", {}, "U");
      await scene.send("rotten");
      await scene.send("sound");
      await scene.failOver();
      rotText(set.master.store, "rotten");
      const { status, err } = await scene.rmq.run(["message", "resend", set.master.store, "--yes"]);
      assert.equal(status, 1);
      assert.match(err, /is damaged.*U: the topic does not exist/s);
      assert.deepEqual(await scene.bodies(), ["shared", "sound"]);
    }),
);

test(
  "--from brings back the messages of a topic that was deleted and created again",
  PATIENT,
  () =>
    withLoneMaster(async (scene) => {
      await scene.failOver();
      await scene.rmq.ok("topic", "delete", "T", "--yes");
      await scene.rmq.ok("topic", "create", "T");
      assert.deepEqual(await scene.resend(), []);
      assert.equal((await scene.resend(undefined, "--from", "2020-01-01")).length, 1);
      assert.deepEqual(await scene.resend(undefined, "--from", "2020-01-01"), []);
      assert.deepEqual(await scene.bodies(), ["shared"]);
    }),
);
