// SPDX-License-Identifier: Apache-2.0
/** A producer against scripted brokers. */
import assert from "node:assert/strict";
import { afterEach, test } from "node:test";
import { Producer } from "../../../src/client/producer.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import type { Response } from "../../../src/remoting/command.ts";
import { ConnectError, RemotingIoError } from "../../../src/remoting/errors.ts";
import { LATER } from "../../../src/remoting/request.ts";
import { logged } from "../../harness/logged.ts";
import { settled, until } from "../../harness/until.ts";
import { FakeNameServer, serve } from "./fake_name_server.ts";
import { DEAD_ADDRESS } from "../../harness/dead_address.ts";

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
});

/** Brokers that have received a heartbeat. */
let introduced: Set<string>;

/** Starts brokers with the given send handlers, and a producer routed to them. */
async function producerOf(answers: Record<string, () => Response>, queueCount = 4): Promise<Producer> {
  const addresses: Record<string, string> = {};
  introduced = new Set();
  for (const [brokerName, answer] of Object.entries(answers)) {
    const server = await serve({
      [RequestCode.SEND_MESSAGE_V2]: answer,
      [RequestCode.HEART_BEAT]: () => {
        introduced.add(brokerName);
        return { code: ResponseCode.SUCCESS };
      },
    });
    cleanups.push(() => server.close());
    addresses[brokerName] = `127.0.0.1:${server.port}`;
  }
  const nameServer = await FakeNameServer.serve(addresses, queueCount);
  cleanups.push(() => nameServer.server.close());
  const producer = new Producer({ nameServers: nameServer.address, group: "g" });
  cleanups.push(() => producer.stop());
  return producer;
}

const stored = () => ({
  code: ResponseCode.SUCCESS,
  fields: { msgId: "7F00000100002A9F0000000000000000", queueId: "0", queueOffset: "0" },
});

test("sends beyond the connection's buffer all arrive, one-way or not", async () => {
  let count = 0;
  const producer = await producerOf({ a: () => (count++, stored()) });
  const message = { topic: "T", body: new Uint8Array(1 << 20) };
  const seventy = Array.from({ length: 70 }, () => message);
  await Promise.all(seventy.map((one) => producer.sendOneway(one)));
  await Promise.all(seventy.map((one) => producer.send(one)));
  assert.equal(count, 140);
});

test("a message that one broker refuses goes to another", async () => {
  const producer = await producerOf({
    full: () => ({ code: ResponseCode.SERVICE_NOT_AVAILABLE, remark: "the disk is full" }),
    well: stored,
  });
  for (let i = 0; i < 8; i++) {
    assert.equal((await producer.send({ topic: "T", body: "m" })).brokerName, "well");
  }
});

test("messages with a queue ID all go to one broker", async () => {
  const producer = await producerOf({ b: stored, a: stored });
  const sent = [];
  for (let i = 0; i < 4; i++) sent.push(await producer.send({ topic: "T", body: "m", queueId: 1 }));
  assert.deepEqual(sent.map(({ brokerName }) => brokerName), ["a", "a", "a", "a"]);
});

test("a message with a queue ID is retried on the same broker, to keep order", async () => {
  const answers = [{ code: ResponseCode.SYSTEM_BUSY }];
  const producer = await producerOf({ b: stored, a: () => answers.pop() ?? stored() });
  assert.equal((await producer.send({ topic: "T", body: "m", queueId: 1 })).brokerName, "a");
});

test("request() first registers with all brokers, since any may relay the reply", async () => {
  const known = Promise.withResolvers<string[]>();
  const answer = () => {
    known.resolve([...introduced]);
    return stored();
  };
  const producer = await producerOf({ a: answer, b: answer });
  const asked = assert.rejects(producer.request({ topic: "T", body: "?" }, 60_000), /is stopped/);
  assert.deepEqual((await known.promise).sort(), ["a", "b"]);
  producer.stop();
  await asked;
});

test("request() sends even while one broker does not respond", async () => {
  const sent = Promise.withResolvers<void>();
  const servers = await Promise.all([
    serve({
      [RequestCode.SEND_MESSAGE_V2]: () => (sent.resolve(), stored()),
      [RequestCode.HEART_BEAT]: stored,
    }),
    serve({ [RequestCode.HEART_BEAT]: () => LATER }),
  ]);
  const [a, b] = servers.map(({ port }) => `127.0.0.1:${port}`);
  const nameServer = await FakeNameServer.serve({ a, b });
  cleanups.push(...[...servers, nameServer.server].map((server) => () => server.close()));
  const producer = new Producer({ nameServers: nameServer.address, group: "g", timeoutMs: 3_600_000 });
  const asked = assert.rejects(producer.request({ topic: "T", body: "?", queueId: 0 }, 400));
  await sent.promise;
  producer.stop();
  await asked;
});

