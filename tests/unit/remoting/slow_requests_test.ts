// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { logSlowRequests } from "../../../src/remoting/slow_requests.ts";
import { encodeBatch } from "../../../src/protocol/batch_body.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { Dispatch } from "../../../src/remoting/dispatch.ts";
import { type Handler, LATER, type Request } from "../../../src/remoting/request.ts";
import { sendRequest } from "../../harness/requests.ts";
import { logged } from "../../harness/logged.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { MemoryBroker, memoryBrokerConfig } from "../../harness/memory_broker.ts";
import { type IncomingRequest, MemoryConnection } from "../../harness/memory_connection.ts";
import { MemoryFiles } from "../../harness/memory_files.ts";
import { turns } from "../../harness/until.ts";

/** A watched dispatch whose requests wait until the test responds. */
function slowBroker() {
  const clock = new ManualClock();
  const settings = { slowRequestMs: 1000 };
  const waiting: Request[] = [];
  const wait: Handler = (request) => {
    waiting.push(request);
    return LATER;
  };
  const codes = [RequestCode.SEND_MESSAGE, RequestCode.SEND_MESSAGE_V2, RequestCode.PULL_MESSAGE];
  const dispatch = new Dispatch(new Map(codes.map((code) => [code, wait])));
  const requests = logSlowRequests({ clock, settings: () => settings });
  dispatch.watch(requests);
  const connection = new MemoryConnection({ remote: "10.0.0.9:51234" });
  const ask = (through = dispatch) => {
    through.handle(connection.incoming({ code: RequestCode.SEND_MESSAGE }));
    return waiting.pop()!;
  };
  const answerAfter = (ms: number, ...incoming: IncomingRequest[]) => {
    for (const request of incoming) dispatch.handle(connection.incoming(request));
    clock.advance(ms);
    for (const request of waiting.splice(0)) request.respond({ code: ResponseCode.SUCCESS });
  };
  return { clock, settings, requests, dispatch, ask, answerAfter };
}

/** Like `slowBroker`, but collects slow requests before the log's rate limit drops any. */
function watched() {
  const broker = slowBroker();
  const slow: { code: number; answer: number; ms: number }[] = [];
  broker.requests.tell = ({ requestCode: code, responseCode: answer, ms }) =>
    void slow.push({ code, answer, ms });
  return { ...broker, slow };
}

const stallMs = (line: string) => Number(/^nothing was served for (\d+) ms: /.exec(line)?.[1]);

