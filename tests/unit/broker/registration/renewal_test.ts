// SPDX-License-Identifier: Apache-2.0
/** What the periodic registration costs, between real registrations and a real name server's handlers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { Registration, type RegistrationOptions } from "../../../../src/broker/registration/registration.ts";
import { DataVersion } from "../../../../src/protocol/bodies/data_version.ts";
import { topicConfig } from "../../../../src/protocol/bodies/topic_config.ts";
import { ORDER_NAMESPACE } from "../../../../src/protocol/headers/name_server.ts";
import type { Command, OutgoingRequest } from "../../../../src/remoting/command.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { bodyBytes, MemoryConnection } from "../../../harness/memory_connection.ts";
import { MemoryNameServer } from "../../namesrv/memory_name_server.ts";

const PERIOD_MS = 30_000;
/** Per broker and period. */
const FEW_BYTES = 400;

class Scene {
  readonly clock = new ManualClock();
  nameServer = new MemoryNameServer();
  readonly topics = { dataVersion: new DataVersion(0, 1, 1), table: new Map() };
  /** Makes the name server ignore the fields that only rmq knows. */
  isApache = false;
  beforeRequest = (_request: OutgoingRequest) => {};
  #byteCount = 0;
  readonly #registrations: Registration[] = [];
  readonly #connections: MemoryConnection[] = [];

  constructor(topicCount = 100, attributes = new Map<string, string>()) {
    for (let count = 0; count < topicCount; count++) {
      this.topics.table.set(`T${count}`, topicConfig(`T${count}`, { attributes }));
    }
  }

  async join(brokerId: number, given: Partial<RegistrationOptions> = {}): Promise<Registration> {
    const registration = new Registration({
      clock: this.clock,
      clusterName: "C",
      brokerName: "a",
      brokerId,
      brokerAddress: () => `a${brokerId}:1`,
      haAddress: () => `a${brokerId}:2`,
      nameServers: ["n:9876"],
      registerIntervalMs: PERIOD_MS,
      registerTimeoutMs: PERIOD_MS,
      forceRegister: undefined,
      singleTopicRegister: () => false,
      topics: this.topics,
      brokerPermission: () => 6,
      connect: () => Promise.resolve(this.#connect()),
      ...given,
    });
    this.#registrations.push(registration);
    await this.#finish(registration.start());
    return registration;
  }

  /** @returns the bytes that all brokers have sent in the period */
  async period(): Promise<number> {
    this.#byteCount = 0;
    this.nameServer.clock.advance(PERIOD_MS);
    this.nameServer.routes.expire();
    this.clock.advance(PERIOD_MS);
    await this.#finish(Promise.all(this.#registrations.map((one) => one.published())));
    return this.#byteCount;
  }

  restartNameServer(): void {
    this.nameServer.remove();
    this.nameServer = new MemoryNameServer();
    for (const connection of this.#connections.splice(0)) connection.close();
  }

  [Symbol.dispose](): void {
    for (const registration of this.#registrations) registration.leave();
    this.nameServer.remove();
  }

  /** Encoding goes on in slices, for which the clock must turn. */
  async #finish(work: Promise<unknown>): Promise<void> {
    const isDone = work.then(() => true);
    while (!await Promise.race([isDone, setImmediate(false)])) this.clock.advance(0);
  }

  #connect(): MemoryConnection {
    const connection = new MemoryConnection();
    connection.request = async (request): Promise<Command> => {
      this.beforeRequest(request);
      this.#byteCount += JSON.stringify(request.fields).length + (request.body?.length ?? 0);
      const { lastReceipt: _, ...ofApache } = request.fields!;
      const incoming = { ...request, fields: this.isApache ? ofApache : request.fields };
      const response = await connection.ask(this.nameServer.dispatch, incoming);
      const body = bodyBytes(response);
      const { code, fields = null } = response;
      return { ...connection.incoming(incoming).command, code, fields, body: body.length > 0 ? body : null };
    };
    this.#connections.push(connection);
    return connection;
  }
}

test("an unchanged table costs a few bytes, keeps the broker alive, and still gets every answer", async () => {
  using scene = new Scene();
  const [masters, ordered]: (string | undefined)[][] = [[], []];
  await scene.join(0, { onOrderTopics: (topics) => ordered.push(...topics) });
  await scene.join(1, { onAnswer: (_, { masterAddr }) => masters.push(masterAddr) });
  await scene.period();
  for (let count = 0; count < 5; count++) assert.ok(await scene.period() < 2 * FEW_BYTES);
  assert.deepEqual([...scene.nameServer.routes.members("a").keys()], [0, 1]);
  assert.deepEqual(masters, Array(7).fill("a0:1"));
  await scene.nameServer.kv.put(ORDER_NAMESPACE, "T7", "a:8");
  assert.ok(await scene.period() < 2 * FEW_BYTES);
  assert.deepEqual(ordered, ["T7"]);
});

test("Apache's name servers, and all with forceRegister=true, get every topic in every period", async () => {
  for (const [isApache, forceRegister] of [[true, undefined], [false, true]]) {
    using scene = new Scene();
    scene.isApache = isApache!;
    await scene.join(0, { forceRegister });
    for (let count = 0; count < 3; count++) assert.ok(await scene.period() > 100 * 100);
  }
});

const LOSSES: Record<string, (scene: Scene) => unknown> = {
  "a route is deleted": ({ nameServer }) => nameServer.routes.removeTopic("T7"),
  "the name server restarts": (scene) => scene.restartNameServer(),
  "the broker is unregistered": ({ nameServer }) => nameServer.routes.unregister("a", "a0:1"),
  "another master comes and goes": async (scene) => {
    const other = await scene.join(0, { brokerAddress: () => "other:1" });
    await other.stop();
  },
  "a topic changes unannounced": ({ nameServer, topics }) => {
    topics.table.set("T7", topicConfig("T7", { writeQueueNums: 3 }));
    topics.dataVersion = topics.dataVersion.next(nameServer.clock.nowMs());
  },
};

for (const [what, lose] of Object.entries(LOSSES)) {
  test(`when ${what}, the next period mends the routes, and the one after it is cheap`, async () => {
    using scene = new Scene();
    await scene.join(0);
    await lose(scene);
    await scene.period();
    const { queueDatas, brokerDatas } = scene.nameServer.routes.route("T7")!;
    assert.deepEqual(
      [queueDatas[0].writeQueueNums, brokerDatas[0].brokerAddrs.get(0)],
      [scene.topics.table.get("T7").writeQueueNums, "a0:1"],
    );
    assert.ok(await scene.period() < FEW_BYTES);
  });
}

test("a set whose table needs two frames comes to rest, and mends a route lost between the two", async () => {
  using scene = new Scene(20, new Map([["large", "x".repeat(1 << 20)]]));
  let partCount = 0;
  scene.beforeRequest = () => {
    if (++partCount === 2) scene.nameServer.routes.removeTopic("T0");
  };
  await scene.join(0);
  assert.deepEqual([partCount, scene.nameServer.routes.route("T0")], [2, undefined]);
  await scene.period();
  assert.ok(scene.nameServer.routes.route("T0"));
  await scene.join(1);
  await scene.period();
  assert.ok(await scene.period() < 2 * FEW_BYTES);
});
