// SPDX-License-Identifier: Apache-2.0
/** What the keys for a member's files, priority and polling do. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { ControllerApi } from "../../../../../src/requests/controller_api.ts";
import { until } from "../../../../harness/until.ts";
import { TIMEOUT_MS, withSet } from "./set_steps.ts";

const options = { timeout: TIMEOUT_MS };

test(
  "a member keeps its id and epochs in the configured files",
  options,
  withSet({ count: 1 }, async (steps) => {
    const [one] = steps.members;
    const [identity, epochs] = ["identity", "epochs"].map((name) => join(steps.set.directory, name));
    await one.start(`storePathBrokerIdentity=${identity}`, `storePathEpochFile=${epochs}`);
    await steps.settled(1, [1]);
    assert.match(readFileSync(identity, "utf8"), /broker-a#1/);
    assert.match(readFileSync(epochs, "utf8"), /^1-0$/m);
  }),
);

test(
  "of members with equal logs, the one with the lowest priority value is elected",
  options,
  withSet({ count: 3 }, async (steps) => {
    const [one, two, three] = steps.members;
    await one.start();
    await steps.settled(1, [1]);
    await two.start("brokerElectionPriority=2");
    await steps.settled(1, [1, 2]);
    await three.start("brokerElectionPriority=1");
    await steps.settled(1, [1, 2, 3]);
    await one.member.stop();
    await until(() => [2, 3].some((id) => id === steps.record()!.master));
    assert.equal(steps.record()!.master, 3);
  }),
);

test(
  "a member asks for its set's state at the configured period",
  options,
  withSet({ count: 1 }, async (steps) => {
    await steps.members[0].start("syncBrokerMetadataPeriod=100");
    await steps.settled(1, [1]);
    const { state } = ControllerApi.prototype;
    let askedCount = 0;
    ControllerApi.prototype.state = function (brokerName) {
      askedCount++;
      return state.call(this, brokerName);
    };
    try {
      // At the default period, these requests would take longer than `until` waits.
      await until(() => askedCount >= 16);
    } finally {
      ControllerApi.prototype.state = state;
    }
  }),
);
