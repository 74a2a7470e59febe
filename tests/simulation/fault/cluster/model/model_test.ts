// SPDX-License-Identifier: Apache-2.0
/** An excuse covers its own case, and nothing beside it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Sending } from "./message.ts";
import { Model } from "./model.ts";
import { resetTerms, skipTerms } from "./previews.ts";

function setUp() {
  const time = { wallMs: 0, elapsedMs: 0 };
  const model = new Model(time);
  model.subscribed("g", { topic: "t", isOrdered: true, maxAttempts: 3 });
  const pass = (ms: number) => time.elapsedMs = time.wallMs += ms;
  const send = (offset: number | undefined, more: Partial<Sending> = {}) => {
    pass(1);
    const id = model.sent({ topic: "t", ...more });
    model.acknowledged(id, offset === undefined ? undefined : { broker: "broker-a", queueId: 0, offset });
    return id;
  };
  const consume = (id: number) => {
    model.served("g", id, pass(1));
    model.delivered("g", id);
    model.consumed("g", id);
    model.confirmed("g", id);
  };
  const agree = (termsOf: typeof skipTerms, shown: string) => {
    for (const terms of termsOf(shown, () => model.messages)) model.excuse(terms);
  };
  return { model, pass, send, consume, agree, brokenRule: () => model.violation?.rule };
}

test("the skip of a known message excuses no delayed one, and that of an unknown message only one", () => {
  const { model, send, agree } = setUp();
  send(0);
  for (let count = 0; count < 100; count++) send(undefined, { delayMs: 1 });
  agree(skipTerms, "Skip message 0 of t broker-a/0 for g?");
  assert.equal(model.owed("g").length, 100);
  agree(skipTerms, "Skip message 1 of t broker-a/0 for g?");
  model.judge();
  assert.match(model.violation!.text, /never gets 99 /);
  assert.equal(model.counts["loss by skip"], 2);
});

test("counted excuses go to the messages that need them", () => {
  const { model, send, agree } = setUp();
  send(undefined, { delayMs: 1 });
  send(0);
  agree(skipTerms, "Skip message 0 of %RETRY%g_t broker-a/0 for g?");
  agree(skipTerms, "Skip message 1 of t broker-a/0 for g?");
  assert.deepEqual(model.owed("g"), []);
});

test("a reset allows one repeat, of the messages that it rewinds", () => {
  for (const repeats of [[1, 1], [1, 0], [1, 2]]) {
    const { send, consume, agree, brokenRule } = setUp();
    consume(send(0));
    consume(send(1));
    agree(resetTerms, "broker-a 0 2 1");
    consume(send(2));
    consume(repeats[0]);
    assert.equal(brokenRule(), undefined);
    consume(repeats[1]);
    assert.equal(brokenRule(), "repeated");
  }
});

test("a later expiry excuses no overtaking", () => {
  const { model, pass, send, consume, brokenRule } = setUp();
  send(0, { key: "k", ttlMs: 1000 });
  consume(send(1, { key: "k" }));
  pass(2000);
  model.judge();
  assert.equal(brokenRule(), "order");
});

test("a fault excuses no dead letter that was stored before it", () => {
  const { model, pass, send, brokenRule } = setUp();
  const letter = { id: send(0), storedMs: pass(1), isResent: false };
  pass(1);
  model.excuse({ allows: "early dead letter", decision: "lost response", covers: () => true });
  model.listedDeadLetters(["g"], [letter]);
  assert.equal(brokenRule(), "attempts");
});

test("an excuse that never ends fails the run", () => {
  const { model } = setUp();
  model.beginExcuse({ allows: "repeat", decision: "reset", covers: () => true });
  model.judge();
  assert.match(model.violation!.text, /"repeat by reset" never ends/);
});