describe("timing", () => {
  test("reports a request above the threshold with its duration", () => {
    const { clock, slow, ask } = watched();
    const request = ask();
    clock.advance(1200);
    request.respond({ code: ResponseCode.SYSTEM_BUSY });
    assert.deepEqual(slow, [{ code: RequestCode.SEND_MESSAGE, answer: ResponseCode.SYSTEM_BUSY, ms: 1100 }]);
  });

  test("is accurate to 100 ms and never overestimates", () => {
    const { clock, slow, ask } = watched();
    for (let startMs = 0; startMs < 100; startMs += 7) {
      const request = ask();
      clock.advance(1107);
      request.respond({ code: ResponseCode.SUCCESS });
      const { ms } = slow.pop()!;
      assert.ok(ms >= 1000 && ms <= 1107, String(ms));
    }
  });

  test("ignores requests that took less", () => {
    const { clock, slow, ask } = watched();
    for (const ms of [0, 99, 100, 101, 500, 999]) {
      const request = ask();
      clock.advance(ms);
      request.respond({ code: ResponseCode.SUCCESS });
    }
    assert.deepEqual(slow, []);
  });

  test("ignores a request that waits for an event", () => {
    const { clock, slow, ask } = watched();
    const [released, unwatched] = [ask(), ask()];
    released.release();
    unwatched.unwatch();
    clock.advance(20_000);
    released.respond({ code: ResponseCode.PULL_NOT_FOUND });
    unwatched.respond({ code: ResponseCode.PULL_NOT_FOUND });
    assert.deepEqual(slow, []);
  });

  test("looks at the requests of a port that serves fewer codes, too", () => {
    const { clock, slow, dispatch, ask } = watched();
    const request = ask(dispatch.without(RequestCode.PULL_MESSAGE));
    clock.advance(2000);
    request.respond({ code: ResponseCode.SUCCESS });
    assert.equal(slow.length, 1);
  });

  test("follows a threshold that is changed, and says nothing while it is 0", () => {
    const { clock, settings, slow, ask } = watched();
    const answerAfter = (ms: number) => {
      const request = ask();
      clock.advance(ms);
      request.respond({ code: ResponseCode.SUCCESS });
    };
    settings.slowRequestMs = 0;
    clock.advance(100);
    answerAfter(5000);
    assert.equal(slow.length, 0);
    settings.slowRequestMs = 300;
    clock.advance(100);
    answerAfter(500);
    assert.equal(slow.length, 1);
  });

  test("keeps the times of a bounded number of ticks", () => {
    const { clock, slow, ask } = watched();
    const request = ask();
    clock.advance(2 * 3_600_000);
    request.respond({ code: ResponseCode.SUCCESS });
    assert.deepEqual(slow, [{ code: RequestCode.SEND_MESSAGE, answer: ResponseCode.SUCCESS, ms: 2_047_500 }]);
  });

  test("logs a stall above the threshold", () =>
    logged((lines) => {
      const { clock, ask } = watched();
      clock.advance(1000);
      assert.deepEqual(lines().map(stallMs), []);
      ask();
      // What holds the process up keeps its timers back.
      clock.holdUp(3000);
      clock.advance(100);
      assert.deepEqual(lines().map(stallMs), [2900]);
      clock.advance(1000);
      assert.deepEqual(lines().map(stallMs), [2900]);
    }));

  test("ticks twice a second when idle, without losing accuracy", () =>
    logged((lines) => {
      const { clock, slow, requests, ask } = watched();
      clock.advance(10_000);
      const { tick } = requests;
      clock.advance(10_000);
      assert.equal(requests.tick - tick, 20);
      for (let startMs = 0; startMs < 1000; startMs += 70) {
        clock.advance(5000 + startMs);
        const request = ask();
        clock.advance(1107);
        request.respond({ code: ResponseCode.SUCCESS });
        const { ms } = slow.pop()!;
        assert.ok(ms >= 1000 && ms <= 1107, String(ms));
      }
      assert.deepEqual(lines().map(stallMs), []);
    }));

  test("a lone request costs two ticks, and a stall soon after it is still logged", () =>
    logged((lines) => {
      const { clock, requests, ask } = watched();
      clock.advance(10_000);
      ask();
      const { tick } = requests;
      clock.advance(1000);
      assert.equal(requests.tick - tick, 2 + 2);
      clock.holdUp(3000);
      clock.advance(1);
      assert.deepEqual(lines().map(stallMs), [2500]);
      clock.advance(60_000);
      clock.holdUp(3000);
      clock.advance(1);
      assert.equal(lines().length, 1);
    }));

  test("leaves no timer behind", () => {
    for (const idleMs of [0, 10_000]) {
      const { clock, requests, ask } = watched();
      clock.advance(idleMs);
      requests.stop();
      ask();
      assert.equal(clock.timerCount, 0);
    }
  });
});