test("a failed send refreshes the route, also for a new topic", async () => {
  const server = await serve({ [RequestCode.SEND_MESSAGE_V2]: stored, [RequestCode.HEART_BEAT]: stored });
  const nameServer = await FakeNameServer.serve({ a: DEAD_ADDRESS });
  nameServer.missing = "New";
  cleanups.push(...[server, nameServer.server].map((each) => () => each.close()));
  for (const topic of ["T", "New"]) {
    const producer = new Producer({ nameServers: nameServer.address, group: "g", retries: 0 });
    cleanups.push(() => producer.stop());
    nameServer.brokers = { a: DEAD_ADDRESS };
    await assert.rejects(producer.send({ topic, body: "m" }), /can't connect/);
    nameServer.brokers = { a: `127.0.0.1:${server.port}` };
    await producer.send({ topic, body: "m" });
  }
});

test("an UNKNOWN decision waits for no response, since Apache sends none", async () => {
  const server = await serve({
    [RequestCode.SEND_MESSAGE_V2]: stored,
    [RequestCode.HEART_BEAT]: stored,
    [RequestCode.END_TRANSACTION]: () => LATER,
  });
  const nameServer = await FakeNameServer.serve({ a: `127.0.0.1:${server.port}` });
  cleanups.push(...[server, nameServer.server].map((each) => () => each.close()));
  const producer = new Producer({ nameServers: nameServer.address, group: "g", timeoutMs: 3_600_000 });
  cleanups.push(() => producer.stop());
  const { decision } = await producer.sendInTransaction({ topic: "T", body: "m" }, () => "UNKNOWN");
  assert.equal(decision, "UNKNOWN");
});

test("an invalid body is rejected without corrupting the next message", async () => {
  const producer = await producerOf({ a: stored });
  const order = { id: 1 } as unknown as string;
  await assert.rejects(producer.send({ topic: "T", body: order }), /must be a string or a Uint8Array/);
  await producer.send({ topic: "T", body: "m" });
});

test("a rejected transaction decision is logged", async () => {
  const producer = await producerOf({ a: stored });
  const notes = await logged(() => producer.sendInTransaction({ topic: "T", body: "m" }, () => "COMMIT"));
  assert.match(notes.join("\n"), /cannot send COMMIT .*not supported/);
});

test("a producer that decides registers with a new master without waiting for its next heartbeat", async (t) => {
  t.mock.timers.enable({ apis: ["setInterval"] });
  const heartbeats: string[] = [];
  const [first, second] = await Promise.all(["first", "second"].map(async (name) => {
    const server = await serve({
      [RequestCode.HEART_BEAT]: () => {
        heartbeats.push(name);
        return { code: ResponseCode.SUCCESS };
      },
    });
    cleanups.push(() => server.close());
    return `127.0.0.1:${server.port}`;
  }));
  const nameServer = await FakeNameServer.serve({ a: first });
  cleanups.push(() => nameServer.server.close());
  const producer = new Producer({ nameServers: nameServer.address, group: "g", decide: () => "COMMIT" });
  cleanups.push(() => producer.stop());
  await until(() => heartbeats.includes("first"));
  // A member forgets its clients when its role changes, so the former master needs a heartbeat too.
  for (const [name, address] of [["second", second], ["first", first]]) {
    await settled(() => heartbeats.length);
    heartbeats.length = 0;
    nameServer.brokers = { a: address };
    t.mock.timers.tick(3000);
    await until(() => heartbeats.includes(name), 20_000);
  }
});

test("a retry that can't connect does not hide that the first attempt may have stored the message", async () => {
  const nameServer = await FakeNameServer.serve({});
  const broker = await serve({
    [RequestCode.SEND_MESSAGE_V2]: () => {
      nameServer.brokers = { a: DEAD_ADDRESS };
      void broker.close();
      return LATER;
    },
  });
  nameServer.brokers = { a: `127.0.0.1:${broker.port}` };
  const producer = new Producer({ nameServers: nameServer.address, group: "g" });
  cleanups.push(() => nameServer.server.close(), () => producer.stop());
  await assert.rejects(
    producer.send({ topic: "T", body: "m" }),
    (error) => error instanceof RemotingIoError && !(error instanceof ConnectError),
  );
});
