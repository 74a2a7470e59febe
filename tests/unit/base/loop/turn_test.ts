// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { atEndOfTurn, sendNow } from "../../../../src/base/loop/turn.ts";

describe("atEndOfTurn()", () => {
  test("runs all writes before all sends, each in the order of the calls", async () => {
    const seen: string[] = [];
    atEndOfTurn("send", () => seen.push("send 1"));
    atEndOfTurn("write", () => seen.push("write 1"));
    atEndOfTurn("send", () => seen.push("send 2"));
    atEndOfTurn("write", () => seen.push("write 2"));
    assert.deepEqual(seen, []);
    await setImmediate();
    assert.deepEqual(seen, ["write 1", "write 2", "send 1", "send 2"]);
  });

  test("lets a write ask for a send in the same turn, and a send for a send", async () => {
    const seen: string[] = [];
    atEndOfTurn("write", () => {
      seen.push("write");
      atEndOfTurn("send", () => {
        seen.push("send");
        atEndOfTurn("send", () => seen.push("last"));
      });
    });
    await setImmediate();
    assert.deepEqual(seen, ["write", "send", "last"]);
  });

  test("lets promises settled by a write ask for a send in the same turn", async () => {
    const seen: string[] = [];
    atEndOfTurn("send", () => seen.push("send 1"));
    atEndOfTurn("write", () => {
      const settled = Promise.resolve().then(() => {}).then(async () => await undefined);
      settled.finally(() => {}).then(() => atEndOfTurn("send", () => seen.push("send 2")));
      seen.push("write");
    });
    await setImmediate();
    assert.deepEqual(seen, ["write", "send 1", "send 2"]);
  });

  test("puts a write asked for by a send into the next turn", async () => {
    const seen: string[] = [];
    atEndOfTurn("send", () => atEndOfTurn("write", () => seen.push("write")));
    await setImmediate();
    assert.deepEqual(seen, []);
    await setImmediate();
    assert.deepEqual(seen, ["write"]);
  });

  test("does not forget a write asked for between the writes and the sends", async () => {
    const seen: string[] = [];
    atEndOfTurn("write", () => {
      seen.push("write 1");
      Promise.resolve().then(() => atEndOfTurn("write", () => seen.push("write 2")));
    });
    await setImmediate();
    await setImmediate();
    assert.deepEqual(seen, ["write 1", "write 2"]);
  });

  test("runs the remaining callbacks when one throws", async () => {
    const seen: string[] = [];
    atEndOfTurn("write", () => {
      throw new Error("broken");
    });
    atEndOfTurn("write", () => seen.push("write"));
    atEndOfTurn("send", () => seen.push("send"));
    await setImmediate();
    assert.deepEqual(seen, ["write", "send"]);
    atEndOfTurn("send", () => seen.push("again"));
    await setImmediate();
    assert.deepEqual(seen, ["write", "send", "again"]);
  });
});

describe("sendNow()", () => {
  test("runs the sends that wait, once, and leaves the writes to the end of the turn", async () => {
    const seen: string[] = [];
    atEndOfTurn("write", () => seen.push("write"));
    atEndOfTurn("send", () => seen.push("send 1"));
    sendNow();
    assert.deepEqual(seen, ["send 1"]);
    atEndOfTurn("send", () => seen.push("send 2"));
    await setImmediate();
    assert.deepEqual(seen, ["send 1", "write", "send 2"]);
  });

  test("does nothing while sends are running, since that run covers all pending sends", async () => {
    const seen: string[] = [];
    atEndOfTurn("send", () => {
      seen.push("send 1");
      sendNow();
    });
    atEndOfTurn("send", () => seen.push("send 2"));
    await setImmediate();
    assert.deepEqual(seen, ["send 1", "send 2"]);
  });
});
