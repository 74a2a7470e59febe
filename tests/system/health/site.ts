// SPDX-License-Identifier: Apache-2.0
/** A cluster that a test builds and breaks: servers in this process, on real sockets, each with its metrics port. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Clock } from "../../../src/base/loop/clock.ts";
import { systemClock } from "../../../src/base/loop/system_clock.ts";
import type { RunningBroker } from "../../../src/broker/broker.ts";
import type { ClusterOptions } from "../../../src/admin/cluster.ts";
import { Consumer, type ConsumerOptions } from "../../../src/client/consumer.ts";
import { Producer } from "../../../src/client/producer.ts";
import { localBrokerPairs, startLocalBroker, startLocalNameServer } from "../../harness/local_servers.ts";
import { Rmq } from "../../unit/cli/admin/rmq.ts";
import { etcdMembers } from "../failover/etcd.ts";
import { LOCAL } from "../failover/server.ts";
import { TestClient } from "../../unit/grpc/client.ts";
import { TestDisk } from "../../harness/test_disk.ts";
import { TcpProxy } from "../../harness/tcp_proxy.ts";
import { sparingly } from "../../harness/until.ts";
import { freeBrokerPort, freePort } from "../../harness/processes/ports.ts";
import { openProxy } from "../../unit/proxy/open_proxy.ts";
import type { Target } from "./alerts.ts";

export const LOG_FILE_BYTES = 1 << 20;

export class SiteBroker {
  readonly disk = new TestDisk();
  /** Added to its wall clock. */
  shiftMs = 0;
  /** Added to the clock that measures durations. May only grow. */
  skippedMs = 0;
  running: RunningBroker | undefined;
  readonly #clock: Clock = {
    ...systemClock,
    nowMs: () => Date.now() + this.shiftMs,
    monotonicMs: () => systemClock.monotonicMs() + this.skippedMs,
  };

  constructor(
    readonly port: number,
    readonly metricsPort: number,
    readonly store: string,
    readonly pairs: readonly string[],
  ) {}

  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  /** Stops it first if it runs. @param more configuration for this start only */
  async start(...more: string[]): Promise<this> {
    await this.stop();
    this.running = await startLocalBroker([...this.pairs, ...more], {
      files: this.disk.files,
      clock: this.#clock,
    });
    return this;
  }

  async stop(): Promise<void> {
    const { running } = this;
    this.running = undefined;
    await running?.stop();
  }

  async readiness(): Promise<[status: number, text: string]> {
    const response = await fetch(`http://127.0.0.1:${this.metricsPort}/readyz`);
    return [response.status, await response.text()];
  }
}

export class Site {
  readonly directory = mkdtempSync(join(tmpdir(), "rmq-health-"));
  readonly targets: Target[] = [];
  readonly nameServers: string[] = [];
  /** How tools connect. */
  access: Pick<ClusterOptions, "credentials" | "tls" | "timeoutMs"> = { timeoutMs: 30_000 };
  /** The same, as options of `rmq`. */
  arguments: string[] = [];
  readonly #cleanUps: (() => unknown)[] = [() => rmSync(this.directory, { recursive: true, force: true })];

