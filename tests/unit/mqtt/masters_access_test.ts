// SPDX-License-Identifier: Apache-2.0
/** Masters of which some enforce access control and others don't. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { ROOT } from "../grpc/world.ts";
import { until } from "../../harness/until.ts";
import { connect, mastersTest, metric, retainedAt } from "./masters.ts";
import { CLOSED, PATIENT } from "./served.ts";

const AS_ROOT = { username: ROOT.accessKey, password: Buffer.from(ROOT.secretKey) };
const OPEN = {
  "in a dry run": ["accessDryRun=true"],
  "without access control": ["authenticationEnabled=false", "authorizationEnabled=false"],
};

for (const [how, pairs] of Object.entries(OPEN)) {
  mastersTest(
    `a stranger on a master ${how} neither reads nor writes another's topics`,
    CLOSED,
    async ({ a, add }) => {
      const user = await connect(a, "user", AS_ROOT);
      await user.publish("t/secret", "retained secret", { retain: true });
      await user.subscribe("t/command");
      const open = await add("c", ...pairs);
      const stranger = await connect(open, "stranger");
      await stranger.subscribe("t/secret");
      await stranger.publish("t/command", "forged", { retain: true });
      await user.publish("t/secret", "secret");
      for (const client of [stranger, user]) await client.subscribe("unrelated");
      await until(() => metric(a, "absent_masters") > 0 || user.messages.length > 0);
      assert.deepEqual([stranger.payloads, user.payloads], [[], []]);
      assert.equal(metric(a, "retained_messages"), 1);
    },
  );
}

mastersTest(
  "masters serve strangers together in a dry run, and lose nothing while it ends",
  [...CLOSED, "accessDryRun=true"],
  async ({ a, b }) => {
    using cleanup = new DisposableStack();
    const root = cleanup.adopt(new RemotingClient({ credentials: ROOT }), (client) => client.close());
    const enforce = { code: RequestCode.UPDATE_BROKER_CONFIG, body: Buffer.from("accessDryRun=false") };
    await (await connect(a, "stranger")).publish("old", "waived", { retain: true });
    assert.deepEqual(await retainedAt(b, "old"), ["waived"]);
    const [publisher, subscriber] = [await connect(a, "p", AS_ROOT), await connect(b, "s", AS_ROOT)];
    await subscriber.subscribe("t");
    assert.equal((await root.request(a.address, enforce, PATIENT.timeout)).code, 0);
    await publisher.publish("t", "meanwhile");
    await until(() => metric(b, "absent_masters") === 1);
    assert.deepEqual(subscriber.payloads, []);
    assert.equal((await root.request(b.address, enforce, PATIENT.timeout)).code, 0);
    assert.deepEqual(await subscriber.received(1), ["meanwhile"]);
  },
);
