// SPDX-License-Identifier: Apache-2.0
/** A controlled broker set as real processes: etcd, name servers with controllers, and brokers of either maker. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { AdminApi } from "../../../src/client/admin_api.ts";
import { ControllerApi } from "../../../src/requests/controller_api.ts";
import { Controllers } from "../../../src/requests/controllers.ts";
import type { ReplicasInfo } from "../../../src/protocol/bodies/replicas_info.ts";
import { RemotingClient, type RemotingClientOptions } from "../../../src/remoting/client.ts";
import { startJava } from "../../harness/processes/apache.ts";
import { PATIENCE_MS } from "../../harness/processes/child.ts";
import { freePort } from "../../harness/processes/ports.ts";
import { rmqCommand } from "../../harness/processes/rmq.ts";
import {
  type Make,
  newBrokerSite,
  startBroker,
  Workspace,
  writeBrokerConfig,
} from "../../harness/processes/servers.ts";
import { etcdMembers } from "./etcd.ts";
import { type Host, LOCAL, Server, spawnOn } from "./server.ts";

export const SET = { clusterName: "DefaultCluster", brokerName: "broker-a" };
export const TOPIC = "Orders";

/** Large enough for a benchmark. */
export const BROKER_FILES = {
  mappedFileSizeCommitLog: 256 << 20,
  mappedFileSizeConsumeQueue: 20 * 300_000,
  maxHashSlotNum: 500_000,
  maxIndexNum: 2_000_000,
  diskSpaceWarningLevelRatio: 99,
};

export type Properties = Record<string, string | number | boolean>;

export interface SiteOptions {
  readonly brokers: readonly Make[];
  /** The number of name servers, and of members of etcd. */
  readonly size?: number;
  /** One controller of Apache 5.4.0 instead of etcd and rmq's controllers. */
  readonly hasApacheController?: boolean;
  /** The machine of the nth etcd, name server and broker. Apache's servers run only on this machine. */
  readonly hosts?: readonly Host[];
  readonly brokerProperties?: (index: number, site: Site) => Properties | Promise<Properties>;
  /** The command that runs `rmq` for the nth broker. It is asked for at each start. */
  readonly brokerCommand?: (index: number) => readonly string[];
  readonly nameServerCommand?: (index: number) => readonly string[];
  readonly nameServerProperties?: Properties;
  /** For servers with access control or TLS. */
  readonly access?: Pick<RemotingClientOptions, "credentials" | "tls">;
}

export class Site {
  readonly etcd: Server[] = [];
  readonly nameServers: Server[] = [];
  /** The name servers, or Apache's controller. */
  readonly controllers: Server[] = [];
  readonly controllerAddresses: string[] = [];
  readonly brokers: Server[] = [];
  readonly client: RemotingClient;
  readonly api: ControllerApi;
  readonly #options: SiteOptions;

  isClosed = false;

  private constructor(readonly workspace: Workspace, options: SiteOptions) {
    this.#options = options;
    this.client = this.newClient();
    this.api = new ControllerApi(new Controllers(this.client, () => this.controllerAddresses));
  }

  /** Runs `use` with a site whose brokers are in sync and have `TOPIC`. A failure carries the servers' logs. */
  static async with<T>(options: SiteOptions, use: (site: Site) => Promise<T>): Promise<T> {
    const site = new Site(await Workspace.create(), options);
    try {
      await site.#start();
      return await use(site);
    } catch (cause) {
      const logs = [...site.controllers, ...site.brokers].map(({ log }) =>
        log.split("\n").slice(-80).join("\n")
      );
      throw new Error(`${(cause as Error).message}\n${logs.join("\n")}`, { cause });
    } finally {
      site.isClosed = true;
      site.client.close();
      await Promise.all(site.servers.map((server) => server.kill()));
      await site.workspace.remove();
    }
  }

  get servers(): Server[] {
    return [...new Set([...this.etcd, ...this.nameServers, ...this.controllers, ...this.brokers])];
  }

  get namesrvAddr(): string {
    return this.nameServers.map(({ address }) => address).join(";");
  }

