// SPDX-License-Identifier: Apache-2.0
/** How long requests wait for a master, by a manual clock. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { Link } from "../../../../src/proxy/remoting/link.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { turns } from "../../../harness/until.ts";

/** A broker that responds on demand. */
class Broker {
  readonly seen = [];
  readonly calls = [];
  unsentBytes = 0;
  closed = false;
  #onClose = [];

  request({ code }) {
    this.seen.push(code);
    const call = Promise.withResolvers();
    this.calls.push(call);
    return call.promise;
  }

  notify({ code }) {
    this.seen.push(`one-way ${code}`);
  }

  respond() {
    for (const call of this.calls.splice(0)) call.resolve({ code: 0 });
  }

  close() {
    this.closed = true;
    for (const call of this.calls.splice(0)) call.reject(new Error("closed"));
    for (const listener of this.#onClose.splice(0)) listener();
  }

  onClose(listener) {
    this.#onClose.push(listener);
  }
}

function start() {
  const clock = new ManualClock();
  const set = { master: "one", slave: "two" };
  const brokers = { one: new Broker(), two: new Broker() };
  const link = new Link("broker-a", {
    clock,
    directory: { get: () => set, refresh: () => Promise.resolve() },
    dial: (address) =>
      brokers[address].closed ? Promise.reject(new Error("refused")) : Promise.resolve(brokers[address]),
    greet: (broker) => broker.seen.push("greeting"),
  });
  const outcomes = new Map();
  const ask = (code, treatment = { isSend: true }) => {
    link.ask({ request: { code }, ...treatment }).catch((error) => error)
      .then((outcome) => outcomes.set(code, outcome.code));
    return turns(1);
  };
  const pass = async (ms) => {
    for (let passedMs = 0; passedMs < ms; passedMs += 100) {
      clock.advance(100);
      await turns(1);
    }
  };
  return { clock, link, set, ...brokers, outcomes, ask, pass };
}

test("sends wait in order for an elected master, and one in flight is not repeated", async () => {
  const { set, one, two, outcomes, ask, pass } = start();
  await ask(1);
  one.close();
  await ask(2);
  await pass(1000);
  await ask(3);
  Object.assign(set, { master: "two", slave: undefined });
  await ask(4);
  await pass(100);
  assert.deepEqual(two.seen, ["greeting", 2, 3, 4]);
  assert.deepEqual([...outcomes], [[1, ResponseCode.SYSTEM_ERROR]]);
});

test("without an election, a send fails before its client's timeout, and later ones at once", async () => {
  const { one, outcomes, ask, pass } = start();
  one.close();
  await ask(1);
  await pass(2400);
  assert.equal(outcomes.size, 0);
  await pass(100);
  assert.equal(outcomes.get(1), ResponseCode.SERVICE_NOT_AVAILABLE);
  await pass(2500);
  await ask(2);
  assert.equal(outcomes.get(2), ResponseCode.SERVICE_NOT_AVAILABLE);
});

test("a former master answers what it has been given, and its long polls then end", async () => {
  const { link, set, one, two, outcomes, ask } = start();
  await ask(1);
  await ask(2, { holdMs: 15_000 });
  set.master = "two";
  link.follow(false, 0);
  await turns(1);
  assert.deepEqual([two.seen, one.closed], [["greeting"], false]);
  one.calls.shift().resolve({ code: 0 });
  await turns(1);
  assert.deepEqual([...outcomes], [[1, 0], [2, ResponseCode.SERVICE_NOT_AVAILABLE]]);
});

test("a working master stays in use while the name server lists only its slave", async () => {
  const { link, set, one, ask } = start();
  await ask(1);
  set.master = undefined;
  link.follow(true, 0);
  await ask(2);
  assert.deepEqual(one.seen, ["greeting", 1, 2]);
});

test("a one-way request to a slow broker stays in its client's budget", async () => {
  const { one, outcomes, ask } = start();
  await ask(1, { isOneway: true });
  one.unsentBytes = 1 << 20;
  await ask(2, { isOneway: true });
  assert.deepEqual([one.seen, [...outcomes.keys()]], [["greeting", "one-way 1", 2], [1]]);
  one.respond();
  await turns(1);
  assert.equal(outcomes.get(2), 0);
});

test("a large one-way request stays in its client's budget", async () => {
  const { one, outcomes, ask } = start();
  await ask(1, { request: { code: 1, body: new Uint8Array(1 << 20) }, isOneway: true });
  assert.deepEqual([one.seen, outcomes.size], [["greeting", 1], 0]);
});

test("a slave gets a lock request only if it acts for its master", async () => {
  for (const enableActingMaster of [false, true]) {
    const { set, two, ask } = start();
    Object.assign(set, { master: undefined, enableActingMaster });
    await ask(1, { isLock: true });
    assert.equal(two.seen.includes(1), enableActingMaster);
  }
});

test("a silent client that a broker has disconnected is registered only with a new master", async () => {
  const { clock, link, set, one, two, ask, pass } = start();
  const follow = async (heardMs) => {
    link.follow(true, heardMs);
    await pass(100);
  };
  const disconnect = () => {
    one.close();
    one.closed = false;
  };
  await ask(1, { isOneway: true });
  const heardMs = clock.monotonicMs();
  disconnect();
  await follow(heardMs);
  assert.deepEqual(one.seen, ["greeting", "one-way 1"]);
  await follow(clock.monotonicMs());
  assert.deepEqual(one.seen, ["greeting", "one-way 1", "greeting"]);
  disconnect();
  set.master = "two";
  await follow(heardMs);
  assert.deepEqual(two.seen, ["greeting"]);
});
