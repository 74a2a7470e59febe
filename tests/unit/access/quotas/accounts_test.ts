// SPDX-License-Identifier: Apache-2.0
/** The arithmetic of rates and holdings, on a clock that the test moves. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fetchQuotas, KNOWN_VERSION_FIELD } from "../../../../src/access/quotas/copy.ts";
import { quotaMetrics } from "../../../../src/access/quotas/metrics.ts";
import { Quotas } from "../../../../src/access/quotas/quotas.ts";
import { RateWaits } from "../../../../src/access/quotas/waits.ts";
import { COUNTED_ELSEWHERE, EXCEEDED_FIELD } from "../../../../src/protocol/bodies/quotas.ts";
import { encodeJson } from "../../../../src/protocol/java_json.ts";
import { liteQueueOf } from "../../../../src/protocol/lite.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { turns } from "../../../harness/until.ts";

/** @param table the limits by `User:NAME` or `Topic:NAME` */
const tableOf = (table: Record<string, object>) =>
  ({
    isEdited: true,
    quotas: Object.entries(table).map(([key, limits]) => ({
      type: key.split(":")[0],
      name: key.split(":")[1],
      limits,
    })),
  }) as never;

function quotasOf(table: Record<string, object>) {
  const clock = new ManualClock();
  const quotas = new Quotas(clock, (user) => user === "admin");
  quotas.use(tableOf(table));
  return { quotas, clock };
}

test("a rate saves up one second, and the tightest of several decides", () => {
  const { quotas, clock } = quotasOf({
    "User:shop": { sendMessages: 100, sendBytes: 1000 },
    "Topic:T": { sendMessages: 50 },
  });
  const meter = quotas.meter("send", "shop", "T")!;
  const after = (
    messageCount: number,
    byteCount: number,
  ) => (meter.add(messageCount, byteCount), `${meter.waitMs} ${meter.tightestText}`);
  clock.advance(9000);
  assert.deepEqual([meter.messageRate, after(50, 0), after(50, 0)], [
    50,
    "0 User:shop sendMessages=100",
    "1000 Topic:T sendMessages=50",
  ]);
  meter.requireSendable();
  assert.equal(after(0, 2001), "1001 User:shop sendBytes=1000");
  assert.throws(() => meter.requireSendable(), /the user shop has reached its quota sendBytes=1000 a second/);
  clock.advance(1001);
  meter.reserve(10);
  assert.equal(meter.waitMs, 199);
  meter.settle(10, 1, 0);
  assert.deepEqual([meter.waitMs, [...quotas.uses()].map(({ used, rejected }) => [used, rejected])], [19, [
    [101, 0],
    [2001, 1],
    [101, 0],
  ]]);
});

test("a debt outlasts other changes and other users, but not a change of its own rate", () => {
  const { quotas, clock } = quotasOf({ "User:*": { sendMessages: 1 } });
  const meterOf = (user: string) => quotas.meter("send", user, "T")!;
  meterOf("shop").add(6, 0);
  for (let count = 0; count < 2100; count++) meterOf(`${count}`).add(0, 0);
  clock.advance(1000);
  quotas.use(tableOf({ "User:*": { sendMessages: 1 }, "Topic:U": { sendBytes: 1 } }));
  assert.deepEqual([meterOf("shop").waitMs, meterOf("other").waitMs], [4000, 0]);
  const rejections = () =>
    ([["shop", 1], ["shop", 2], ["other", 2]] as const).map(([user, code]) => meterOf(user).reject(code)).map(
      ({ code, message }) => `${code} ${/user (\w+).*=(\d)/.exec(message)!.slice(1)}`,
    );
  assert.deepEqual(rejections(), ["1 shop,1", "2 shop,1", "2 other,1"]);
  quotas.use(tableOf({ "User:*": { sendMessages: 2 } }));
  assert.match(meterOf("other").reject(2).message, /=2 a second/);
  assert.equal(meterOf("shop").waitMs, 0);
});

test("defaults spare super users and the broker's own topics, and nothing applies after a stop", () => {
  const { quotas } = quotasOf({ "User:*": { consumeBytes: 1 }, "Topic:*": { sendMessages: 1 } });
  const applies = (...args: Parameters<Quotas["meter"]>) => quotas.meter(...args) !== undefined;
  assert.deepEqual(["shop", "admin", undefined].map((user) => applies("consume", user, "T")), [
    true,
    false,
    false,
  ]);
  assert.deepEqual(
    ["T", "%RETRY%G", "%DLQ%G", "SCHEDULE_TOPIC_XXXX"].filter((topic) => applies("send", "admin", topic)),
    ["T"],
  );
  assert.deepEqual([
    quotas.covers("shop"),
    quotas.covers("admin"),
    quotasOf({ "User:admin": {} }).quotas.covers("admin"),
    quotasOf({}).quotas.isActive,
  ], [true, false, true, false]);
  let isResumed = false;
  quotas.delay(quotas.meter("send", "shop", "T")!, 9000, () => isResumed = true);
  quotas.stop();
  assert.deepEqual([isResumed, quotas.covers("shop")], [true, false]);
  quotas.use(quotas.table);
  assert.ok(!applies("send", "shop", "T"));
});

