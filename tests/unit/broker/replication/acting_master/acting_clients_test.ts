// SPDX-License-Identifier: Apache-2.0
/** An acting master serves transactional producers and pop consumers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { endRequest } from "../../../../../src/client/transactions.ts";
import { parseOffsetMessageId } from "../../../../../src/protocol/message/message_id.ts";
import { RemotingClient } from "../../../../../src/remoting/client.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { type Member, positionAt } from "../../../../harness/broker_set.ts";
import { eventually } from "../../../../harness/until.ts";
import { PopRequests } from "../../../../harness/pop_requests.ts";
import {
  ASKING_SOON,
  bodiesAt,
  followed,
  HALF,
  isActing,
  isActive,
  newProducer,
  returnMaster,
  send,
  stopMaster,
  TIMEOUT_MS,
  withTwoSets,
} from "./two_sets.ts";

test(
  "open transactions are forwarded to another master, which checks them",
  { timeout: TIMEOUT_MS },
  withTwoSets(
    async ({ set, master, slave, other }) => {
      const asked: string[] = [];
      const producer = await newProducer(set, ({ body }) => {
        const text = new TextDecoder().decode(body);
        asked.push(text);
        return text.startsWith("roll") ? "ROLLBACK" : "COMMIT";
      });
      await followed(set);
      await send(set, "committed", HALF);
      await send(set, "rolled back", HALF);
      await send(set, "committed later", HALF);
      const immune = { ...HALF, CHECK_IMMUNITY_TIME_IN_SECONDS: "3600" };
      const { fields } = await send(set, "committed at the slave", immune);
      const end = await stopMaster(set);

      const found = async () => (await bodiesAt(set, other)).filter((body) => body !== "plain");
      await eventually(async () => (await found()).length === 2 && asked.includes("rolled back"));
      assert.deepEqual(await found(), ["committed", "committed later"]);
      assert.deepEqual([...new Set(asked)].sort(), ["committed", "committed later", "rolled back"]);
      const askedCount = asked.length;
      const request = endRequest("COMMIT", {
        topic: "T",
        producerGroup: HALF.PGROUP,
        fromTransactionCheck: false,
        tranStateTableOffset: Number(fields!.queueOffset),
        commitLogOffset: parseOffsetMessageId(fields!.msgId)!.physicalOffset,
        msgId: undefined,
        transactionId: undefined,
      });
      const client = new RemotingClient();
      const { code, remark } = await client.request(slave.address, request, 3000);
      client.close();
      assert.equal(code, ResponseCode.SUCCESS, remark ?? "");
      await eventually(async () => (await found()).includes("committed at the slave"));
      assert.equal(await slave.logEnd(), end);

      await returnMaster(set);
      const last = await producer.sendInTransaction({ topic: "T", body: "new" }, () => "COMMIT");
      assert.equal(last.decision, "COMMIT");
      const committed = async () =>
        [...await bodiesAt(set, master), ...await bodiesAt(set, other)].filter((body) => body !== "plain");
      await eventually(async () => (await committed()).includes("new"));
      assert.deepEqual((await committed()).sort(), [
        "committed",
        "committed at the slave",
        "committed later",
        "new",
      ]);
      assert.equal(asked.length, askedCount, "the returning master repeats no check");
      producer.stop();
    },
    ...ASKING_SOON,
  ),
);

test(
  "groups pop and acknowledge at the slave, and unacknowledged messages are redelivered",
  { timeout: TIMEOUT_MS },
  withTwoSets(async ({ set, master, slave, other }) => {
    const pops = (member: Member, name: string) => new PopRequests(member.address, name);
    const atMaster = pops(master, "broker-a");
    const atSlave = pops(slave, "broker-a");
    for (const member of [master, other]) await member.makeGroup("pg");
    for (const body of ["a", "b", "c", "d", "e"]) await send(set, body);
    const invisible = (ms: number, count: number) => ({
      invisibleTime: String(ms),
      maxMsgNums: String(count),
    });
    const [a] = await atMaster.popAll("T", "pg", 1, invisible(60_000, 1));
    const [b] = await atMaster.popAll("T", "pg", 1, invisible(600_000, 1));
    assert.deepEqual([a.body, b.body], ["a", "b"]);
    assert.equal((await atMaster.ack(a, "pg")).code, ResponseCode.SUCCESS);
    await followed(set, async () => await positionAt(slave, "T", "pg") === 1);
    const end = await stopMaster(set);
    await eventually(() => isActing(set));

    const [c] = await atSlave.popAll("T", "pg", 1, invisible(60_000, 1));
    const [d] = await atSlave.popAll("T", "pg", 1, invisible(60_000, 1));
    const [e] = await atSlave.popAll("T", "pg", 1, invisible(60_000, 1));
    assert.deepEqual([c.body, d.body, e.body], ["c", "d", "e"]);
    assert.equal((await atSlave.ack(c, "pg")).code, ResponseCode.SUCCESS);
    // The receipt of b is the master's.
    for (const message of [b, d, e]) {
      const changed = await atSlave.changeInvisibleTime(message, "pg", 1000);
      assert.equal(changed.code, ResponseCode.SUCCESS, changed.remark ?? "");
    }

    const again = await atSlave.popAll("T", "pg", 3, invisible(60_000, 32));
    assert.deepEqual(again.map(({ body }) => body).sort(), ["b", "d", "e"]);
    assert.deepEqual(again.map(({ reconsumeTimes }) => reconsumeTimes), [1, 1, 1]);
    for (const message of again) {
      assert.equal((await atSlave.ack(message, "pg")).code, ResponseCode.SUCCESS);
    }
    assert.equal(await slave.logEnd(), end, "nothing is stored at the slave");

    await returnMaster(set);
    await send(set, "f");
    const rest = await atMaster.popAll("T", "pg", 1);
    assert.deepEqual(rest.map(({ body }) => body), ["f"], "the master goes on where the group has come to");
    for (const requests of [atMaster, atSlave]) requests.close();
  }),
);

test(
  "the slave with the lowest id acts as master, and the next takes over when it stops",
  { timeout: TIMEOUT_MS },
  withTwoSets(async ({ set, other }) => {
    const second = await set.member("second", "brokerRole=SLAVE", "brokerId=2");
    await second.start();
    await followed(set);
    const acting = async () => {
      const active: string[] = [];
      for (const member of [set.slave, second]) {
        if (member.broker !== undefined && await isActive(member)) active.push(member.name);
      }
      return active.join();
    };
    await eventually(async () => await second.logEnd() === await set.master.logEnd());
    for (const [body, delay] of [["a", "2"], ["b", "4"]]) await send(set, body, { DELAY: delay });
    await eventually(async () => await second.logEnd() === await set.master.logEnd());
    await set.master.stop();
    await eventually(async () => await acting() === "slave");
    await eventually(async () => (await bodiesAt(set, other)).includes("a"));
    await set.slave.stop();
    await eventually(async () => await acting() === "second");
    await eventually(async () => (await bodiesAt(set, other)).includes("b"));
    await set.slave.start();
    await eventually(async () => await acting() === "slave");
    await set.master.start();
    await eventually(async () => await acting() === "");
    await send(set, "c", { DELAY: "1" });
    await eventually(async () => (await bodiesAt(set, set.master)).join() === "c");
  }),
);
