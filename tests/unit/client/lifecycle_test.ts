// SPDX-License-Identifier: Apache-2.0
/** The client at the start and at the end of an application's life, and with the values that applications pass. */
import assert from "node:assert/strict";
import { once } from "node:events";
import process from "node:process";
import { after, before, describe, test } from "node:test";
import { LeaseLostError, Producer } from "../../../src/client/mod.ts";
import { startTestCluster, type TestCluster } from "../../harness/cluster.ts";
import { until } from "../../harness/until.ts";
import { next, openScene, type Place } from "./simple_scenarios.ts";

const HOUR_MS = 3_600_000;

function placeOf({ nameServer, broker }: TestCluster): Place {
  return { nameServers: nameServer.address, brokerAddress: broker.address };
}

describe("an application's life", () => {
  let cluster: TestCluster;
  let place: Place;

  before(async () => {
    cluster = await startTestCluster("transactionCheckInterval=200", "transactionTimeOut=200");
    place = placeOf(cluster);
  });
  after(() => cluster.stop());

  test("a restarted producer is asked about its group's open transactions before it sends", async () => {
    await using scene = await openScene(place);
    const crashed = scene.producer({ group: "payments" });
    await crashed.sendInTransaction({ topic: scene.topic, body: "paid" }, async () => {
      await crashed.stop({ signal: AbortSignal.abort() });
      return "UNKNOWN";
    });
    scene.producer({ group: "payments", decide: () => "COMMIT" });
    assert.equal((await next(scene.consumer())).text(), "paid");
  });

  test("a transaction that ends without a decision is rejected, and left to the broker's check", async () => {
    await using scene = await openScene(place);
    const errors: Error[] = [];
    const answers = [true, "COMMIT", "COMMIT", "COMMIT"];
    const producer = scene.producer({ group: "careless", decide: () => answers.shift() });
    producer.on("error", (error) => errors.push(error));
    for (const decision of [undefined, true, "commit"]) {
      await assert.rejects(producer.sendInTransaction({ topic: scene.topic, body: "x" }, () => decision), {
        name: "TypeError",
        message: /must return "COMMIT", "ROLLBACK" or "UNKNOWN"/,
      });
    }
    await until(() => answers.length === 0);
    assert.match(errors[0].cause.message, /decide must return "COMMIT".*not true/);
    assert.equal((await next(scene.consumer())).text(), "x");
  });

  test("after the signal, a loop still acknowledges the message in hand", async () => {
    await using scene = await openScene(place);
    await scene.send("in hand", "fetched ahead");
    const stopping = new AbortController();
    const first = scene.consumer({ signal: stopping.signal, leaseMs: HOUR_MS });
    const second = scene.consumer();
    for await (const message of first) {
      stopping.abort();
      const released = await next(second);
      assert.deepEqual([released.text(), released.attempt], ["fetched ahead", 1]);
      await Promise.all([released.ack(), message.ack()]);
    }
    await first.stop();
    assert.deepEqual(scene.errors, []);
  });

  test("after the signal, a loop that is left gives its message back", async () => {
    await using scene = await openScene(place);
    await scene.send("abandoned");
    const stopping = new AbortController();
    const first = scene.consumer({ signal: stopping.signal, leaseMs: HOUR_MS });
    for await (const _message of first) {
      stopping.abort();
      break;
    }
    await first.stop();
    assert.equal((await next(scene.consumer())).text(), "abandoned");
  });

  test("the signal of stop() ends the wait for a handler", async () => {
    await using scene = await openScene(place);
    await scene.send("endless");
    const consumer = scene.consumer();
    const { promise: handed, resolve } = Promise.withResolvers();
    void consumer.run((message) => {
      resolve(message);
      return new Promise(() => {});
    });
    const message = await handed;
    await consumer.stop({ signal: AbortSignal.abort() });
    await assert.rejects(message.ack(), LeaseLostError);
  });

  test("fractional times are rounded up, and null is like an absent field", async () => {
    await using scene = await openScene(place);
    const absent = { messageGroup: null, keys: null, tags: null, queueId: null, deliverAtMs: null };
    await scene.producer().send({ topic: scene.topic, body: "x", delayMs: 0.4, ttlMs: 600_000.5, ...absent });
    const { messageGroup, keys, tags } = await next(scene.consumer());
    assert.deepEqual([messageGroup, keys, tags], [undefined, [], undefined]);
  });

  test("a producer needs no group", async () => {
    await using scene = await openScene(place);
    const { status } = await scene.producer({ group: "" }).send({ topic: scene.topic, body: "x" });
    assert.equal(status, "SEND_OK");
  });

  test("a field or TLS option that has no effect gets a warning", async () => {
    await using scene = await openScene(place);
    const send = (fields) => () => scene.producer().send({ topic: scene.topic, body: "x", ...fields });
    const cases = [
      [send({ headers: {} }), /unknown field headers; did you mean properties\?/],
      [send({ ttl: 5 }), /unknown field ttl; did you mean ttlMs\?/],
      [send({ priority: 5 }), /unknown field priority, which is ignored/],
      [
        () => new Producer({ ...place, group: "g", tls: { ca: "PEM" } }).stop(),
        /unknown option tls\.ca; did you mean trustCertPath\?/,
      ],
    ] as const;
    for (const [act, warning] of cases) {
      const warned = once(process, "warning");
      await act();
      assert.match((await warned)[0].message, warning);
    }
  });
});

test("stop() does not wait out a failover while the broker is down", async () => {
  const cluster = await startTestCluster();
  try {
    await using scene = await openScene(placeOf(cluster));
    await scene.send("in hand", "acknowledged", "fetched ahead");
    const consumer = scene.consumer({ failoverTimeoutMs: HOUR_MS });
    await next(consumer);
    const message = await next(consumer);
    await cluster.broker.stop();
    const acknowledged = assert.rejects(message.ack());
    await consumer.stop();
    await acknowledged;
  } finally {
    await cluster.stop();
  }
});
