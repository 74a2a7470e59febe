// SPDX-License-Identifier: Apache-2.0
/** Stock push consumers lose nothing while their application is deployed, on two sets and through a proxy. */
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { Producer } from "../../src/client/mod.ts";
import { apacheMissing } from "../harness/processes/apache.ts";
import { type Child, PATIENCE_MS } from "../harness/processes/child.ts";
import { freePort } from "../harness/processes/ports.ts";
import { newBrokerSite, startBroker, startNameServer, Workspace } from "../harness/processes/servers.ts";
import { installOrSkip, notAllInterop, testUnless } from "../harness/skips.ts";
import { teardown } from "../harness/teardown.ts";
import { eventually, until } from "../harness/until.ts";
import { Rmq } from "../unit/cli/admin/rmq.ts";
import { installJavaMembers, type StartDriver } from "./grpc/driver.ts";
import { startRemotingProxy } from "./remoting_proxy.ts";
import { lazily } from "./suite.ts";

const MEMBER_COUNT = 10;
const SEND_PAUSE_MS = 20;
const options = { timeout: 600_000 };

let startMembers: StartDriver;
const test = testUnless(
  notAllInterop ?? await apacheMissing("5.5.0") ?? await installOrSkip("the Java gRPC client", async () => {
    startMembers = await installJavaMembers();
  }),
);

const cleanup = new AsyncDisposableStack();
const world = lazily(async () => {
  const workspace = cleanup.adopt(await Workspace.create(), (opened) => opened.remove());
  const killLater = (child: Child) => cleanup.defer(() => child.kill());
  const { address: namesrv, child } = await startNameServer("rmq", workspace);
  killLater(child);
  const grpcPorts = [await freePort(), await freePort(), await freePort()];
  // broker-b is like one that has run for long: a new group starts at the end of its queues.
  const aged = { accessMessageInMemoryMaxRatio: 0 };
  await Promise.all(["broker-a", "broker-b"].map(async (name, at) => {
    const properties = { bindAddress: "127.0.0.1", grpcServerPort: grpcPorts[at], ...at === 1 && aged };
    const site = await newBrokerSite(workspace, { name, cluster: "Deploys", namesrv, properties });
    killLater(await startBroker("rmq", site, workspace));
  }));
  const proxy = await startRemotingProxy(namesrv, { grpcServerPort: String(grpcPorts[2]) });
  killLater(proxy.child);
  const driver = startMembers(workspace.path, "-");
  killLater(driver.child);
  const producer = cleanup.use(new Producer({ nameServers: namesrv, group: "shop", timeoutMs: PATIENCE_MS }));
  /** The direct address, and the proxy's. */
  const addresses = {
    remoting: [namesrv, proxy.address],
    grpc: [0, 2].map((at) => `127.0.0.1:${grpcPorts[at]}`),
  };
  return { driver, producer, addresses, rmq: new Rmq(namesrv) };
});

