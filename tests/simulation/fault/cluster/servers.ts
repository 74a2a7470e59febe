// SPDX-License-Identifier: Apache-2.0
/** The name server, the controllers and the brokers of a run. Only etcd is imitated. */
import { type RunningBroker, startBroker } from "../../../../src/broker/broker.ts";
import type { Operations } from "../../../../src/broker/operations.ts";
import { amqpServers } from "../../../../src/cli/server/amqp.ts";
import { grpcServers } from "../../../../src/cli/server/grpc.ts";
import { mqttServers } from "../../../../src/cli/server/mqtt.ts";
import type { BrokerSettings } from "../../../../src/config/broker_settings.ts";
import { Controller } from "../../../../src/controller/controller.ts";
import { startNameServer } from "../../../../src/namesrv/name_server.ts";
import { RemotingClient } from "../../../../src/remoting/client.ts";
import { Dispatch } from "../../../../src/remoting/dispatch.ts";
import { NameServerApi } from "../../../../src/requests/name_server_api.ts";
import { RemotingServer } from "../../../../src/remoting/server.ts";
import { type MemoryBrokerConfig, memoryBrokerConfig } from "../../../harness/memory_broker.ts";
import { MemoryEngine } from "../../../harness/memory_engine.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { nameServerSettingsOf } from "../../../harness/name_server_settings.ts";
import type { SeededRandom } from "../../../harness/seeded_random.ts";
import { generatedMemberKeys, generatedPreferredMasterDelayMs } from "./generated.ts";
import { ANY_PORT } from "./runtime/network.ts";
import { type Process, sleep } from "./runtime/process.ts";
import type { World } from "./world.ts";

export const LOG_FILE_BYTES = 32_768;
export const LOG_RETENTION_HOURS = 72;
/** Retries begin at the third level, and never reach the last, which outlasts the log. */
export const DELAY_LEVELS_MS = [1000, 2000, 3000, 15_000, 5000, 5000, 5000, 7 * 86_400_000];
export const ROOT = { accessKey: "root", secretKey: "simulated-secret" };
export const CATALOG_KEY = "catalogSet=broker-a";
const CONTROLLER_PORT = 9878;

/** Tiny files, and short times where the defaults would only make a run longer. */
const KEYS = [
  `mappedFileSizeCommitLog=${LOG_FILE_BYTES}`,
  "mappedFileSizeConsumeQueue=400",
  "mappedFileSizeTimerLog=5200",
  "maxMessageSize=8192",
  "maxTransferCountOnMessageInMemory=4",
  "dedupMaxMemory=262144",
  "maxMemoryBytes=4294967296",
  `fileReservedTime=${LOG_RETENTION_HOURS}`,
  `deleteWhen=${Array.from({ length: 24 }, (_, hour) => String(hour).padStart(2, "0")).join(";")}`,
  "flushConsumeQueueThoroughInterval=3000",
  "flushCommitLogThoroughInterval=3000",
  "cleanResourceInterval=2000",
  "autoCreateTopicEnable=false",
  `messageDelayLevel=${DELAY_LEVELS_MS.map((ms) => `${ms / 1000}s`).join(" ")}`,
  "flushDiskType=SYNC_FLUSH",
  "tls.server.mode=disabled",
];

/** A server's host. A supervisor restarts its process, unless a fault holds it down. */
export class Machine {
  process: Process | undefined;
  #holdCount = 0;

  constructor(readonly world: World, readonly name: string, readonly main: (process: Process) => unknown) {}

  get ip(): string {
    return this.world.host(this.name).ip;
  }

