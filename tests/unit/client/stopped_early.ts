// SPDX-License-Identifier: Apache-2.0
/** Exits by itself only if consumers stopped during startup leak nothing. */
import process from "node:process";
import { Consumer } from "../../../src/client/consumer.ts";
import { PopConsumer } from "../../../src/client/pop_consumer.ts";

const given = { nameServers: process.argv[2], group: "g", onMessages: () => {} };
const pulls = new Consumer({ ...given, subscriptions: { T: "*" } });
const pops = new PopConsumer({ ...given, topic: "T" });
for (const one of [pulls, pops]) {
  const started = one.start().catch(() => {});
  await one.stop();
  await started;
}
