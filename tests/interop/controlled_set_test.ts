// SPDX-License-Identifier: Apache-2.0
/** rmq brokers under the controller of Apache 5.4.0, alone and in one set with Apache's broker. */
import assert from "node:assert/strict";
import { assertSafe, Load } from "../failover/load.ts";
import { SET, Site } from "../failover/site.ts";
import { Driver } from "./driver.ts";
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
      for (const brokerId of [2, 1]) {
        await site.api.elect({ ...SET, brokerId, designateElect: true });
        await site.inSync();
        await load.served();
      }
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
