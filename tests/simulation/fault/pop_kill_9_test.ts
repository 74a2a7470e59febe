// SPDX-License-Identifier: Apache-2.0
/** Acks outlive a real SIGKILL. `pop_life_test.ts` has the crashes at every point. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { parseJsonObject } from "../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { PopRequests } from "../../harness/pop_requests.ts";
import { newBrokerSite, startBroker, underTest, Workspace } from "../../harness/processes/servers.ts";

const TOPIC = "Popped";
const GROUP = "poppers";

test(
  "1,000 messages that were acknowledged one by one stay so after a kill",
  { timeout: 300_000 },
  async () => {
    const workspace = await Workspace.create();
    const site = await newBrokerSite(workspace, { name: "pops", cluster: "fault", namesrv: "" });
    let broker = await startBroker(underTest, site, workspace);
    const [before, after] = [new PopRequests(site.address, "pops"), new PopRequests(site.address, "pops")];
    try {
      await before.send(TOPIC, Array(1000).fill("m"));
      const messages = await before.popAll(TOPIC, GROUP, 1000, { invisibleTime: "600000" });
      assert.equal(messages.length, 1000);
      for (const message of messages) {
        assert.equal(
          (await before.ack(message, GROUP)).code,
          ResponseCode.SUCCESS,
        );
      }
      await broker.kill();
      broker = await startBroker(underTest, site, workspace);
      assert.deepEqual((await after.pop(TOPIC, GROUP)).messages, []);
      const { body } = await after.ask(RequestCode.LIST_PENDING_MESSAGES, {
        consumerGroup: GROUP,
        maxCount: "1",
      });
      assert.equal(parseJsonObject(body).count, 0);
    } finally {
      for (const requests of [before, after]) requests.close();
      await broker.stop();
      await workspace.remove();
    }
  },
);
