// SPDX-License-Identifier: Apache-2.0
/** rmq brokers under the controller of Apache 5.4.0, alone and in one set with Apache's broker. */
import assert from "node:assert/strict";
import { RequestCode } from "../../src/protocol/request_code.ts";
import { assertSafe, Load } from "../system/failover/load.ts";
import { SET, Site, TOPIC } from "../system/failover/site.ts";
import { Driver } from "./driver.ts";
import { PopRequests } from "../harness/pop_requests.ts";
import { interopTest } from "./suite.ts";

const options = { needs: ["5.4.0" as const], isLong: true };
const underApache = {
  size: 1,
  hasApacheController: true,
  brokerProperties: () => ({ slaveReadEnable: true }),
};

interopTest(
  "the two makers take over from each other, and lose nothing",
  options,
  () =>
    Site.with({ ...underApache, brokers: ["rmq", "apache-5.4.0"] }, async (site) => {
      const load = new Load(site, { senders: 2, pauseMs: 10 });
      for (const _ of site.brokers) {
        const master = await site.inSync();
        await load.served();
        await master.kill();
        await site.master(master);
        await load.served();
        await master.start();
      }
      await site.inSync();
      const [ours, theirs] = site.brokers;
      await site.elect(theirs);
      await site.inSync();
      await load.served(theirs);
      // A deposed master of Apache acknowledges the sends that wait for its slave.
      await load.pausedFor(() => site.elect(ours));
      await site.inSync();
      await load.served(ours);
      assertSafe(await load.verdict());
      const driver = await Driver.start("5.4.0", site.workspace);
      try {
        const text = await driver.admin("getBrokerEpoch", "-n", site.namesrvAddr, "-b", SET.brokerName);
        const [one, other] = text.split("#clusterName").slice(1).map((part) =>
          part.match(/epoch=\d+, startOffset=\d+/g)
        );
        assert.ok(one!.length >= 3, text);
        assert.deepEqual(one, other);
      } finally {
        await driver.stop();
      }
    }),
);

interopTest(
  "a master that restarts while the controller is down gets a new epoch",
  options,
  () =>
    Site.with({ ...underApache, brokers: ["rmq", "rmq"] }, async (site) => {
      const load = new Load(site, { senders: 1, pauseMs: 20 });
      const master = await site.inSync();
      await load.served();
      await site.brokers.find((broker) => broker !== master)!.kill();
      await site.inSync([master]);
      const { masterEpoch } = (await site.state())!;
      await site.controllers[0].kill();
      await master.kill();
      await site.heal();
      await load.served();
      assert.ok((await site.state())!.masterEpoch > masterEpoch);
      await site.inSync();
      assertSafe(await load.verdict());
    }),
);

interopTest("an unacknowledged popped message goes to Apache's master and back", options, () => {
  const brokerProperties = () => ({ timerWheelEnable: true });
  return Site.with({ ...underApache, brokerProperties, brokers: ["rmq", "apache-5.4.0"] }, async (site) => {
    using cleanup = new DisposableStack();
    const [ours, theirs] = site.brokers.map(({ address }) =>
      cleanup.adopt(new PopRequests(address, SET.brokerName), (requests) => requests.close())
    );
    const briefly = { invisibleTime: "10000" };
    await ours.send(TOPIC, ["before", "held", "after"]);
    for (const message of await ours.popAll(TOPIC, "G", 3, { invisibleTime: "600000" })) {
      if (message.body !== "held") await ours.ack(message, "G");
    }
    // Apache copies topics and offsets only every few seconds.
    await site.until("Apache's copy of the offset", async () => {
      const queue = { consumerGroup: "G", topic: TOPIC, queueId: "0" };
      return (await theirs.ask(RequestCode.QUERY_CONSUMER_OFFSET, queue)).fields?.offset === "1";
    });
    for (const [index, requests] of [[1, theirs], [0, ours]] as const) {
      await site.elect(site.brokers[index]);
      await site.inSync();
      await site.until(`the held message at ${site.brokers[index].name}`, async () => {
        const { code, remark, messages } = await requests.pop(TOPIC, "G", briefly);
        assert.ok(messages.some(({ body }) => body === "held"), `the pop ended with ${code} ${remark}`);
        return true;
      });
    }
  });
});
