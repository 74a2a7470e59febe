// SPDX-License-Identifier: Apache-2.0
/**
 * The cluster that `rmq cluster init` generates, on loopback: three hosts with etcd, name servers and controllers,
 * a console, two controlled sets of three with every protocol, access control and TLS, and a proxy in front.
 * Every server runs its own command line with its generated files. All but etcd share this process, which is
 * what makes the cluster cheap.
 */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { isIPv6 } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { reset as resetLogging } from "@logtape/logtape";
import { Cluster } from "../../src/admin/cluster.ts";
import type { ClientTls } from "../../src/base/tls/connect.ts";
import {
  addressOf,
  type BrokerSet,
  descriptionFile,
  portsOf,
  readDescription,
  readDocument,
} from "../../src/deploy/description.ts";
import { generate, writeGenerated } from "../../src/deploy/generate.ts";
import { RunningCluster } from "../../src/deploy/readiness.ts";
import { configFileOf, type Server, serversOf } from "../../src/deploy/servers.ts";
import { addressAt, localSite, nameServerAddresses, type Site } from "../../src/deploy/site.ts";
import { run } from "../../src/cli/run.ts";
import type { Credentials } from "../../src/remoting/signature.ts";
import { Rmq } from "../unit/cli/admin/rmq.ts";
import { etcdMissing } from "../system/failover/etcd.ts";
import { Child } from "./processes/child.ts";
import { freePort } from "./processes/ports.ts";
import { type Skip, testUnless } from "./skips.ts";
import { teardown } from "./teardown.ts";
import { eventually, turns } from "./until.ts";

const PROGRAM = new URL("../unit/amqp/worker_main.ts", import.meta.url).href;
const PATIENCE_MS = 180_000;
const REQUEST_TIMEOUT_MS = 60_000;
const TEST_TIMEOUT_MS = 600_000;

export type SetName = "broker-a" | "broker-b";
export type Settings = Readonly<Record<string, string | number | boolean>>;

export interface ProductionOptions {
  /** The name or address of all three hosts. By default `localhost`, the one name that resolves everywhere. */
  readonly host?: "localhost" | "::1";
  /** As in `cluster.yml`. */
  readonly brokerSettings?: Settings;
  readonly nameServerSettings?: Settings;
  readonly proxySettings?: Settings;
}

/** Small files, and no election or timeout because the machine is busy. */
const BROKER_SETTINGS: Settings = {
  mappedFileSizeCommitLog: 8_388_608,
  maxHashSlotNum: 5000,
  maxIndexNum: 20_000,
  diskSpaceWarningLevelRatio: 99,
  controllerHeartBeatTimeoutMills: 120_000,
  haMaxTimeSlaveNotCatchup: 120_000,
  haHousekeepingInterval: 120_000,
  accessLeaseTime: 120_000,
  slaveTimeout: 60_000,
  syncFlushTimeout: 60_000,
};

/** A user, with all that its commands and clients need to connect. */
export interface Account {
  readonly credentials: Credentials;
  readonly rmq: Rmq;
  /** For `Producer`, `Consumer` and `Cluster`. */
  readonly connection: { nameServers: string; credentials: Credentials; tls: ClientTls };
}

interface Process {
  stop(): Promise<unknown>;
}

export class Production {
  /** The warnings of all servers, for the message of a failed assertion. */
  readonly log: string[] = [];
  readonly host: string;
  readonly nameServers: readonly string[];
  /** The authority's certificate. */
  readonly caFile: string;
  readonly tls: ClientTls;
  readonly admin: Account;
  /** The addresses of the proxy's ports. */
  readonly proxy: { readonly grpc: string; readonly remoting: string };
  readonly #running = new Map<string, Process>();
  readonly #cleanUps: (() => unknown)[] = [];
  readonly #cluster: Cluster;
  readonly #readiness: RunningCluster;

