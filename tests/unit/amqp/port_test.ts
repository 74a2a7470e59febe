// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { test } from "node:test";
import { OPEN_ACCESS } from "../../../src/access/access.ts";
import { Quotas } from "../../../src/access/quotas/quotas.ts";
import { listenAmqp } from "../../../src/amqp/port/server.ts";
import { systemClock } from "../../../src/base/loop/system_clock.ts";
import type { Operations } from "../../../src/broker/operations.ts";
import { amqpServers } from "../../../src/cli/server/amqp.ts";
import { loadBrokerConfiguration } from "../../../src/config/broker_config.ts";
import { sourceOfPairs } from "../../../src/config/sources.ts";
import { Dispatch } from "../../../src/remoting/dispatch.ts";
import { startTestBroker } from "../../../src/testing/mod.ts";
import { until } from "../../harness/until.ts";
import { RawClient } from "./raw_client.ts";
import { Client } from "./world.ts";

/** Enough of a broker to open the port. */
function brokerWith(...pairs: string[]): Operations {
  const overriding = [sourceOfPairs("test", ["bindAddress=127.0.0.1", "brokerIP1=127.0.0.1", ...pairs])];
  const { settings } = loadBrokerConfiguration({ overriding }).configuration;
  const parts = {
    settings: () => settings,
    clock: systemClock,
    protocols: new Map(),
    access: OPEN_ACCESS,
    quotas: new Quotas(systemClock),
    address: () => "",
  };
  return parts as unknown as Operations;
}

test("a taken default port is skipped, and a taken amqpPort stops the start", async () => {
  const other = createServer().listen(0, "127.0.0.1");
  await once(other, "listening");
  const { port } = other.address() as AddressInfo;
  const open = (broker: Operations) =>
    amqpServers(broker.settings(), "unused", true, port)[0](broker, new Dispatch());
  try {
    assert.equal(await open(brokerWith()), undefined);
    await assert.rejects(
      open(brokerWith(`amqpPort=${port}`)),
      /AMQP can't listen on 127.0.0.1:\d+ \(amqpPort\)/,
    );
    assert.deepEqual(amqpServers(brokerWith().settings(), "unused"), []);
  } finally {
    other.close();
  }
});

test(
  "a failed worker closes its connections, and the next connection starts another",
  { timeout: 120_000 },
  async () => {
    const broker = brokerWith();
    const failing = `data:text/javascript;base64,${
      Buffer.from('throw new Error("broken")').toString("base64")
    }`;
    const server = await listenAmqp(broker, new Dispatch(), 0, failing);
    try {
      const { address, families } = broker.protocols.get("amqp")!;
      for (const count of [1, 2]) {
        const client = new RawClient(address).begin();
        await until(() => client.isClosed);
        const failures = families.find(({ name }) => name === "rmq_amqp_worker_failures_total")!;
        assert.equal([...failures.samples()][0].value, count);
      }
    } finally {
      await server.close();
    }
  },
);

test("a test broker serves AMQP", { timeout: 120_000 }, async () => {
  await using broker = await startTestBroker();
  const client = new Client(broker.amqpAddress!, {});
  assert.deepEqual(await client.send("q", { body: "x" }), ["accepted"]);
  client.drop();
});