  start(): void {
    if (this.process !== undefined || this.#holdCount > 0) return;
    this.process = this.world.spawn(this.name, this.main, this.newFiles());
    this.process.onDeath = () => {
      this.process = undefined;
      this.world.scheduler.after(1000, () => this.start());
    };
  }

  /** @returns a function that lets the machine start again */
  holdDown(): () => void {
    this.#holdCount++;
    return () => {
      this.#holdCount--;
      this.start();
    };
  }

  protected newFiles(): MemoryFiles | undefined {
    return undefined;
  }
}

export class BrokerMachine extends Machine {
  files: MemoryFiles;
  /** How long a sync takes at most. */
  maxSyncMs = 3;
  lastPowerCutMs = -Infinity;
  broker: RunningBroker | undefined;
  #config: MemoryBrokerConfig | undefined;

  constructor(world: World, name: string, readonly set: string, readonly keys: readonly string[]) {
    super(world, name, (process) => this.#run(process));
    this.files = this.newDisk();
  }

  get settings(): BrokerSettings {
    return this.#configuration.settings;
  }

  newDisk(): MemoryFiles {
    const { world, name } = this;
    const random = world.randomFor(`disk of ${name}`);
    return new MemoryFiles({
      nowMs: () => world.scheduler.wallMs + world.host(name).skewMs,
      syncDelay: () => sleep(random.between(1, this.maxSyncMs)),
    });
  }

  /** Stops as on SIGTERM. The run does not end before the process has. */
  stop(onStopped: () => void): void {
    const { process, broker, world } = this;
    if (broker === undefined) process?.kill();
    else process?.post(() => void broker.stop().catch(() => {}).then(() => process.kill()));
    const check = () =>
      process?.isDead === false ? world.later(`the stop of ${this.name}`, 100, check) : onStopped();
    check();
  }

  cutPower(random: SeededRandom): void {
    this.world.host(this.name).bootCount++;
    this.lastPowerCutMs = this.world.scheduler.elapsedMs;
    this.process?.kill(true);
    this.files = this.files.crash(random);
  }

  protected override newFiles(): MemoryFiles {
    this.broker = undefined;
    this.files = this.files.kill();
    return this.files;
  }

  get #configuration(): MemoryBrokerConfig {
    return this.#config ??= memoryBrokerConfig([
      ...KEYS,
      ...this.world.has("cluster init") && this.world.servers.brokers.includes(this)
        ? []
        : ["cleanFileForciblyEnable=false"],
      ...this.world.features.flatMap(({ keys = [] }) => keys),
      `brokerName=${this.set}`,
      `brokerIP1=${this.ip}`,
      `brokerIP2=${this.ip}`,
      `namesrvAddr=${this.world.servers.nameServers}`,
      ...this.keys,
    ]);
  }

  async #run(process: Process): Promise<void> {
    const { settings, live, blackList } = this.#configuration;
    try {
      const broker = await startBroker({
        settings: () => settings,
        config: live,
        configBlackList: blackList,
        files: process.files!,
        clock: process,
        servers: [
          (operations) => this.#onOpening(operations),
          ...grpcServers(settings),
          ...mqttServers(settings),
          ...amqpServers(settings, import.meta.url),
        ],
      });
      if (!process.isDead) this.broker = broker;
    } catch (error) {
      if (!process.isDead) this.world.tell(`${this.name} does not start: ${(error as Error).message}`);
      process.kill();
    }
  }

  /** A broker opens its servers anew for each role. */
  async #onOpening(operations: Operations): Promise<undefined> {
    if (operations.settings().brokerRole !== "SLAVE") this.world.outages.onNewMaster(this.set);
  }
}

export class Servers {
  readonly brokers: BrokerMachine[] = [];
  /** The name server and the controllers. */
  readonly others: Machine[] = [];
  /** The brokers of a mirror's target. Faults strike them too. */
  readonly targets: BrokerMachine[] = [];
  /** The host of the name server that applications use. */
  nameServerOfClients = "namesrv";
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  get nameServers(): string {
    return this.addressOf("namesrv");
  }

  addressOf(nameServer: string): string {
    return `${this.#world.host(nameServer).ip}:${ANY_PORT}`;
  }

