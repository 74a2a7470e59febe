// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import {
  type CuttableMember,
  TIMEOUT_MS,
  unlessReopening,
  withSet,
} from "../broker/replication/controlled/set_steps.ts";
import { eventually, settled as untilSteady, until } from "../../harness/until.ts";
import { Client, KEPT } from "./client.ts";

const addressOf = ({ member }: CuttableMember) => member.broker!.protocols.get("mqtt")?.address;

async function connect(member: CuttableMember, clientId: string): Promise<Client> {
  await until(() => addressOf(member) !== undefined);
  return await Client.to(addressOf(member)!).connect(clientId, KEPT);
}

test(
  "sessions, backlogs and retained messages follow the master through automatic failovers",
  { timeout: TIMEOUT_MS },
  withSet(
    { pairs: ["mqttPort=0", "slaveTimeout=1500", "controllerHeartBeatTimeoutMills=2000"] },
    async (steps) => {
      const { members: [one, two], settled } = steps;
      await steps.startAll();
      assert.equal(addressOf(two), undefined, "a slave keeps the port closed");
      const device = await connect(one, "device");
      await device.subscribe("cmd/#");
      await device.disconnect();
      const first = await connect(one, "app");
      await first.subscribe("cmd/#");
      assert.equal(await first.publish("cmd/a", "acknowledged", { retain: true }), 0);

      one.cutLog();
      one.cutController();
      first.sendPublish("cmd/a", "unconfirmed", { retain: true });
      await first.closed();
      assert.deepEqual(first.packets.filter((packet) => packet.cmd === "puback"), []);
      assert.deepEqual(first.payloads, ["acknowledged"]);
      await settled(2, [2]);
      const second = await connect(two, "app");
      assert.equal(second.connack.sessionPresent, true);
      assert.equal(await second.publish("cmd/b", "on the new master"), 0);

      one.heal();
      await settled(2, [1, 2]);
      await steps.elect(1);
      await settled(1, [1, 2]);
      await second.closed();
      const back = await connect(one, "device");
      await back.received(2);
      await back.subscribe("+/a");
      assert.deepEqual(await back.received(3), ["acknowledged", "on the new master", "acknowledged"]);
    },
  ),
);

for (const protocolVersion of [4, 5] as const) {
  test(
    `a QoS 2 message that is stored but not confirmed is not called rejected, in MQTT version ${protocolVersion}`,
    { timeout: TIMEOUT_MS },
    withSet(
      { pairs: ["mqttPort=0", "slaveTimeout=1500", "controllerHeartBeatTimeoutMills=60000"] },
      async (steps) => {
        const { members: [one, two], settled } = steps;
        await steps.startAll();
        const options = protocolVersion === 5 ? KEPT : { clean: false };
        const first = await Client.to(addressOf(one)!, protocolVersion).connect("meter", options);
        await first.publish("T", "before");
        one.cutLog();
        one.cutController();
        const messageId = first.sendPublish("T", "once", { qos: 2 });
        await until(() => first.isClosed || first.packets.some(({ cmd }) => cmd === "pubrec"));
        assert.deepEqual(first.packets.filter(({ cmd }) => cmd === "pubrec"), []);

        one.heal();
        await eventually(
          unlessReopening(async () =>
            (await steps.send(one, "x", { topic: "Other" })).code === ResponseCode.SUCCESS
          ),
        );
        // Healing closes the link to the controller, which may then elect the other member.
        await untilSteady(() => JSON.stringify(steps.record()), 500);
        const masterId = steps.record()!.master;
        await settled(masterId, [1, 2]);
        const master = masterId === 1 ? one : two;
        await until(() => addressOf(master) !== undefined);
        const second = await Client.to(addressOf(master)!, protocolVersion).connect("meter", options);
        second.sendPublish("T", "once", { qos: 2, messageId, dup: true });
        await second.next("pubrec");
        await second.publish("T", "after");
        assert.deepEqual(await steps.bodiesAt(master), ["before", "once", "after"]);
      },
    ),
  );
}

test(
  "a QoS 2 delivery goes on at the new master, and no step that a failover removes has reached the client",
  { timeout: TIMEOUT_MS },
  withSet(
    { pairs: ["mqttPort=0", "slaveTimeout=1500", "controllerHeartBeatTimeoutMills=2000"] },
    async (steps) => {
      const { members: [one, two], settled } = steps;
      await steps.startAll();
      const before = await connect(one, "device");
      await before.subscribe("T", { qos: 2 });
      const publisher = await connect(one, "app");
      await publisher.publishOnce("T", "complete");
      await before.received(1);
      await before.ping();
      before.acknowledges = false;
      await publisher.publishOnce("T", "open");
      await before.received(2);

      one.cutLog();
      one.cutController();
      before.acknowledge(before.messages[1]);
      await before.closed();
      assert.deepEqual(before.packets.filter(({ cmd }) => cmd === "pubrel"), []);
      await settled(2, [2]);
      const after = await connect(two, "device");
      await (await connect(two, "app")).publishOnce("T", "new");
      assert.deepEqual(await after.received(2), ["open", "new"]);
      assert.equal(after.messages[0].messageId, before.messages[1].messageId);
      one.heal();
    },
  ),
);