  static async with(use: (site: Site) => Promise<void>): Promise<void> {
    const site = new Site();
    try {
      await use(site);
    } finally {
      for (const cleanUp of site.#cleanUps.reverse()) await cleanUp();
    }
  }

  get connection(): ClusterOptions {
    return { nameServers: this.nameServers.join(";"), ...this.access };
  }

  get rmq(): Rmq {
    return new Rmq(this.connection.nameServers);
  }

  defer(cleanUp: () => unknown): void {
    this.#cleanUps.push(cleanUp);
  }

  async nameServer(...pairs: string[]) {
    const port = await freePort();
    const own = [`listenPort=${port}`, `configStorePath=${join(this.directory, `${port}.properties`)}`];
    const open = () => startLocalNameServer(this.directory, ...own, ...pairs);
    let server: Awaited<ReturnType<typeof open>> | undefined = await open();
    const { address } = server;
    const stop = async () => server = await server?.stop() ?? undefined;
    this.nameServers.push(address);
    this.defer(stop);
    return { address, stop, start: async () => void (server = await open()) };
  }

  /** Configures a broker without starting it. The first one also starts a name server, if there is none. */
  async place(name: string, ...pairs: string[]): Promise<SiteBroker> {
    if (this.nameServers.length === 0) await this.nameServer();
    const [port, metricsPort] = [await freeBrokerPort(), await freePort()];
    const store = join(this.directory, `store-${port}`);
    const broker = new SiteBroker(port, metricsPort, store, [
      ...localBrokerPairs(name, port, store, this.nameServers.join(";")),
      `mappedFileSizeCommitLog=${LOG_FILE_BYTES}`,
      "mappedFileSizeConsumeQueue=200000",
      "metricsExporterType=PROM",
      "metricsPromExporterHost=127.0.0.1",
      `metricsPromExporterPort=${metricsPort}`,
      ...pairs,
    ]);
    this.targets.push({ job: "rocketmq", instance: `127.0.0.1:${metricsPort}` });
    this.defer(() => broker.stop());
    return broker;
  }

  async broker(name: string, ...pairs: string[]): Promise<SiteBroker> {
    return await (await this.place(name, ...pairs)).start();
  }

  /** A classic master `broker-a` and its slave. */
  async pair(role: "SYNC_MASTER" | "ASYNC_MASTER", ...pairs: string[]) {
    const master = await this.broker("broker-a", `brokerRole=${role}`, ...pairs);
    const slave = await this.broker("broker-a", "brokerRole=SLAVE", "brokerId=1", ...pairs);
    return { master, slave };
  }

  /** etcd, a name server with a controller, and the set `broker-a`, whose first member is master. */
  controlledSet(count: number, ...pairs: string[]) {
    return this.controlledSetOn(1, count, ...pairs);
  }

  /** Like `controlledSet`, with several members of etcd. */
  async controlledSetOn(etcdCount: number, count: number, ...pairs: string[]) {
    const { members: etcds, endpoints } = await etcdMembers(this.directory, Array(etcdCount).fill(LOCAL));
    for (const etcd of etcds) {
      this.defer(() => etcd.kill());
      await etcd.start();
    }
    const port = await freePort([0, 1]);
    await this.nameServer(
      "enableControllerInNamesrv=true",
      `controllerEtcdEndpoints=${endpoints.join(";")}`,
      `controllerListenPort=${port}`,
      `controllerMetricsPort=${port + 1}`,
    );
    this.targets.push({ job: "rocketmq-controller", instance: `127.0.0.1:${port + 1}` });
    const members: SiteBroker[] = [];
    while (members.length < count) {
      members.push(
        await this.broker(
          "broker-a",
          "enableControllerMode=true",
          `controllerAddr=127.0.0.1:${port}`,
          ...pairs,
        ),
      );
      await this.inSync(members.length);
    }
    return { etcd: etcds[0], members };
  }

  /** Waits until the controlled set has a master, and this many members in sync. */
  inSync(count: number): Promise<void> {
    return sparingly(async () => {
      const { out } = await this.rmq.run(["doctor", "--json", ...this.arguments]);
      const wanted = count === 1 ? "setWithoutStandby" : "setOk";
      return JSON.parse(out).checks.some(({ code, values }) =>
        code === wanted ? (values.count ?? 1) === count : count === 1 && code === "sendsLackSlaves"
      );
    });
  }

  async proxyTo(port: number): Promise<TcpProxy> {
    const proxy = await TcpProxy.listen({ host: "127.0.0.1", port });
    this.defer(() => proxy.close());
    return proxy;
  }

  /** Creates a topic of one queue on every master, and sends it messages. */
  async topic(topic: string, count = 0, body = "x"): Promise<void> {
    await this.rmq.ok("topic", "create", topic, "--queues", "1");
    await this.send(topic, count, body);
  }

  async send(topic: string, count: number, body = "x"): Promise<void> {
    const producer = new Producer({ ...this.connection, group: "shop" });
    try {
      await Promise.all(Array.from({ length: count }, () => producer.send({ topic, tags: "paid", body })));
    } finally {
      await producer.stop();
    }
  }

  async consumer(
    group: string,
    subscriptions: Record<string, string>,
    options: Partial<ConsumerOptions> = {},
  ) {
    const consumer = new Consumer({
      ...this.connection,
      group,
      subscriptions,
      from: "first",
      onMessages() {},
      ...options,
    });
    this.defer(() => consumer.stop());
    await consumer.start();
    return consumer;
  }

  /** A group that has consumed nothing of a topic, and has no consumer. */
  async absentGroup(group: string, topic: string): Promise<void> {
    await this.rmq.ok("group", "create", group);
    await this.rmq.ok("offset", "reset", group, topic, "--to", "earliest", "--yes");
  }

  /** Starts `rmq proxy`. @returns a gRPC client of it */
  async proxy(...pairs: string[]): Promise<TestClient> {
    const cluster = { nameServer: { address: this.connection.nameServers } };
    return (await openProxy({ cluster, defer: this.defer.bind(this) }, ...pairs)).connect();
  }

  grpc({ running }: SiteBroker): TestClient {
    const client = new TestClient(`http://${running!.grpcAddress}`);
    this.defer(() => client.close());
    return client;
  }
}
