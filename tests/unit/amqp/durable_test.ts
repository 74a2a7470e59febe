// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Context } from "../../../src/amqp/context.ts";
import { Feeds } from "../../../src/amqp/delivery/feeds.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";

test("a subscription is not taken for missing, and deleted, because its master fails once", async () => {
  const codes = new Set<number>();
  const peer = (address: string) => {
    const request = async ({ code }: { code: number }) => {
      codes.add(code);
      if (address === "failing") throw new Error("timed out");
      return { code: ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST };
    };
    return { address, peer: { request } };
  };
  const cluster = { allMasters: async () => [{ address: "failing" }, { address: "other" }], peer };
  const feeds = new Feeds({ cluster } as unknown as Context);
  await assert.rejects(
    feeds.findDurable({ clientId: "app", async authorize() {} }, "audit", false),
    /timed out/,
  );
  assert.deepEqual([...codes], [RequestCode.GET_SUBSCRIPTIONGROUP_CONFIG]);
});
