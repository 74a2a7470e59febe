// SPDX-License-Identifier: Apache-2.0
/** Keys that name a Java class: a broker must not start without the checks of a user's own class. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ACCESS_CONTROL } from "../grpc/world.ts";
import { withBroker } from "../../harness/configured_broker.ts";

const PAIRS = Object.entries(ACCESS_CONTROL).map(([key, value]) => `${key}=${value}`);
const APACHE_CLASSES = {
  authenticationStrategy: "org.apache.rocketmq.auth.authentication.strategy.StatefulAuthenticationStrategy",
  authorizationStrategy: "org.apache.rocketmq.auth.authorization.strategy.StatefulAuthorizationStrategy",
};

for (const [key, known] of Object.entries(APACHE_CLASSES)) {
  test(`a broker starts only with Apache's own ${key}`, async () => {
    await withBroker([...PAIRS, `${key}=${known}`], async () => {});
    await assert.rejects(
      withBroker([...PAIRS, `${key}=com.example.Strict`], async () => {}),
      new RegExp(`${key}.*can't load Java classes`),
    );
  });
}
