// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { plainSendRequest } from "../../../src/protocol/headers/send.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { ResponseError } from "../../../src/protocol/response_error.ts";
import { ProxySender } from "../../../src/proxy/sender.ts";
import { ManualClock } from "../../harness/manual_clock.ts";

/** A sender whose only master is unavailable until `master.isBack`. */
function duringElection(code: number = ResponseCode.SERVICE_NOT_AVAILABLE) {
  const clock = new ManualClock();
  const master = { isBack: false, stored: [] as string[] };
  const masters = [{ brokerName: "a", address: "a", perm: 6, readQueueNums: 1, writeQueueNums: 1 }];
  const topics = { get: () => ({ masters }), load() {}, markStale() {} };
  const sender = new ProxySender(
    clock,
    undefined,
    topics,
    () => ({
      fastSend(_send, body, _version, call) {
        if (!master.isBack) return call.fail(new ResponseError(code, "away"));
        master.stored.push(body.toString());
        call.answer({});
      },
    }),
    8192,
    () => {},
  );
  const request = plainSendRequest({ producerGroup: "t", topic: "t", queueId: 0, properties: "" });
  const send = (body: string, origin = { closed: false }) => sender.send(request, Buffer.from(body), origin);
  return { clock, master, send };
}

test("a FIFO message does not overtake one that waits for the master", async () => {
  const { clock, master, send } = duringElection();
  const first = send("first");
  await setImmediate();
  master.isBack = true;
  const second = send("second");
  clock.advance(100);
  await Promise.all([first, second]);
  assert.deepEqual(master.stored, ["first", "second"]);
});

test("a send is not repeated once its client has given it up", async () => {
  const { clock, master, send } = duringElection();
  const origin = { closed: false };
  const sent = send("cancelled", origin);
  await setImmediate();
  origin.closed = true;
  master.isBack = true;
  clock.advance(100);
  await assert.rejects(sent, /has ended/);
  assert.deepEqual(master.stored, []);
});

test("a send waits until a new master has enough slaves", async () => {
  const { clock, master, send } = duringElection(ResponseCode.SYSTEM_ERROR);
  const sent = send("x");
  await setImmediate();
  master.isBack = true;
  clock.advance(100);
  await sent;
  assert.deepEqual(master.stored, ["x"]);
});

test("sends in flight are limited by their share of the memory", async () => {
  const { clock, master, send } = duringElection();
  const first = send("x".repeat(8192));
  const second = send("refused").catch(({ code }) => code);
  await setImmediate();
  master.isBack = true;
  clock.advance(100);
  await first;
  assert.equal(await second, ResponseCode.SYSTEM_BUSY);
  await send("taken");
});