  newClient(): RemotingClient {
    return new RemotingClient({ connectTimeoutMs: 1000, ...this.#options.access });
  }

  /** The etcd, name server and broker that share a machine with `broker`. */
  machineOf(broker: Server): Server[] {
    const index = this.brokers.indexOf(broker);
    return [this.etcd[index], this.nameServers[index], broker].filter(Boolean);
  }

  async state(): Promise<ReplicasInfo | undefined> {
    return (await this.api.replicas([SET.brokerName])).get(SET.brokerName);
  }

  /** Waits until `read` returns a value. Errors count as not yet; a server that has crashed ends the wait. */
  async until<T>(what: string, read: () => T | Promise<T>): Promise<Exclude<T, undefined | false>> {
    let reason = "";
    for (const endMs = performance.now() + PATIENCE_MS; performance.now() < endMs; await setTimeout(100)) {
      const crashed = this.servers.find(({ hasCrashed }) => hasCrashed);
      if (crashed !== undefined) throw new Error(`${crashed.name} has crashed${crashed.log}`);
      try {
        const value = await read();
        if (value !== undefined && value !== false) return value as Exclude<T, undefined | false>;
      } catch (error) {
        reason = (error as Error).message;
      }
    }
    throw new Error(
      `waited in vain for ${what} ${reason}; ${JSON.stringify(await this.state().catch(String))}`,
    );
  }

  /** Waits for a living master other than `former`. */
  master(former?: Server): Promise<Server> {
    return this.until("a master", async () => {
      const { replicas, masterBrokerId } = (await this.state())!;
      const living = replicas.find(({ brokerId, alive }) => alive && brokerId === masterBrokerId);
      return this.brokers.find((broker) => broker !== former && broker.address === living?.brokerAddress);
    });
  }

  /** Waits until exactly `members` are alive and in sync. Returns their master. */
  async inSync(members: readonly Server[] = this.brokers): Promise<Server> {
    const wanted = members.map(({ address }) => address).sort().join();
    await this.until(`${wanted} to be in sync`, async () => {
      const inSync = (await this.state())!.replicas.filter(({ inSync }) => inSync);
      return inSync.every(({ alive }) => alive) &&
        inSync.map((one) => one.brokerAddress).sort().join() === wanted;
    });
    return await this.master();
  }

  /** Hands the master's role to a member that is in sync, as `rmq broker elect` does. */
  async elect(member: Server): Promise<void> {
    const { brokerId } = (await this.state())!.replicas.find((one) => one.brokerAddress === member.address)!;
    await this.api.elect({ ...SET, brokerId, designateElect: true });
    await this.until(`${member.name} to be master`, async () => await this.master() === member);
  }

  /** Starts or thaws every server. */
  async heal(): Promise<void> {
    await Promise.all(this.servers.map((server) => server.start()));
  }

  async #start(): Promise<void> {
    const options = this.#options;
    const { brokers, size = 3, hosts = [], hasApacheController } = options;
    const machines = Array.from({ length: size }, (_, index) => hosts[index] ?? LOCAL);
    const etcd = await etcdMembers(this.workspace.path, hasApacheController ? [] : machines);
    this.etcd.push(...etcd.members);
    for (const host of machines) await this.#addNameServer(host, etcd.endpoints);
    if (hasApacheController) await this.#addApacheController();
    await this.heal();
    await this.until("a controller", () => this.api.replicas([SET.brokerName]));
    for (const [index, make] of brokers.entries()) {
      const command = () => options.brokerCommand?.(index) ?? rmqCommand();
      const properties = await options.brokerProperties?.(index, this);
      await this.#addBroker(make, hosts[index] ?? LOCAL, command, properties);
      // Broker 1 is the first master.
      await this.brokers[index].start();
      if (index === 0) await this.master();
    }
    if (brokers.length === 0) return;
    await this.until("the topic", async () => {
      await new AdminApi((await this.master()).address, this.client).createTopic(TOPIC, 1);
      return true;
    });
    await this.inSync();
  }

  async #addNameServer(host: Host, endpoints: readonly string[]): Promise<void> {
    const index = this.nameServers.length;
    const name = `namesrv-${index + 1}`;
    const command = () => this.#options.nameServerCommand?.(index) ?? rmqCommand();
    const directory = await this.workspace.directory(name);
    const port = await freePort([0, 1]);
    const pairs = Object.entries({
      listenPort: port,
      bindAddress: host.ip,
      kvConfigPath: join(directory, "kvConfig.json"),
      configStorePath: join(directory, "namesrv.properties"),
      enableControllerInNamesrv: endpoints.length > 0,
      controllerListenPort: port + 1,
      controllerEtcdEndpoints: endpoints.join(";"),
      ...this.#options.nameServerProperties,
    }).map(([key, value]) => `--set=${key}=${value}`);
    const server = new Server(
      name,
      host,
      port,
      async () => spawnOn(host, name, [...command(), "namesrv", ...pairs]),
    );
    this.nameServers.push(server);
    if (endpoints.length === 0) return;
    this.controllers.push(server);
    this.controllerAddresses.push(`${host.ip}:${port + 1}`);
  }

  async #addApacheController(): Promise<void> {
    const name = "apache-controller";
    const home = await this.workspace.directory(name);
    const port = await freePort();
    const file = join(home, "controller.properties");
    const lines = [
      `controllerDLegerPeers=n0-127.0.0.1:${port}`,
      `controllerStorePath=${home}`,
      "bindAddress=127.0.0.1",
    ];
    await writeFile(
      file,
      [...lines, "controllerDLegerGroup=g", "controllerDLegerSelfId=n0", "mappedFileSize=4194304"].join("\n"),
    );
    const launch = () =>
      startJava("5.4.0", "org.apache.rocketmq.controller.ControllerStartup", ["-c", file], { name, home });
    this.controllers.push(new Server(name, LOCAL, port, launch));
    this.controllerAddresses.push(`127.0.0.1:${port}`);
  }

  async #addBroker(
    make: Make,
    host: Host,
    command: () => readonly string[],
    own: Properties = {},
  ): Promise<void> {
    const name = `broker-${this.brokers.length + 1}`;
    const site = await newBrokerSite(this.workspace, {
      name: SET.brokerName,
      cluster: SET.clusterName,
      namesrv: this.namesrvAddr,
      properties: {
        bindAddress: host.ip,
        brokerIP1: host.ip,
        brokerIP2: host.ip,
        enableControllerMode: true,
        slaveReadEnable: true,
        controllerAddr: this.controllerAddresses.join(";"),
        ...BROKER_FILES,
        // Apache's safest setting, and no timer wheel to compare.
        ...make !== "rmq" && { allAckInSyncStateSet: true, timerWheelEnable: false },
        ...own,
      },
    });
    const file = await writeBrokerConfig(site, this.workspace);
    const launch = async () =>
      make === "rmq"
        ? spawnOn(host, name, [...command(), "broker", "-c", file])
        : startBroker(make, site, this.workspace);
    this.brokers.push(new Server(name, host, site.port, launch));
  }
}
