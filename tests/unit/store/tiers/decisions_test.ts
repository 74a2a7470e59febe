// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { Decisions } from "../../../../src/broker/diagnostics/decisions.ts";
import { hostAddress } from "../../../../src/remoting/host_address.ts";
import { Site } from "./tiered_store.ts";

test("the decisions about dead letters leave the disk with them, and still count", () =>
  Site.with(async (site) => {
    const store = await site.open();
    const queue = { topic: "%DLQ%G", group: "", queueId: 0 };
    const durability = {
      when: (_offset, _mayWait, settle) => void store.flush().then(() => settle("STORED")),
    };
    const open = () =>
      new Decisions({ store, durability, clock: site.clock, storeHost: hostAddress("127.0.0.1", 1) });
    await site.send(store, queue.topic, "letter", 3);
    await open().record(queue, "dropped", [1]);
    await site.send(store, "T", "later", 300);
    await site.expire(store);
    assert.equal(store.queueEntry(queue.topic, 0, 1), undefined);
    const decisions = open();
    await decisions.update();
    assert.deepEqual([...decisions.of(queue).keys()], [1]);
  }));