test("a connection counts once for each of its users, also before there is a quota", () => {
  const { quotas } = quotasOf({});
  const closers: (() => void)[] = [];
  const connection = () => ({ onClose: (close: () => void) => closers.push(close) });
  const shared = connection();
  for (
    const [user, one] of [["shop", shared], ["other", shared], ["shop", shared], [
      "shop",
      connection(),
    ]] as const
  ) quotas.connect(user, one);
  quotas.use(
    tableOf({
      "User:shop": { connections: 2 },
      "User:idle": { connections: 1 },
      "User:*": { connections: 9 },
    }),
  );
  assert.deepEqual([[...quotas.uses()].map(({ used }) => used), quotas.hasRoom("shop", "connections", 0)], [[
    2,
    0,
    undefined,
  ], true]);
  assert.match(quotas.connect("shop", connection())!.message, /quota connections=2; see/);
  closers[0]();
  assert.equal(quotas.connect("shop", connection()), undefined);
});

test("tables with the same limits have one version, in any order", () => {
  const [a, b] = [{ "User:a": { connections: 1 } }, { "User:b": { connections: 1 } }];
  const [ab, ba, onlyA] = [{ ...a, ...b }, { ...b, ...a }, a].map((table) => quotasOf(table).quotas.version);
  assert.ok(ab === ba && ab !== onlyA);
});

test("a wait ends once, never early, and in a flood as soon as its connection has closed", async () => {
  const clock = new ManualClock();
  const waits = new RateWaits(clock);
  const ended: string[] = [];
  const add = (name: string, waitMs: number, closed = false) =>
    waits.add(waitMs, () => ended.push(name), { closed });
  const endedAfter = async (ms: number) => (clock.advance(ms), await turns(1), ended.splice(0).join());
  const end = add("cut short", 9);
  add("a", 6);
  add("b", 11);
  end();
  end();
  assert.deepEqual([await endedAfter(9), await endedAfter(1), await endedAfter(5)], ["cut short", "a", "b"]);
  add("closed", 100, true);
  for (let count = 1; count < 1024; count++) add("open", 100);
  assert.equal(await endedAfter(0), "");
  add("open", 100);
  assert.equal(await endedAfter(0), "closed");
});

test("a user holds up to its limit, keeps what it has, and gets room back", () => {
  const { quotas } = quotasOf({ "User:shop": { sessions: 3 }, "User:*": { sessions: 1, liteTopics: 0 } });
  const room = (user?: string) =>
    [1, 2, 3, 4].filter((more) => quotas.hasRoom(user, "sessions", more)).length;
  assert.deepEqual(["shop", "other", "admin", "", undefined].map(room), [3, 1, 4, 4, 4]);
  assert.deepEqual([quotas.hasRoom("shop", "liteTopics"), quotas.limits("shop", "subscriptions")], [
    false,
    false,
  ]);
  const roomAfter = (change: number) => (quotas.hold("shop", "sessions", change), room("shop"));
  assert.deepEqual([2, 5].map(roomAfter), [1, 0]);
  assert.deepEqual([0, -1].map((more) => quotas.hasRoom("shop", "sessions", more)), [true, true]);
  const { code, fields } = quotas.refusal("shop", "sessions", 1, ResponseCode.NO_PERMISSION)!;
  assert.deepEqual([code, fields], [ResponseCode.NO_PERMISSION, { [EXCEEDED_FIELD]: "sessions" }]);
  assert.deepEqual([-5, -2].map(roomAfter), [1, 3]);
  quotas.stop();
  assert.equal(room("shop"), 4);
});

test("a lite topic counts as its parent, and traffic that another server has counted not at all", () => {
  const { quotas } = quotasOf({ "Topic:T": { sendBytes: 1000, consumeMessages: 5 } });
  assert.equal(
    quotas.meter("consume", undefined, liteQueueOf("T", "a"))!.tightestText,
    "Topic:T consumeMessages=5",
  );
  assert.equal(quotas.meter("send", COUNTED_ELSEWHERE, "T"), undefined);
  const meter = quotas.meter("send", undefined, "T")!;
  meter.reserve(5000);
  assert.deepEqual([meter.messageRate, meter.waitMs, quotas.covers("shop")], [Infinity, 0, false]);
});