  /** @param proxyPort the first of the proxy's two ports */
  private constructor(readonly directory: string, readonly site: Site, readonly proxyPort: number) {
    this.host = site.host(site.description.hosts[0]);
    this.nameServers = nameServerAddresses(site);
    this.caFile = join(site.folder, "ca.pem");
    this.tls = { trustCertPath: this.caFile, verifiesServer: true, verifiesHostname: true };
    this.admin = this.account("admin", this.#secret("admin"));
    this.proxy = { grpc: addressOf(this.host, proxyPort), remoting: addressOf(this.host, proxyPort + 1) };
    this.#cluster = new Cluster({ ...this.admin.connection, timeoutMs: REQUEST_TIMEOUT_MS });
    this.#readiness = new RunningCluster(site, this.#cluster, PATIENCE_MS, new AbortController().signal);
  }

  /** Resolves once every slave is in sync. Masters are wherever the controllers have elected them. */
  static async start(options: ProductionOptions = {}): Promise<Production> {
    const directory = mkdtempSync(join(tmpdir(), "rmq-production-"));
    const site = await generateSite(directory, options);
    const production = new Production(directory, site, await freePort([0, 1]));
    try {
      for (const kind of ["etcd", "namesrv", "broker"]) {
        await production.#startAll(serversOf(site).filter((server) => server.kind === kind));
      }
      await production.#readiness.untilWhole();
      await production.#startProxy(options.proxySettings ?? {});
      return production;
    } catch (cause) {
      await production.stop();
      throw new Error(`the cluster did not start: ${cause}\n${production.log.slice(-30).join("")}`, {
        cause,
      });
    }
  }

  /** For a user that exists. */
  account(accessKey: string, secretKey: string): Account {
    const file = join(this.directory, `${accessKey}.secret`);
    writeFileSync(file, secretKey);
    const credentials = { accessKey, secretKey };
    const nameServers = this.nameServers.join(";");
    const rmq = new Rmq(nameServers, [
      ...["--access-key", accessKey, "--secret-key-file", file],
      ...["--tls-ca", this.caFile, "--tls-verify", "name", "--timeout", `${REQUEST_TIMEOUT_MS}ms`],
    ]);
    return { credentials, rmq, connection: { nameServers, credentials, tls: this.tls } };
  }

  /** @param grants each is the options of one `rmq acl allow`, such as `--send orders` */
  async createUser(name: string, ...grants: string[]): Promise<Account> {
    const account = this.account(name, `password-of-${name}`);
    await this.admin.rmq.ok(
      "user",
      "create",
      name,
      "--password-file",
      join(this.directory, `${name}.secret`),
    );
    for (const grant of grants) await this.admin.rmq.ok("acl", "allow", name, ...grant.split(" "));
    return account;
  }

  get controllers(): string[] {
    return nameServerAddresses(this.site, "controller");
  }

  /** The console of the first name server. */
  get consoleUrl(): string {
    return `https://${nameServerAddresses(this.site, "console")[0]}`;
  }

  /** `host:port` of one port of a set's master. */
  async master(
    name: SetName,
    port: "port" | "grpcPort" | "mqttPort" | "amqpPort" | "metricsPort" = "port",
  ): Promise<string> {
    const set = this.#set(name);
    await this.#readiness.untilMaster(set, () => {});
    return addressAt(this.site, (await this.#readiness.masterOf(set))!, set[port]!);
  }

  /** `host:port` of the remoting port of each member, in the order of the hosts. */
  members(name: SetName): string[] {
    const set = this.#set(name);
    return set.hosts.map((host) => addressAt(this.site, host, set.port));
  }

  /** Stops every member, the master last, and waits until the set has left the routes. */
  async stopSet(name: SetName): Promise<void> {
    const master = await this.master(name);
    await Promise.all(this.members(name).filter((one) => one !== master).map((one) => this.stopMember(one)));
    await this.stopMember(master);
    await eventually(async () => {
      const answers = await this.#cluster.asking().eachNameServer((nameServer) => nameServer.clusterInfo());
      return answers.every(([, { brokerAddrTable }]) => !brokerAddrTable.has(name));
    });
  }

  /** Stops one broker as SIGTERM does: a master hands over. @param address one of `members` */
  async stopMember(address: string): Promise<void> {
    const isAt = ({ host, set }: Server) => set && addressAt(this.site, host, set.port) === address;
    await this.#stopAll(serversOf(this.site).filter(isAt).map(keyOf));
  }

  /** Stops a name server with its controller. @param address one of `nameServers` */
  async stopNameServer(address: string): Promise<void> {
    await this.#stopAll([`namesrv ${this.site.description.nameServers[this.nameServers.indexOf(address)]}`]);
  }

  /** Starts every server that was stopped, and waits until all slaves are in sync. */
  async heal(): Promise<void> {
    await this.#startAll(serversOf(this.site).filter((server) => !this.#running.has(keyOf(server))));
    await this.#readiness.untilWhole();
  }

  /** Has a client closed before the servers stop. */
  defer(cleanUp: () => unknown): void {
    this.#cleanUps.unshift(cleanUp);
  }

  async stop(): Promise<void> {
    await Promise.allSettled(this.#cleanUps.splice(0).map(async (cleanUp) => await cleanUp()));
    this.#cluster.close();
    // Brokers stop while their controllers still answer.
    for (const kind of ["proxy", "broker", "namesrv", "etcd"]) {
      await this.#stopAll([...this.#running.keys()].filter((key) => key.startsWith(kind)));
    }
    await resetLogging();
    rmSync(this.directory, { recursive: true, force: true });
  }

  #set(name: SetName): BrokerSet {
    return this.site.description.sets.find((set) => set.name === name)!;
  }

  #secret(name: string): string {
    return readFileSync(join(this.site.folder, "secrets", `${name}.secret`), "utf8").trim();
  }

  async #startAll(servers: readonly Server[]): Promise<void> {
    const starts = await Promise.allSettled(servers.map(async (server, rank) => {
      // Each server configures the logging of this process in its first turn, and two can't do so at once.
      await turns(rank);
      const file = join(this.site.directories(server.host).config, configFileOf(server));
      // Further consoles would only repeat the first one's work.
      const isSpare = server.kind === "namesrv" && server.host !== this.site.description.nameServers[0];
      const args = [server.kind, "-c", file, ...isSpare ? ["--set", "consolePort=0"] : []];
      if (server.kind !== "etcd") return this.#startRmq(keyOf(server), args);
      const etcd = new Child("etcd", ["--config-file", file], { name: keyOf(server) });
      // An etcd that leads would wait for a successor.
      return this.#running.set(keyOf(server), { stop: () => etcd.kill() });
    }));
    for (const start of starts) if (start.status === "rejected") throw start.reason;
  }

  async #stopAll(keys: readonly string[]): Promise<void> {
    await Promise.all(keys.map((key) => this.#running.get(key)?.stop()));
    for (const key of keys) this.#running.delete(key);
  }

  /** Resolves when the server reports readiness. */
  async #startRmq(key: string, args: readonly string[]): Promise<void> {
    const [ready, stopRequested] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const ended = run(args, {
      print: () => {},
      complain: (text) => void this.log.push(text),
      ready: () => ready.resolve(),
      stopRequested: stopRequested.promise,
      program: PROGRAM,
    });
    this.#running.set(key, {
      stop() {
        stopRequested.resolve();
        return ended;
      },
    });
    const status = await Promise.race([ready.promise, ended]);
    assert.equal(status, undefined, `${key} ended at its start`);
  }

  /** `rmq cluster init` generates no proxy, so this one follows docs/deploy/proxy.md. */
  async #startProxy(settings: Settings): Promise<void> {
    const config = this.site.directories(this.site.description.hosts[0]).config;
    const file = join(this.directory, "rmq-proxy.json");
    writeFileSync(
      file,
      JSON.stringify({
        "namesrvAddr": this.nameServers.join(";"),
        "bindAddress": loopbackOf(this.host),
        "grpcServerPort": this.proxyPort,
        "remotingListenPort": this.proxyPort + 1,
        "remotingAccessAddr": this.proxy.remoting,
        "rocketMQClusterName": this.site.description.name,
        "authenticationEnabled": true,
        "authorizationEnabled": true,
        "innerClientAuthenticationCredentials": { accessKey: "inner", secretKey: this.#secret("inner") },
        "tls.server.mode": "enforcing",
        "tls.server.certPath": join(config, "server.pem"),
        "tls.server.keyPath": join(config, "server.key"),
        "tls.client.trustCertPath": this.caFile,
        ...settings,
      }),
    );
    await this.#startRmq("proxy", ["proxy", "-c", file]);
  }
}

