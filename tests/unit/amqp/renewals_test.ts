// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { ask } from "../../../src/requests/ask.ts";
import { runtimeInfo } from "../../../src/requests/brokers.ts";
import { parseJsonObject } from "../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { sparingly } from "../../harness/until.ts";
import { amqpTest, withBodies } from "./world.ts";

const COUNT = 1000;
const LEASE_MS = 10_000;

amqpTest(
  "the leases of 1,000 prefetched messages are renewed without a byte of log",
  [`amqpInvisibleTimeMs=${LEASE_MS}`],
  async ({ admin, connect }) => {
    const logEnd = async () => (await runtimeInfo(admin)).get("commitLogMaxOffset");
    const deadlines = async (): Promise<number[]> => {
      const fields = { consumerGroup: "JMS_in", maxCount: String(COUNT) };
      const { body } = await ask(admin, RequestCode.LIST_PENDING_MESSAGES, fields);
      return parseJsonObject(body).messages.map(({ visibleAtMs }) => visibleAtMs);
    };
    await connect().send("in", ...withBodies(...Array(COUNT).fill("m")));
    await (await connect().receive("in", { credit_window: COUNT })).bodies(COUNT);
    const before = await logEnd();
    const first = await deadlines();
    assert.equal(first.length, COUNT);
    await sparingly(async () => (await deadlines()).every((ms, at) => ms > first[at] + LEASE_MS / 4));
    assert.equal(await logEnd(), before);
  },
);
