// SPDX-License-Identifier: Apache-2.0
/** Each end of the notices of changed tables, with the test as the other end. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  ChangeListener,
  ChangeNotices,
} from "../../../../../src/broker/replication/classic/change_notices.ts";
import { UNCONFIRMED_SLAVES_FIELD } from "../../../../../src/protocol/headers/member.ts";
import { IS_RESET_FIELD } from "../../../../../src/protocol/headers/offset.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { LATER } from "../../../../../src/remoting/request.ts";
import { logged } from "../../../../harness/logged.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { turns } from "../../../../harness/until.ts";

const { EXCHANGE_BROKER_HA_INFO, UPDATE_AND_CREATE_TOPIC, UPDATE_CONSUMER_OFFSET } = RequestCode;
const WAIT_MS = 1000;
const WAITS = "waits";

type Fields = Record<string, string>;
type Handler = (request: { fields: Fields }) => unknown;

function newMaster(knownSlaves: string[] = []) {
  const clock = new ManualClock();
  const seen = { connectCount: 0 };
  const notices = new ChangeNotices({
    clock,
    waitMs: WAIT_MS,
    knownSlaves: () => knownSlaves,
    onSlaveConnected: () => seen.connectCount++,
  });
  const own: Handler = ({ fields }) => ({ code: Number(fields.answer ?? 0) });
  const handlers = new Map<number, Handler>();
  notices.serve({ wrap: (codes, wrapper) => codes.forEach((code) => handlers.set(code, wrapper(own))) });
  /** @returns a function that gives a field of the answer so far */
  const ask = (code: number, fields: Fields, field: string, connection?: object) => {
    let answer: { fields?: Fields } | undefined;
    const respond = (given) => void (given !== LATER && (answer = given));
    void Promise.resolve(
      handlers.get(code)!({ command: { code }, fields, respond, release() {}, connection }),
    ).then(respond);
    return async (afterMs = 0) => {
      await turns(1);
      clock.advance(afterMs);
      await turns(1);
      return answer === undefined ? WAITS : answer.fields?.[field];
    };
  };
  const change = (fields = {}, code: number = UPDATE_AND_CREATE_TOPIC) =>
    ask(code, fields, UNCONFIRMED_SLAVES_FIELD);
  const connect = (id = 1, slaveAddress = `slave:${id}`) => {
    const connection = { close: () => {}, onClose: (listener: () => void) => connection.close = listener };
    const report = (count: number, more = {}) => {
      const fields = { tableChangeCount: `${count}`, slaveId: `${id}`, slaveAddress, ...more };
      return ask(EXCHANGE_BROKER_HA_INFO, fields, "tableChangeCount", connection);
    };
    return { first: report(0), report, close: () => connection.close() };
  };
  return { notices, seen, change, connect };
}

test("a slave's first request is answered at once, and later ones at a change or after five seconds", async () => {
  const { seen, change, connect } = newMaster();
  const slave = connect();
  assert.equal(await slave.first(), "0");
  const idle = slave.report(0);
  assert.deepEqual([await idle(4999), await idle(1)], [WAITS, "0"]);
  const [replaced, held] = [slave.report(0), slave.report(0)];
  assert.deepEqual([await replaced(), await held()], ["0", WAITS]);
  const changed = change();
  assert.deepEqual([await held(), await slave.report(0)(), await changed()], ["1", "1", WAITS]);
  slave.report(1);
  assert.deepEqual([await changed(), seen.connectCount], [undefined, 1]);
});

test("a refused change and a consumer's commit wait for no slave, but a reset does", async () => {
  const { notices, change, connect } = newMaster();
  await notices.confirmTables();
  const slave = connect();
  assert.deepEqual([await change({ answer: "1" })(), await change({}, UPDATE_CONSUMER_OFFSET)()], [
    undefined,
    undefined,
  ]);
  assert.equal(await change({ [IS_RESET_FIELD]: "true" }, UPDATE_CONSUMER_OFFSET)(), WAITS);
  const confirmed = notices.confirmTables();
  assert.equal(await Promise.race([confirmed, turns(1).then(() => WAITS)]), WAITS);
  slave.report(2);
  await confirmed;
});

