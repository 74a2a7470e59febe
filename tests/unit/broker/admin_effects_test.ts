// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { answeredWhenKept } from "../../../src/broker/admin_effects.ts";
import type { BrokerParts } from "../../../src/broker/parts.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { REQUEST_TRAITS } from "../../../src/protocol/request_traits.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { MemoryConnection } from "../../harness/memory_connection.ts";

test("offsets are saved after an asynchronous handler has finished, and before its response", async () => {
  const events: string[] = [];
  const flush = async () => {
    events.push("saving");
    await setImmediate();
    events.push("saved");
  };
  const parts = {
    offsets: { flush },
    resets: { flush() {} },
    deletedTopics: { flush() {} },
    jmsCommits: { flushRewinds() {} },
    pop: { cursors: { flushMoves() {} } },
  };
  const code = RequestCode.CLONE_GROUP_OFFSET;
  const handler = async () => {
    await setImmediate();
    events.push("changed");
    return { code: ResponseCode.SUCCESS };
  };
  assert.throws(() => answeredWhenKept(parts as BrokerParts, [[code, handler]]), /declares savedFirst/);
  const handlers = answeredWhenKept(
    parts as BrokerParts,
    [...REQUEST_TRAITS.keys()].map((one) => [one, handler]),
  );
  assert.equal((await new MemoryConnection().ask(new Map(handlers), { code })).code, ResponseCode.SUCCESS);
  assert.deepEqual(events, ["changed", "saving", "saved"]);
});
