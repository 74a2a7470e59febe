// SPDX-License-Identifier: Apache-2.0
/** What the keys for lite subscriptions do. */
import assert from "node:assert/strict";
import { encodeLiteChanges } from "../../../../src/protocol/bodies/lite_subscription.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { createLiteGroup, createTopic, LITE_TOPICS } from "../../grpc/world.ts";
import { brokerTest } from "../../../harness/configured_broker.ts";

brokerTest("a silent client loses its subscriptions at the first check after the timeout", [
  ...LITE_TOPICS,
  "liteSubscriptionCheckTimeoutMills=3000",
  "liteEventCheckInterval=2000",
], async (broker) => {
  await createTopic(broker.admin, "t", "LITE");
  await createLiteGroup(broker.admin, "g", "t");
  const change = {
    action: "COMPLETE_ADD",
    clientId: "c",
    group: "g",
    topic: "t",
    liteTopicSet: ["a"],
    offsetOption: undefined,
  } as const;
  await broker.text({
    code: RequestCode.LITE_SUBSCRIPTION_CTL,
    fields: {},
    body: encodeLiteChanges([change]),
  });
  const subscriptionCount = async () =>
    JSON.parse(await broker.text({ code: RequestCode.GET_BROKER_LITE_INFO, fields: {} }))
      .liteSubscriptionCount;
  await broker.pass(3750);
  assert.equal(await subscriptionCount(), 1);
  await broker.pass(250);
  assert.equal(await subscriptionCount(), 0);
});
