// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { MemoryConnection } from "../../harness/memory_connection.ts";
import { broker, identity, MemoryNameServer, topics } from "./memory_name_server.ts";

/** Enough topics for a registration to be queued. */
const MANY_TOPICS = 600;

function ownTopics(brokerName: string, count = 10) {
  return topics(...Array.from({ length: count }, (_, i) => `${brokerName}_${i}`));
}

async function withBrokers<T>(
  count: number,
  run: (server: MemoryNameServer, registerAll: () => Promise<unknown>) => T | Promise<T>,
): Promise<T> {
  const server = new MemoryNameServer();
  const apis = Array.from({ length: count }, () => server.api());
  const registerAll = () =>
    Promise.all(apis.map((api, i) => api.registerBroker(broker(`b${i}`), ownTopics(`b${i}`))));
  try {
    await registerAll();
    return await run(server, registerAll);
  } finally {
    server.remove();
  }
}

/** Counts map lookups: each visit of a topic takes at least one. */
function lookupsOf(work: () => void): number {
  const { get } = Map.prototype;
  let count = 0;
  Map.prototype.get = function (key) {
    count++;
    return get.call(this, key);
  };
  try {
    work();
  } finally {
    Map.prototype.get = get;
  }
  return count;
}

test("draining and removing a broker costs the same among 5 and 50 brokers", async () => {
  const leave = ({ routes }: MemoryNameServer) =>
    lookupsOf(() => {
      routes.wipeWritePerm("b0");
      routes.unregister("b0", identity("b0").brokerAddr);
    });
  const few = await withBrokers(5, leave);
  assert.ok(few >= 10);
  assert.equal(await withBrokers(50, leave), few);
});

for (const count of [5, 50]) {
  test(`one changed broker of ${count} costs one parsed registration and only its own routes`, () =>
    withBrokers(count, async (server, registerAll) => {
      const routeOf = async (topic: string) => {
        const request = { code: RequestCode.GET_ROUTEINFO_BY_TOPIC, fields: { topic } };
        return (await new MemoryConnection().ask(server.dispatch, request)).body;
      };
      const allRoutes = () => Promise.all(Array.from({ length: count }, (_, i) => routeOf(`b${i}_0`)));
      const before = await allRoutes();
      await server.api().registerBroker(broker("b0", 1), ownTopics("b0"));
      const parsed: string[] = [];
      const register = server.routes.register.bind(server.routes);
      server.routes.register = (registration, connection) => {
        parsed.push(registration.brokerName);
        return register(registration, connection);
      };
      await registerAll();
      assert.deepEqual(parsed, ["b0"]);
      assert.deepEqual((await allRoutes()).flatMap((body, i) => body === before[i] ? [] : [i]), [0]);
    }));
}

for (const count of [2, 20]) {
  test(`${count} large registrations that arrive together take one turn each`, () =>
    withBrokers(0, async (server) => {
      const body = ownTopics("all", MANY_TOPICS);
      const all = Array.from({ length: count }, (_, i) => server.api().registerBroker(broker(`b${i}`), body));
      for (let before = 0; before < count; await setImmediate()) {
        const { size } = server.routes.clusterInfo().brokerAddrTable;
        assert.ok(size - before <= 1, `${size - before} in one turn`);
        before = size;
      }
      await Promise.all(all);
    }));
}

test("a queued registration does not undo a later unregistration, deletion or disconnect", () =>
  withBrokers(0, async (server) => {
    const body = ownTopics("all", MANY_TOPICS);
    const closing = new MemoryConnection();
    void server.api(closing).registerBroker(broker("closed"), body);
    closing.close();
    const api = server.api();
    await Promise.all([
      api.registerBroker(broker("left"), body),
      api.registerBroker(broker("stays"), body),
      api.unregisterBroker(identity("left")),
      api.deleteTopic("all_0"),
    ]);
    assert.deepEqual([...server.routes.clusterInfo().brokerAddrTable.keys()], ["stays"]);
    assert.equal(server.routes.topics().length, MANY_TOPICS - 1);
  }));