test("a change of any quota ends the waits and is announced, and a limit that stays keeps its counts", async () => {
  const table = { "User:shop": { sendMessages: 1 } };
  const { quotas, clock } = quotasOf(table);
  const meter = quotas.meter("send", "shop", "T")!;
  const events: string[] = [];
  quotas.onChange(() => events.push("changed"));
  for (const name of ["a", "b"]) quotas.delay(meter, 9000, () => events.push(name));
  assert.deepEqual([meter.tightest.waitingCount, clock.timerCount], [2, 1]);
  quotas.use(tableOf({ ...table, "Topic:U": {} }));
  await turns(1);
  assert.deepEqual([events, meter.tightest.waitingCount, clock.timerCount, [...quotas.uses()][0].delayed], [
    ["changed", "a", "b"],
    0,
    0,
    2,
  ]);
  quotas.delay(meter, 9000, () => events.push("later"));
  clock.advance(9000);
  assert.equal(events.at(-1), "later");
});

test("a crowd of users costs none of them its debt or more than its second of credit", () => {
  const { quotas, clock } = quotasOf({ "User:*": { sendMessages: 10 } });
  const waitAfter = (user: string, count: number) => {
    const meter = quotas.meter("send", user, "T")!;
    meter.add(count, 0);
    return meter.waitMs;
  };
  clock.advance(5000);
  assert.deepEqual([waitAfter("half", 5), waitAfter("debtor", 15)], [0, 500]);
  for (let count = 0; count < 1100; count++) waitAfter(`${count}`, 0);
  assert.deepEqual([waitAfter("half", 6), waitAfter("debtor", 0)], [100, 500]);
});

test("the metrics show totals and waits of rates, and what a named user holds", () => {
  const { quotas } = quotasOf({ "User:shop": { sendMessages: 9, sessions: 4 }, "User:*": { sessions: 1 } });
  quotas.meter("send", "shop", "T")!.add(3, 0);
  quotas.hold("shop", "sessions", 2);
  quotas.refusal("other", "sessions", 2);
  const page = {};
  const samples = quotaMetrics(quotas).map((
    family,
  ) => [
    family.name,
    Array.from(family.samples(page), ({ labels, value }) => `${Object.values(labels)}=${value}`).join(" "),
  ]);
  assert.deepEqual(Object.fromEntries(samples), {
    rmq_quota_limit: "user,shop,sendMessages=9 user,shop,sessions=4 user,*,sessions=1",
    rmq_quota_used_total: "user,shop,sendMessages=3",
    rmq_quota_held: "user,shop,sessions=2",
    rmq_quota_delayed_total: "user,shop,sendMessages=0",
    rmq_quota_rejected_total: "user,shop,sendMessages=0 user,shop,sessions=0 user,*,sessions=1",
  });
});

test("a copy of the quotas is taken unless it is the same, is of a new disk, or a change has overtaken it", async () => {
  const own = new Quotas(new ManualClock());
  assert.deepEqual([own.isActive, own.table], [false, { quotas: [], isEdited: false }]);
  const table = tableOf({ "User:shop": { sessions: 1 } });
  const fetched = (answer: object | null, meanwhile = () => {}) =>
    fetchQuotas(own, {
      async body(_, fields) {
        assert.equal(fields[KNOWN_VERSION_FIELD], own.version);
        meanwhile();
        return answer && encodeJson(answer);
      },
    });
  assert.deepEqual(await fetched(table), table);
  assert.deepEqual([
    await fetched(null),
    await fetched(own.table),
    await fetched(table, () => own.use(tableOf({}))),
  ], [undefined, undefined, undefined]);
  assert.notEqual(own.version, new Quotas(new ManualClock()).version, "an emptied table is no new one");
});

test("closed connections are looked for again only once the waits have doubled", () => {
  const waits = new RateWaits(new ManualClock());
  let endedCount = 0;
  const endedAfter = (count: number, closed: boolean) => {
    for (; count > 0; count--) waits.add(100, () => endedCount++, { closed });
    return endedCount;
  };
  for (let count = 0; count < 2000; count++) waits.add(100, () => {})();
  assert.deepEqual([endedAfter(1000, false), endedAfter(24, true), endedAfter(1, true)], [0, 0, 24]);
  assert.deepEqual([endedAfter(999, true), endedAfter(1, true)], [24, 1024]);
});

test("a wait that begins late ends as many milliseconds later, and a flood is rejected with one error", () => {
  const { quotas, clock } = quotasOf({ "User:shop": { sendMessages: 1 } });
  const meter = quotas.meter("send", "shop", "T")!;
  clock.advance(1000);
  quotas.delay(meter, 10, () => {});
  assert.deepEqual([9, 1].map((ms) => (clock.advance(ms), meter.tightest.waitingCount)), [1, 0]);
  assert.equal(meter.reject(2), meter.reject(2));
  assert.notEqual(quotas.version, quotasOf({ "User:shop": { sendMessages: 2 } }).quotas.version);
});

test("a server that knows no super users spares nobody the default", () => {
  const quotas = new Quotas(new ManualClock());
  quotas.use(tableOf({ "User:*": { sessions: 0 } }));
  assert.ok(quotas.covers("admin"));
});