for (const kind of ["remoting", "grpc"] as const) {
  test(`ten ${kind} members go through a deploy and its rollback under load`, options, async () => {
    const { driver, producer, addresses, rmq } = await world.get();
    const [orders, returns] = [`${kind}-orders`, `${kind}-returns`];
    for (const topic of [orders, returns]) await rmq.ok("topic", "create", topic, "--queues", "5");
    for (let count = 0; count < 20; count++) await producer.send({ topic: returns, body: "older" });
    const versions = {
      old: `${orders}:paid`,
      new: `${orders}:paid||refund,${returns}:*`,
      back: `${orders}:paid`,
    };
    const start = (version: keyof typeof versions, at: number) =>
      driver.run(kind, `${version}-${at}`, kind, addresses[kind][at % 2], versions[version]);
    const stop = (version: string, at: number) => driver.run("stop", `${version}-${at}`);
    const places = Array.from({ length: MEMBER_COUNT }, (_, at) => at);

    const ledger: string[] = [];
    let tags = ["paid"];
    let isRunning = true;
    const sendRound = () =>
      Promise.all(tags.map((tag) => {
        const body = `${tag}-${ledger.length}`;
        ledger.push(body);
        return producer.send({ topic: tag === "return" ? returns : orders, tags: tag, body });
      }));
    const complete = async () => {
      const sent = new Set(ledger);
      const missing = () => [...sent.difference(new Set(driver.of(kind).map(({ body }) => body)))];
      await until(() => missing().length === 0, PATIENCE_MS).catch(() => assert.deepEqual(missing(), []));
    };
    await Promise.all(places.map((at) => start("old", at)));
    // A new group that pops starts with its first pop at each broker.
    if (kind === "grpc") await rmq.ok("offset", "reset", kind, orders, "--to", "earliest", "--yes");
    const load = (async () => {
      while (isRunning) await Promise.all([sendRound(), setTimeout(SEND_PAUSE_MS)]);
    })();
    try {
      for (const at of places) {
        await start("new", at);
        tags = ["paid", "refund", "return"];
        await sendRound();
        await stop("old", at);
      }
      for (const at of places) {
        await start("back", at);
        await sendRound();
        if (at === MEMBER_COUNT - 1) {
          tags = ["paid"];
          await complete();
        }
        await stop("new", at);
      }
      await sendRound();
    } finally {
      isRunning = false;
      await load;
    }
    await complete();
    assert.deepEqual(
      driver.of(kind).filter(({ id, body }) => !id.startsWith("new") && !body.startsWith("paid")),
      [],
    );
    await Promise.all(places.map((at) => stop("back", at)));
  });
}

test("two orderly consumers with one client id process each message once", options, async () => {
  const { driver, producer, addresses, rmq } = await world.get();
  await rmq.ok("topic", "create", "twins", "--queues", "2");
  const sent: string[] = [];
  const pass = async () => {
    for (let count = 0; count < 20; count++) {
      const body = String(sent.length);
      sent.push(body);
      await producer.send({ topic: "twins", body });
    }
    await eventually(async () =>
      (await rmq.json("group", "lag", "twins")).lag === 0 && driver.of("twins").length >= sent.length
    );
  };
  for (const [at, address] of addresses.remoting.entries()) {
    await driver.run("remoting", `twin-${at}`, "twins", address, "twins:*", "instance=1", "orderly=true");
    await pass();
  }
  await eventually(async () => /several processes/.test((await rmq.run(["doctor"])).out));
  await driver.run("stop", "twin-0");
  await pass();
  assert.deepEqual(driver.of("twins").map(({ body }) => body).sort(), sent.sort());
  await driver.run("stop", "twin-1");
});

test(
  "a new group with CONSUME_FROM_TIMESTAMP gets no earlier message of a recent queue",
  options,
  async () => {
    const { driver, producer, addresses, rmq } = await world.get();
    await rmq.ok("topic", "create", "timed", "--queues", "1", "--broker", "broker-a");
    await producer.send({ topic: "timed", body: "earlier" });
    // The client's times are whole seconds.
    const fromMs = Date.now() + 1000;
    await until(() => Date.now() > fromMs);
    await producer.send({ topic: "timed", body: "later" });
    await driver.run("remoting", "timed", "timed", addresses.remoting[0], "timed:*", `fromMs=${fromMs}`);
    assert.deepEqual((await driver.received("timed", "later")).map(({ body }) => body), ["later"]);
  },
);

test("a topic that is bound to a namespace serves only that one", options, async () => {
  const { driver, producer, addresses, rmq } = await world.get();
  await rmq.ok("topic", "create", "bound", "--queues", "2", "--broker", "broker-a", "--namespace", "prod");
  const start = (kind: keyof typeof addresses, name: string) =>
    driver.run(kind, name, `bound-${kind}`, addresses[kind][0], "bound:*", `namespace=${name}`);
  await assert.rejects(start("grpc", "test"), /belongs to the namespace "prod"/);
  await Promise.all([start("remoting", "test"), start("remoting", "prod"), start("grpc", "prod")]);
  for (const queueId of [0, 1]) await producer.send({ topic: "bound", queueId, body: `${queueId}` });
  for (const kind of ["remoting", "grpc"]) {
    assert.deepEqual((await driver.received(`bound-${kind}`, "0", "1")).map(({ id }) => id), [
      "prod",
      "prod",
    ]);
  }
});

teardown(() => cleanup.disposeAsync());