describe("logSlowRequests()", () => {
  test("logs the request code, peer, duration, topic and group", async () => {
    const { answerAfter } = slowBroker();
    const lines = await logged(() => {
      answerAfter(1500, {
        code: RequestCode.SEND_MESSAGE,
        fields: { topic: "orders", producerGroup: "shop" },
      });
    });
    assert.deepEqual(lines, [
      "slow request: SEND_MESSAGE (10) from 10.0.0.9:51234 took 1400 ms, response SUCCESS (0); " +
      "topic orders, group shop",
    ]);
  });

  test("knows the short fields of sends, and consumers' groups", async () => {
    const { answerAfter } = slowBroker();
    const lines = await logged(() => {
      answerAfter(1500, { code: RequestCode.SEND_MESSAGE_V2, fields: { a: "shop", b: "orders" } }, {
        code: RequestCode.PULL_MESSAGE,
        fields: { topic: "orders", consumerGroup: "billing" },
      });
    });
    assert.equal(lines.length, 2);
    assert.match(lines[0], /SEND_MESSAGE_V2 \(310\).*topic orders, group shop$/);
    assert.match(lines[1], /PULL_MESSAGE \(11\).*topic orders, group billing$/);
  });

  test("writes one line of a kind in ten seconds, and says how many more there were", async () => {
    const { clock, answerAfter } = slowBroker();
    const send = { code: RequestCode.SEND_MESSAGE, fields: { topic: "orders" } };
    const lines = await logged(() => {
      for (let i = 0; i < 3; i++) answerAfter(1500, send, send);
      clock.advance(10_000);
      answerAfter(1500, send);
    });
    assert.equal(lines.length, 2);
    assert.match(lines[1], /group - \(and 5 more since the last such line\)$/);
  });

  test("keeps bodies, secrets and line ends of peers out of the log", async () => {
    const { answerAfter } = slowBroker();
    const lines = await logged(() => {
      answerAfter(1500, {
        code: RequestCode.SEND_MESSAGE,
        fields: {
          topic: "x\ny\u001b[31m" + "z".repeat(10_000),
          Signature: "secret",
          properties: "k\u0001secret",
        },
        body: new TextEncoder().encode("secret"),
      });
    });
    assert.equal(lines.length, 1);
    assert.match(lines[0], /^[\x20-\x7e]+$/);
    assert.doesNotMatch(lines[0], /secret/);
    assert.ok(lines[0].length < 600);
  });

  test("logs a stall with likely causes", async () => {
    const { clock } = slowBroker();
    const lines = await logged(() => {
      clock.advance(100);
      clock.holdUp(4000);
      clock.advance(100);
    });
    assert.equal(lines.length, 1);
    assert.match(lines[0], /^nothing was served for 3900 ms: .*iostat/);
  });
});

test("a broker logs that it was held up, and stops doing so when slowRequestThresholdMs is 0", async () => {
  for (const [pairs, count] of [[[], 1], [["slowRequestThresholdMs=0"], 0]] as const) {
    const clock = new ManualClock();
    const broker = (await MemoryBroker.start(memoryBrokerConfig(pairs), new MemoryFiles(), clock))!;
    const lines = await logged(() => {
      clock.holdUp(3000);
      clock.advance(100);
    });
    assert.equal(lines.filter((line) => line.startsWith("nothing was served for ")).length, count);
    await broker.stop();
  }
});

const KEY = "7F0000010000000000000000000000AB";

/** The fast path measures to the millisecond, the regular path to a tick. */
const WAYS: readonly [what: string, code: number, ms: number][] = [
  ["a plain send that takes the fast path", RequestCode.SEND_MESSAGE_V2, 2000],
  ["a batch that takes the fast path", RequestCode.SEND_BATCH_MESSAGE, 2000],
  ["a send that takes the ordinary way", RequestCode.SEND_MESSAGE, 1900],
];

for (const [what, code, ms] of WAYS) {
  test(`${what} is slow when its flush is`, async () => {
    const clock = new ManualClock();
    const files = new MemoryFiles();
    const config = memoryBrokerConfig(["flushDiskType=SYNC_FLUSH"]);
    const broker = (await MemoryBroker.start(config, files, clock))!;
    const part = { flag: 0, body: new TextEncoder().encode("x"), properties: `UNIQ_KEY\u0001${KEY}\u0002` };
    const send = sendRequest({
      code,
      topic: "orders",
      properties: { UNIQ_KEY: KEY, KEYS: 'not {"code":7} this' },
      body: code === RequestCode.SEND_BATCH_MESSAGE ? encodeBatch([part]) : "x",
      header: code === RequestCode.SEND_BATCH_MESSAGE ? { batch: "true" } : {},
    });
    await broker.ask(send); // makes the topic
    const lines = await logged(async () => {
      const syncs = files.holdSyncs();
      const answer = broker.ask(send);
      await turns(2);
      clock.advance(2000);
      syncs.release();
      await answer;
    });
    assert.equal(lines.length, 1);
    assert.match(
      lines[0],
      new RegExp(`\\(${code}\\) from \\S+ took ${ms} ms, response SUCCESS .*; topic orders, group \\w+$`),
    );
    await broker.stop();
  });
}