  get sets(): string[] {
    return [...new Set(this.brokers.map(({ set }) => set))];
  }

  /** The brokers whose addresses the applications have. */
  get brokersOfClients(): BrokerMachine[] {
    return this.nameServerOfClients === "namesrv" ? this.brokers : this.targets;
  }

  get controllers(): Machine[] {
    return this.others.slice(1);
  }

  membersOf(set: string): BrokerMachine[] {
    return this.brokers.filter((machine) => machine.set === set);
  }

  start(): void {
    const world = this.#world;
    const setCount = 1 + ["two sets", "three sets"].filter((name) => world.has(name)).length;
    const ofCatalog = [CATALOG_KEY, `innerClientAuthenticationCredentials=${JSON.stringify(ROOT)}`];
    this.others.push(nameServerMachine(world, "namesrv", world.has("catalog") ? ofCatalog : []));
    if (world.has("controlled sets")) {
      const etcd = new MemoryEngine(world.spawn("etcd", () => {}));
      const delayMs = world.has("cluster init") ? generatedPreferredMasterDelayMs(setCount) : 0;
      const main = (process: Process) => runController(process, etcd, delayMs);
      this.others.push(new Machine(world, "controller1", main), new Machine(world, "controller2", main));
    }
    for (const machine of this.others) machine.start();
    while (this.sets.length < setCount) this.addSet();
  }

  /** Waits in the operator's process until the name server knows a master of each set, and all slaves. */
  async untilRegistered(): Promise<void> {
    const client = new RemotingClient();
    const nameServer = NameServerApi.at(client, this.nameServers);
    for (;;) {
      const info = await nameServer.clusterInfo().catch(() => undefined);
      const ids = [...info?.brokerAddrTable.values() ?? []].flatMap((
        { brokerAddrs },
      ) => [...brokerAddrs.keys()]);
      const masterCount = ids.filter((id) => id === 0).length;
      if (ids.length === this.brokers.length && masterCount === this.sets.length) return client.close();
      await sleep(500);
    }
  }

  /** @returns its name */
  addSet(): string {
    const letter = "abcdefgh"[this.sets.length];
    const set = `broker-${letter}`;
    for (const [index, keys] of this.#memberKeys().entries()) {
      const machine = new BrokerMachine(this.#world, `${letter}${index + 1}`, set, keys);
      this.brokers.push(machine);
      machine.start();
    }
    return set;
  }

  #memberKeys(): string[][] {
    if (this.#world.has("slaves")) return [["brokerRole=SYNC_MASTER"], ["brokerRole=SLAVE", "brokerId=1"]];
    if (!this.#world.has("controlled sets")) return [[]];
    const addresses = this.controllers.map(({ ip }) => `${ip}:${CONTROLLER_PORT}`);
    const keys = ["enableControllerMode=true", `controllerAddr=${addresses.join(";")}`];
    const members = this.#world.has("cluster init") ? generatedMemberKeys() : [[], []];
    return members.map((own) => [...own, ...keys]);
  }
}

export function nameServerMachine(world: World, name: string, keys: readonly string[]): Machine {
  // A name server on any free port keeps no file.
  const settings = nameServerSettingsOf("/nowhere", "tls.server.mode=disabled", ...keys);
  return new Machine(world, name, (clock) => startNameServer(settings, { clock }));
}

async function runController(
  process: Process,
  etcd: MemoryEngine,
  preferredMasterDelayMs: number,
): Promise<void> {
  const host = process.host.ip;
  const dispatch = new Dispatch();
  await RemotingServer.listen({ host, port: CONTROLLER_PORT, clock: process, dispatch });
  const controller = new Controller({
    engine: etcd.connect(),
    clock: process,
    notifier: new RemotingClient({ clock: process, credentials: ROOT }),
    address: `${host}:${CONTROLLER_PORT}`,
    group: "rmq",
    preferredMasterDelayMs,
  });
  dispatch.override(controller.handlers);
}