const keyOf = ({ name, host }: Server) => `${name} ${host}`;
const loopbackOf = (host: string) => isIPv6(host) ? "::1" : "127.0.0.1";

/** Runs `rmq cluster init`, and generates the hosts' files for free ports of this machine. */
async function generateSite(directory: string, options: ProductionOptions): Promise<Site> {
  const { host = "localhost", brokerSettings, nameServerSettings = {} } = options;
  const folder = join(directory, "prod");
  const init = ["cluster", "init", folder, "--hosts", "mq1,mq2,mq3", "--brokers-per-host", "2"];
  const { status, err } = await new Rmq("").run(init, { environment: { HOME: directory } });
  assert.equal(status, 0, err);

  const document = readDocument(folder);
  for (const set of [0, 1]) {
    document.setIn(["sets", set, "mqttPort"], 1883 + set);
    document.setIn(["sets", set, "amqpPort"], 5672 + set);
  }
  for (const [key, value] of Object.entries({ ...BROKER_SETTINGS, ...brokerSettings })) {
    document.setIn(["brokerSettings", key], value);
  }
  // A master that returns to its first host would move in the middle of a test.
  document.set("nameServerSettings", { controllerPreferredMasterDelay: 3_600_000, ...nameServerSettings });
  writeFileSync(descriptionFile(folder), document.toString());

  const description = readDescription(folder);
  const firstPort = await freePort(portsOf(description).map((_, offset) => offset));
  const site = { ...localSite(folder, description, firstPort), host: () => host };
  const generated = await generate(site);
  const onLoopback = (text: string) =>
    text.replaceAll(
      /\b(?:0\.0\.0\.0|127\.0\.0\.1)\b(?::(\d+))?/g,
      (_, port) => port === undefined ? loopbackOf(host) : addressOf(loopbackOf(host), Number(port)),
    );
  const files = new Map([...generated.files].map(([path, text]) => [path, onLoopback(text)]));
  writeGenerated(site, { ...generated, files });
  return site;
}

export type ProductionTest<T> = (
  name: string,
  run: (world: T, context: TestContext) => Promise<void>,
) => void;

/**
 * Declares tests that share one cluster, which starts with the first of them and stops after the last.
 * @param prepare adds what the tests share, such as topics, users and messages
 */
export function onProduction<T = Production>(
  { prepare, skip, ...options }: ProductionOptions & {
    readonly prepare?: (production: Production) => Promise<T>;
    readonly skip?: Skip;
  },
  declare: (test: ProductionTest<T>) => void,
): void {
  let started: Promise<Production> | undefined;
  let prepared: Promise<T> | undefined;
  declare((name, run) =>
    testUnless(skip, etcdMissing)(name, { timeout: TEST_TIMEOUT_MS }, async (context) => {
      started ??= Production.start(options);
      prepared ??= started.then((production) => prepare?.(production) ?? production as T);
      await run(await prepared, context);
    })
  );
  teardown(() => started?.then((production) => production.stop(), () => {}));
}