test("an answer names the slaves that are offline, late, failing or gone, and waits for a late one only once", async () => {
  const { change, connect } = newMaster(["slave:9"]);
  assert.equal(await change()(), "slave:9");
  const [one, two] = [connect(1), connect(2)];
  const late = change();
  one.report(2);
  assert.deepEqual([await late(WAIT_MS - 1), await late(1)], [WAITS, "slave:2;slave:9"]);
  const failing = change();
  one.report(3, { hasFailed: "true" });
  assert.equal(await failing(), "slave:1;slave:2;slave:9");
  two.report(3);
  const gone = change();
  one.report(4);
  assert.equal(await gone(), WAITS);
  two.close();
  assert.equal(await gone(), "slave:2;slave:9");
});

test("a master remembers the last address of at most 64 slaves, and none that is too long", async () => {
  const { change, connect } = newMaster();
  connect(100, "x".repeat(301)).close();
  for (let id = 1; id <= 65; id++) connect(id).close();
  connect(1, "a".repeat(300)).close();
  const named = (await change()())!.split(";");
  assert.deepEqual([named.length, named[0], named.includes("slave:65")], [64, "a".repeat(300), false]);
});

function newSlave() {
  const clock = new ManualClock();
  const events: string[] = [];
  const world = { next: Promise.withResolvers<number | undefined>(), isCopied: true, mayCopy: true };
  const nextTableChange = (count: number, { hasFailed }: { hasFailed: boolean }) => {
    events.push(`ask ${count}${hasFailed ? " failed" : ""}`);
    world.next = Promise.withResolvers();
    return world.next.promise;
  };
  const listener = new ChangeListener({
    clock,
    master: () => world.mayCopy ? { nextTableChange } : undefined,
    brokerId: 1,
    ownAddress: () => "slave:1",
    copy: () => (events.push("copy"), Promise.resolve(world.isCopied)),
  });
  listener.start();
  const after = async (action: () => unknown) => (action(), await turns(1), events.splice(0).join());
  return {
    listener,
    world,
    after,
    retry: () => after(() => clock.advance(2000)),
    answer: (count: number | undefined) => after(() => world.next.resolve(count)),
  };
}

test("a slave copies at each new count, says if that failed, and asks again after an error", async () => {
  const { listener, world, after, retry, answer } = newSlave();
  assert.deepEqual([await retry(), await retry()], ["ask -1", ""]);
  assert.deepEqual([await answer(4), await answer(4)], ["copy,ask 4", "ask 4"]);
  world.isCopied = false;
  assert.deepEqual([await answer(5), await answer(5)], ["copy,ask 5 failed", "ask 5 failed"]);
  assert.deepEqual([await after(() => world.next.reject(new Error("gone"))), await retry()], ["", "ask -1"]);
  listener.stop();
  assert.deepEqual([await answer(6), await retry()], ["", ""]);
});

test("a slave asks a master without notices again only after reconnecting, and none while it may not copy", async () => {
  const { listener, world, after, retry, answer } = newSlave();
  assert.deepEqual([await retry(), await answer(undefined), await retry()], ["ask -1", "", ""]);
  world.mayCopy = false;
  assert.equal(await after(() => listener.listen()), "");
  world.mayCopy = true;
  assert.equal(await retry(), "ask -1");
});

test("the slaves that miss changes are logged when they differ from the last time", async () => {
  const known = ["slave:9"];
  const { change } = newMaster(known);
  const lines = await logged(async () => {
    for (const more of [[], [], ["slave:8"]]) {
      known.push(...more);
      await change()();
    }
  });
  assert.deepEqual(lines.map((line) => /slave (\S+)\. /.exec(line)![1]), ["slave:9", "slave:8;slave:9"]);
});

test("a slave that connects during a change confirms nothing by an old count, and its end answers its request", async () => {
  const { change, connect } = newMaster(["slave:1", "slave:2"]);
  const first = connect(1);
  const changed = change();
  await changed();
  const second = connect(2);
  const held = second.report(1);
  first.report(1);
  assert.deepEqual([await changed(), await held()], [undefined, WAITS]);
  second.close();
  assert.equal(await held(), "1");
});

test("a slave that does not say who it is, as one of 0.2.0, is waited for but never named", async () => {
  const { seen, change, connect } = newMaster();
  connect(1, "x".repeat(301));
  const changed = change();
  assert.deepEqual([await changed(), await changed(WAIT_MS), seen.connectCount], [WAITS, undefined, 0]);
});
