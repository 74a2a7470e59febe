// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { SwitchedMethods } from "../../../src/grpc/switched_methods.ts";
import { ManualClock } from "../../harness/manual_clock.ts";

function setUp() {
  const clock = new ManualClock();
  const methods = new SwitchedMethods(clock);
  const events: string[] = [];
  const open = (name: string) =>
    methods.use([["/m", { label: "m", serve: (_, request) => events.push(`${name} ${request}`) }]]);
  open("first");
  const { serve } = methods.get("/m");
  const call = (request: Buffer, isClosed = false) =>
    serve({ isClosed, fail: ({ status }) => events.push(status) }, request);
  return { clock, methods, events, open, call };
}

test("calls wait for the next opening, in order and with their own copy of the request", () => {
  const { methods, events, open, call } = setUp();
  call(Buffer.from("a"));
  methods.pause();
  const reused = Buffer.from("b");
  call(reused);
  call(Buffer.from("cancelled"), true);
  call(reused.fill("c"));
  open("second");
  assert.deepEqual(events, ["first a", "second b", "second c"]);
});

test("waiting is limited in bytes and in time", () => {
  const { clock, methods, events, call } = setUp();
  methods.pause();
  call(Buffer.alloc(40 << 20));
  assert.throws(() => call(Buffer.alloc(40 << 20)), /changing its role/);
  clock.advance(10_000);
  assert.deepEqual(events, ["UNAVAILABLE"]);
  assert.throws(() => call(Buffer.from("late")), /changing its role/);
});
