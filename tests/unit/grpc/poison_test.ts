// SPDX-License-Identifier: Apache-2.0
/** A message at which its consumer crashes or hangs takes no other with it. */
import assert from "node:assert/strict";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { topicConfigOf } from "../../../src/requests/topics.ts";
import { eventually } from "../../harness/until.ts";
import { openProxy } from "../proxy/open_proxy.ts";
import { bodyOf, leaseOf } from "./client.ts";
import { createGroup, createTopic, grpcTest, startWorld } from "./world.ts";

const PUSH = { autoRenew: true };

for (
  const [retryMaxTimes, consumeMessageOrderly] of [[0, false], [3, false], [0, true], [3, true]] as const
) {
  grpcTest(
    `only the message that crashes its consumer is a dead letter (${retryMaxTimes} retries, orderly ${consumeMessageOrderly})`,
    [],
    async ({ admin, client }) => {
      await createTopic(admin, "t", "FIFO");
      await createGroup(admin, "g", { retryMaxTimes, consumeMessageOrderly });
      const healthy = Array.from({ length: 19 }, (_, at) => `m${at}`);
      await client.receive("t", "g");
      for (const body of ["poison", ...healthy]) await client.send("t", body, { messageGroup: body });
      const done: string[] = [];
      let isDead = false;
      while (done.length < healthy.length || !isDead) {
        // A receive that meets the poison before its dead letter is stored ends empty.
        const messages = await client.receive("t", "g", { longPollingTimeout: durationFromMs(20_000) });
        const attempts = messages.map(({ systemProperties }) => systemProperties.deliveryAttempt);
        assert.ok(Math.max(...attempts) <= retryMaxTimes + 1);
        const crashes = messages.map(bodyOf).includes("poison");
        isDead ||= crashes && messages.length === 1 && attempts[0] === retryMaxTimes + 1;
        for (const message of messages) {
          // Ending the leases now stands for waiting them out.
          const ending = { ...leaseOf("g", message), invisibleDuration: durationFromMs(0) };
          if (crashes) await client.call("changeInvisibleDuration", ending);
          else assert.equal(await client.ack("g", message), "OK");
        }
        if (!crashes) done.push(...messages.map(bodyOf));
      }
      assert.deepEqual(done.sort(), healthy.sort());
      // No consumer asks any more, so the broker has stored it by itself.
      await eventually(async () => await topicConfigOf(admin, "%DLQ%g") !== undefined);
      assert.deepEqual((await client.next("%DLQ%g", "reader")).map(bodyOf), ["poison"]);
    },
  );
}

for (const [brokerName, topic] of [["broker-b", "t"], ["broker-a", "u"]]) {
  grpcTest(`a push consumer with a suspect gets no other from ${topic} on ${brokerName}`, [], async (a) => {
    const b = brokerName === "broker-a"
      ? a
      : await startWorld(a.defer, `namesrvAddr=${a.cluster.nameServer.address}`, `brokerName=${brokerName}`);
    Object.assign(b.client.headers, a.client.headers);
    const places = [[a, "t"], [b, topic]] as const;
    for (const [{ admin }, topic] of places) {
      await createTopic(admin, topic);
      await createGroup(admin, "g", { retryMaxTimes: 1 });
    }
    for (const [{ client }, topic] of places) await client.send(topic, "suspect");
    const first = [await a.client.next("t", "g"), await b.client.next(topic, "g")].flat();
    for (const [at, [{ client }]] of places.entries()) {
      const ending = { ...leaseOf("g", first[at]), invisibleDuration: durationFromMs(0) };
      await client.call("changeInvisibleDuration", ending);
    }

    const [held] = await a.client.next("t", "g", PUSH);
    const briefly = { ...PUSH, longPollingTimeout: durationFromMs(500) };
    assert.deepEqual((await b.client.receive(topic, "g", briefly)).map(bodyOf), []);
    const waiting = b.client.next(topic, "g", PUSH);
    await a.client.ack("g", held);
    assert.deepEqual((await waiting).map(({ systemProperties }) => systemProperties.deliveryAttempt), [2]);
  });
}

grpcTest(
  "a push consumer of an orderly group gets one message group in a response",
  [],
  async ({ admin, client }) => {
    await createTopic(admin, "t", "FIFO");
    await createGroup(admin, "g", { consumeMessageOrderly: true });
    await client.join("t", "g");
    await client.receive("t", "g", PUSH);
    for (const body of ["a1", "b1", "a2", "b2"]) await client.send("t", body, { messageGroup: body[0] });
    for (const expected of [["a1", "a2"], ["b1", "b2"]]) {
      assert.deepEqual((await client.next("t", "g", PUSH)).map(bodyOf), expected);
    }
  },
);

grpcTest(
  "a push consumer that started before its FIFO topic gets single messages",
  [],
  async ({ client }) => {
    await client.join("t", "g");
    for (const body of ["a1", "a2"]) await client.send("t", body, { messageGroup: "a" });
    for (const expected of ["a1", "a2"]) {
      const messages = await client.next("t", "g", PUSH);
      assert.deepEqual([messages.map(bodyOf), await client.receive("t", "g", PUSH)], [[expected], []]);
      await client.ack("g", messages[0]);
    }
  },
);

grpcTest(
  "a push consumer that started before its FIFO topic gets single messages after a restart of the server",
  [],
  async ({ client, cluster, connect }) => {
    await client.join("t", "g");
    for (const body of ["a1", "a2", "a3"]) await client.send("t", body, { messageGroup: "a" });
    await client.ack("g", (await client.next("t", "g", PUSH))[0]);
    await cluster.restartBroker();
    const again = connect();
    Object.assign(again.headers, client.headers);
    await again.join("t", "g");
    assert.deepEqual((await again.next("t", "g", PUSH)).map(bodyOf), ["a2"]);
  },
);

for (const port of ["a broker", "a proxy"]) {
  grpcTest(
    `a push consumer at ${port} gets single messages if that restarts before the FIFO topic exists`,
    [],
    async (world) => {
      const connect = async () => port === "a broker" ? world.connect() : (await openProxy(world)).connect();
      const client = await connect();
      await client.join("t", "g");
      client.close();
      await world.cluster.restartBroker();
      const again = await connect();
      Object.assign(again.headers, client.headers);
      for (const body of ["a1", "a2"]) await again.send("t", body, { messageGroup: "a" });
      await again.join("t", "g");
      assert.deepEqual((await again.next("t", "g", PUSH)).map(bodyOf), ["a1"]);
    },
  );
}

grpcTest(
  "a push consumer's last failure becomes a dead letter without a further receive",
  [],
  async ({ admin, client }) => {
    await createTopic(admin, "t");
    await createGroup(admin, "g", { retryMaxTimes: 1 });
    await client.receive("t", "g", PUSH);
    await client.send("t", "bad");
    for (const attempt of [1, 2]) {
      const [message] = await client.next("t", "g", PUSH);
      assert.equal(message.systemProperties.deliveryAttempt, attempt);
      await client.call("changeInvisibleDuration", {
        ...leaseOf("g", message),
        invisibleDuration: durationFromMs(0),
      });
    }
    await eventually(async () => await topicConfigOf(admin, "%DLQ%g") !== undefined);
    assert.deepEqual((await client.next("%DLQ%g", "reader")).map(bodyOf), ["bad"]);
  },
);
