// SPDX-License-Identifier: Apache-2.0
/** Consumers against scripted brokers. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import process from "node:process";
import { afterEach, test } from "node:test";
import { fileURLToPath } from "node:url";
import { Consumer } from "../../../src/client/consumer.ts";
import { encodeConsumerList } from "../../../src/protocol/bodies/consumer_list.ts";
import { decodeHeartbeat } from "../../../src/protocol/bodies/heartbeat.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { type Handler, LATER } from "../../../src/remoting/request.ts";
import type { RemotingServer } from "../../../src/remoting/server.ts";
import { until } from "../../harness/until.ts";
import { FakeNameServer, serve } from "./fake_name_server.ts";
import { DEAD_ADDRESS } from "../../harness/dead_address.ts";
import { RUN_ARGS } from "../../harness/runtime.ts";

const STOPPED_EARLY = fileURLToPath(new URL("./stopped_early.ts", import.meta.url));

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
});

const success = () => ({ code: ResponseCode.SUCCESS });

/** A name server routing to one broker that accepts `codes`, and to the offline brokers `gone`. */
async function clusterOf(codes: readonly number[], gone: readonly string[] = []): Promise<FakeNameServer> {
  const broker = await serve(Object.fromEntries(codes.map((code) => [code, success])));
  cleanups.push(() => broker.close());
  const addresses = [...gone.map((name) => [name, DEAD_ADDRESS]), ["b", `127.0.0.1:${broker.port}`]];
  const nameServer = await FakeNameServer.serve(Object.fromEntries(addresses));
  cleanups.push(() => nameServer.server.close());
  return nameServer;
}

test("a program exits after stopping consumers that are still starting", async () => {
  const { address } = await clusterOf([RequestCode.HEART_BEAT, RequestCode.UNREGISTER_CLIENT]);
  const args = [...RUN_ARGS, STOPPED_EARLY, address];
  const program = spawn(process.execPath, args, { stdio: "ignore" });
  cleanups.push(() => program.kill("SIGKILL"));
  assert.deepEqual(await once(program, "exit"), [0, null]);
});

test("a consumer with an SQL filter starts while a broker is offline", async () => {
  const codes = [RequestCode.CHECK_CLIENT_CONFIG, RequestCode.HEART_BEAT, RequestCode.UNREGISTER_CLIENT];
  const { address } = await clusterOf(codes, ["a-gone"]);
  const subscriptions = { T: { sql: "colour = 'red'" } };
  const one = new Consumer({ nameServers: address, group: "g", subscriptions, onMessages: () => {} });
  await one.start();
  await one.stop();
});

/** A broker without messages that reports the consumer and `others` as the group's members. */
async function brokerOf(others: string[], more: Record<number, Handler> = {}): Promise<RemotingServer> {
  let clientId = "";
  const end = () => ({ code: ResponseCode.SUCCESS, fields: { offset: "7" } });
  const broker = await serve({
    [RequestCode.HEART_BEAT]: ({ body, connection }) => {
      clientId = decodeHeartbeat(body, 0).clientId;
      connection.notify({ code: RequestCode.NOTIFY_CONSUMER_IDS_CHANGED });
      return success();
    },
    [RequestCode.GET_CONSUMER_LIST_BY_GROUP]: () => {
      return { ...success(), body: encodeConsumerList([clientId, ...others]) };
    },
    [RequestCode.QUERY_CONSUMER_OFFSET]: () => ({ code: ResponseCode.QUERY_NOT_FOUND }),
    [RequestCode.GET_MIN_OFFSET]: end,
    [RequestCode.GET_MAX_OFFSET]: end,
    [RequestCode.UPDATE_CONSUMER_OFFSET]: success,
    [RequestCode.PULL_MESSAGE]: () => LATER,
    [RequestCode.UNREGISTER_CLIENT]: success,
    ...more,
  });
  cleanups.push(() => broker.close());
  return broker;
}

async function consumerOf(brokers: Readonly<Record<string, RemotingServer>>): Promise<Consumer> {
  const addresses = Object.entries(brokers).map(([name, { port }]) => [name, `127.0.0.1:${port}`]);
  const nameServer = await FakeNameServer.serve(Object.fromEntries(addresses));
  cleanups.push(() => nameServer.server.close());
  const given = { nameServers: nameServer.address, group: "g", subscriptions: { T: "*" } };
  return new Consumer({ ...given, onMessages: () => {} });
}

test("a new group's offset is committed before the first pull", async () => {
  let keptOffset: string | undefined;
  const keptAtPull = Promise.withResolvers<string | undefined>();
  const a = await brokerOf([], {
    [RequestCode.UPDATE_CONSUMER_OFFSET]: ({ fields }) => {
      if (fields?.topic === "T") keptOffset = fields.commitOffset;
      return success();
    },
    [RequestCode.PULL_MESSAGE]: ({ fields }) => {
      if (fields?.topic === "T") keptAtPull.resolve(keptOffset);
      return LATER;
    },
  });
  const one = await consumerOf({ a });
  await one.start();
  assert.equal(await keptAtPull.promise, "7");
  await one.stop();
});

test("a consumer takes no queue from others that a restarted broker does not know yet", async () => {
  const a = await brokerOf([]);
  const b = await brokerOf(["other"]);
  const one = await consumerOf({ a, b });
  await one.start();
  for (const connection of a.connections) connection.close();
  await until(() => one.queues.filter((queue) => queue.startsWith("T/")).length === 1);
  await one.stop();
});
