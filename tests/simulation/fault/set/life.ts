// SPDX-License-Identifier: Apache-2.0
/** One seeded schedule of a controlled set: members, two controllers, their engine, the network and the clocks. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { setImmediate } from "node:timers/promises";
import { ControllerApi } from "../../../../src/requests/controller_api.ts";
import type { BrokerSettings } from "../../../../src/config/broker_settings.ts";
import { Controller } from "../../../../src/controller/controller.ts";
import type { Engine } from "../../../../src/controller/engine.ts";
import { parseRecord } from "../../../../src/controller/record.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { Dispatch } from "../../../../src/remoting/dispatch.ts";
import type { MessageStore } from "../../../../src/store/message_store.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { memoryBrokerConfig } from "../../../harness/memory_broker.ts";
import { MemoryEngine } from "../../../harness/memory_engine.ts";
import { MemoryNetwork } from "../../../harness/memory_network.ts";
import type { SeededRandom } from "../../../harness/seeded_random.ts";
import { bodyAt, Invariants } from "./invariants.ts";
import { Machine, TOPIC } from "./machine.ts";
import { Process } from "./process.ts";
import { Requests } from "./requests.ts";

const CONTROLLERS = ["c1", "c2"];
const ENGINE = "etcd";
const PORT = 9878;
/** Covers the wait after a power cut and the slowest retries. */
const HEALING_MS = 120_000;

const EXPIRING = [
  "fileReservedTime=0",
  "cleanResourceInterval=100",
  "flushConsumeQueueThoroughInterval=100",
  "deleteCommitLogFilesInterval=0",
];

const configurations = new Map<string, BrokerSettings>();

function settingsOf(...pairs: string[]): BrokerSettings {
  const key = pairs.join();
  if (!configurations.has(key)) {
    const { settings } = memoryBrokerConfig([
      "enableControllerMode=true",
      `controllerAddr=${CONTROLLERS.map((host) => `${host}:${PORT}`).join(";")}`,
      ...["haSendHeartbeatInterval=1000", "haTransferBatchSize=300", "maxMessageSize=1024"],
      ...["mappedFileSizeCommitLog=4096", "maxHashSlotNum=8", "maxIndexNum=200", "timerWheelEnable=false"],
      "brokerElectionPriority=1",
      ...pairs,
    ]);
    configurations.set(key, { ...settings, commitLogFileBytes: 4096, deleteAtHours: [] });
  }
  return configurations.get(key)!;
}

export interface LifeOptions {
  readonly memberCount: number;
  readonly flushMode: "SYNC" | "ASYNC";
  readonly minInSync?: number;
  /** Like Apache's, the controllers refuse a request that leaves the set as it is. */
  readonly refusesFences?: boolean;
  /** Like 0.3.0, the second controller knows no eligible members. */
  readonly hasOlderController?: boolean;
  /** Log files expire as soon as a store is asked to delete them. */
  readonly expiresFiles?: boolean;
}

export class SetLife {
  readonly story: string[] = [];
  readonly counts = {
    acknowledged: 0,
    elections: 0,
    cuts: 0,
    faults: 0,
    eligibleElections: 0,
    asideStores: 0,
    lostRecords: 0,
  };
  readonly machines: Machine[];
  readonly invariants: Invariants;
  readonly random: SeededRandom;
  readonly options: LifeOptions;
  readonly network: MemoryNetwork;
  readonly engine: MemoryEngine;
  /** `from to` for each direction that drops packets. */
  readonly blocked = new Set<string>();
  /** The share of requests and answers that are late or lost. */
  trouble = 0;
  /** The next master loses power as its election is stored. */
  cutsPowerOfElected = false;
  readonly #time = new ManualClock();
  readonly #requests: Requests;
  readonly #controllers = new Map<string, { process: Process; controller: Controller }>();
  readonly #emptyEngine: () => void;
  #sendCount = 0;

  constructor(random: SeededRandom, options: LifeOptions) {
    this.random = random;
    this.options = options;
    const time = this.#time;
    this.network = new MemoryNetwork(random, time);
    this.engine = new MemoryEngine(time);
    this.#emptyEngine = this.engine.backUp();
    this.#requests = new Requests(time, {
      passes: (from, to) => !this.blocked.has(`${from} ${to}`),
      delayMs: (code) => this.#delayMs(code === RequestCode.CONTROLLER_ALTER_SYNC_STATE_SET ? 5 : 1),
      editAnswer: (host, body) =>
        this.#isOlder(host) ? Buffer.from(withoutEligible(Buffer.from(body).toString())) : body,
      edit: (request) => {
        const { fence: _, ...fields } = request.fields ?? {};
        return options.refusesFences ? { ...request, fields } : request;
      },
    });
    const world = {
      time,
      random,
      network: this.network,
      requests: this.#requests,
      settings: settingsOf(
        `flushDiskType=${options.flushMode}_FLUSH`,
        `minInSyncReplicas=${options.minInSync ?? 1}`,
        ...options.expiresFiles ? EXPIRING : [],
      ),
      onOpened: (machine: Machine, { masterEpoch, store }: NonNullable<Machine["role"]>) => {
        const role = masterEpoch === undefined ? "slave" : `master of ${masterEpoch}`;
        this.tell(`${machine.name} (${machine.id}) opens as ${role} at ${store.writtenOffset}`);
        if (masterEpoch === undefined) return;
        this.counts.elections++;
        this.invariants.onMaster(machine, masterEpoch);
      },
      onCut: (machine: Machine, { offset }: { offset: number }) => {
        this.tell(`${machine.name} cuts at ${offset}`);
        this.counts.cuts++;
        this.invariants.onCut(machine, offset);
      },
      onError: (error: unknown) => this.invariants.require(false, () => String((error as Error).stack)),
    };
    this.machines = Array.from(
      { length: options.memberCount },
      (_, index) => new Machine(`m${index + 1}`, world),
    );
    this.invariants = new Invariants(this.machines);
    this.engine.onSwap = (key, value) => {
      if (!key.startsWith("sets/")) return;
      const record = parseRecord(key.slice("sets/".length), value);
      this.tell(
        `record: epoch ${record.epoch}, master ${record.master}, set ${record.inSync} (${record.setEpoch})` +
          (record.eligible ? `, eligible ${record.eligible.ids}` : ""),
      );
      if (this.invariants.record?.eligible?.ids.includes(record.master!)) this.counts.eligibleElections++;
      const elected = this.machines.find(({ id }) => id !== undefined && id === record.master);
      if (this.cutsPowerOfElected && elected && elected !== this.master && this.maySurvive(elected)) {
        this.cutsPowerOfElected = false;
        this.tell(`${elected.name} loses power as it is elected`);
        elected.cutPower();
      }
      this.invariants.onRecord(record);
    };
    for (const host of CONTROLLERS) this.startController(host);
  }

  get hosts(): string[] {
    return [...this.machines.map(({ name }) => name), ...CONTROLLERS, ENGINE];
  }

  get controllerHosts(): readonly string[] {
    return CONTROLLERS;
  }

  /** The machine that the record names. */
  get master(): Machine | undefined {
    const id = this.invariants.record?.master;
    return id === undefined ? undefined : this.machines.find((machine) => machine.id === id);
  }

  /** Whether no acknowledged message may be lost if `machine` loses power now. */
  maySurvive(machine: Machine): boolean {
    const isSurvivor = (other: Machine) =>
      other !== machine && !other.mayLackEnd && this.invariants.record?.inSync.includes(other.id!);
    return this.options.flushMode === "SYNC" || this.machines.some(isSurvivor);
  }

  tell(event: string): void {
    this.story.push(`${(this.#time.monotonicMs() / 1000).toFixed(2)} ${event}`);
  }

  pick<T>(items: readonly T[]): T {
    return items[this.random.between(0, items.length - 1)];
  }

  controllerAt(host: string): Process | undefined {
    return this.#controllers.get(host)?.process;
  }

  startController(host: string): void {
    const process = new Process(host, this.#time);
    const client = this.#requests.clientOf(process);
    const engine = this.engine.connect(() => ({
      requestMs: process.isDead || this.blocked.has(`${host} ${ENGINE}`) ? Infinity : this.#delayMs(0.3),
      answerMs: this.blocked.has(`${ENGINE} ${host}`) ? Infinity : this.#delayMs(0.3),
    }));
    const notifier = {
      notify: async (...call: [string, { code: number }]) => void await client.request(...call, 1000),
    };
    const address = `${host}:${PORT}`;
    const controller = new Controller({
      engine: this.#isOlder(host) ? forgettingEligible(engine) : engine,
      clock: process,
      address,
      group: "rmq",
      notifier,
    });
    this.#requests.listen(address, process, new Dispatch(controller.handlers));
    this.#controllers.set(host, { process, controller });
  }

  killController(host: string): void {
    const running = this.#controllers.get(host);
    if (running === undefined) return;
    this.#controllers.delete(host);
    running.controller.halt();
    running.process.die();
    this.#requests.onDeath(running.process, false);
  }

  /** Kills all servers, and empties the engine. */
  loseRecord(): void {
    this.end();
    this.#emptyEngine();
    this.invariants.record = undefined;
    this.counts.lostRecords++;
  }

  /** An operator names a master. The controller refuses one that is not in sync. */
  order(brokerId: number, resignedEpoch?: number): void {
    const client = this.#requests.clientOf(new Process("operator", this.#time));
    const address = `${this.pick(CONTROLLERS)}:${PORT}`;
    const api = new ControllerApi({ request: (...call) => client.request(address, ...call) });
    const set = { clusterName: "DefaultCluster", brokerName: "broker-a" };
    api.elect({ ...set, brokerId, resignedEpoch, designateElect: true }).catch(() => {});
  }

  /** Sends to every broker that considers itself master. */
  send(isAck = false): void {
    for (const machine of this.machines) {
      if (!machine.isRunning || machine.role?.inSync === undefined) continue;
      const { begunEpoch } = this.invariants;
      machine.send(`#${++this.#sendCount} `.padEnd(this.random.between(8, 400)), (stored, outcome) => {
        if (outcome !== "STORED") return;
        this.counts.acknowledged++;
        this.invariants.onAcknowledged(stored, begunEpoch);
      }, isAck);
    }
  }

  /** Lets some time pass, and the log move by up to `moveCount` pieces. @throws at a violation */
  async step(ms: number, moveCount = 100): Promise<void> {
    this.#time.advance(ms);
    await setImmediate();
    for (const machine of this.machines) if (machine.files.isDead) machine.kill();
    this.network.join();
    for (const one of this.machines) {
      for (const { name } of this.machines) {
        if (one.process?.isPaused || this.blocked.has(`${one.name} ${name}`)) {
          this.network.separate(one.name, name);
        }
      }
    }
    while (moveCount-- > 0 && this.network.step());
    await setImmediate();
    for (const machine of this.machines) if (machine.files.isDead) machine.kill();
    const [one, other] = [this.pick(this.machines), this.pick(this.machines)];
    if (one.isRunning) this.invariants.checkConsumer(one);
    if (one !== other && one.role && other.role) this.invariants.checkEpochs(one.role, other.role);
    if (this.invariants.violation !== undefined) assert.fail(this.invariants.violation);
  }

  /** Steps until `condition` holds. @throws if it doesn't in time */
  async until(what: string, condition: () => unknown, limitMs = HEALING_MS): Promise<void> {
    for (let waitedMs = 0; !condition(); waitedMs += 50) {
      const problems = () => this.machines.map(({ name, problem }) => `${name}: ${problem}`).join("; ");
      if (waitedMs > limitMs) assert.fail(`never ${what}; ${problems()}`);
      await this.step(50);
    }
  }

  /** Ends all faults. The set must come to one master, with every member in sync and every acknowledged message. */
  async heal(): Promise<void> {
    this.tell("healing");
    this.blocked.clear();
    this.trouble = 0;
    this.cutsPowerOfElected = false;
    for (const host of CONTROLLERS) this.controllerAt(host)?.resume();
    for (const host of CONTROLLERS) if (this.controllerAt(host) === undefined) this.startController(host);
    for (const machine of this.machines) {
      machine.files.dieAt(Infinity);
      machine.blockPort(false);
      machine.process?.resume();
    }
    await this.until("complete", () => {
      for (const machine of this.machines) if (machine.process === undefined) machine.start();
      return this.isComplete;
    });
    const count = this.counts.acknowledged;
    await this.until("acknowledging", () => (this.send(), this.counts.acknowledged > count));
    await this.until("equal", () => this.isComplete);
    const { store: ofMaster } = this.master!.role!;
    for (const { role, asideCount } of this.machines) {
      const { store } = role!;
      const [first, firstOfMaster] = [store, ofMaster].map(firstReadable);
      assert.ok(first === 0 || this.options.expiresFiles);
      for (let offset = Math.max(first, firstOfMaster); offset < store.maxOffset(TOPIC, 0); offset++) {
        assert.equal(bodyAt(store, offset), bodyAt(ofMaster, offset));
      }
      for (const { queueOffset, body } of this.invariants.acknowledged) {
        if (queueOffset >= first) assert.equal(bodyAt(store, queueOffset), body);
      }
      this.counts.asideStores += asideCount;
    }
  }

  /** Every member is in sync and shows the master's whole log. */
  get isComplete(): boolean {
    const { record } = this.invariants;
    const role = this.master?.role;
    return record?.inSync.length === this.machines.length && role?.masterEpoch === record.epoch &&
      this.machines.every(({ role: its }) =>
        its?.store.writtenOffset === role.store.maxPhysicalOffset && !its.showsUnconfirmed &&
        its.store.maxOffset(TOPIC, 0) === role.store.maxOffset(TOPIC, 0)
      );
  }

  end(): void {
    for (const machine of this.machines) machine.kill();
    for (const host of CONTROLLERS) this.killController(host);
  }

  #isOlder(host: string): boolean {
    const { refusesFences, hasOlderController } = this.options;
    return CONTROLLERS.slice(refusesFences ? 0 : hasOlderController ? 1 : 2).includes(host);
  }

  #delayMs(weight: number): number {
    if (this.random.next() >= Math.min(0.6, this.trouble * weight)) return 0;
    return this.random.next() < 0.3 ? Infinity : this.random.between(1, 6000);
  }
}

function withoutEligible(json: string): string {
  return json.replace(/,"eligible":(\[.*?\]|\{.*?\})/, "");
}

function forgettingEligible(engine: Engine): Engine {
  return {
    ...engine,
    read: async (prefixes) =>
      (await engine.read(prefixes)).map((entry) => ({ ...entry, value: withoutEligible(entry.value) })),
    swap: (key, revision, value) => engine.swap(key, revision, withoutEligible(value)),
  };
}

/** A queue is trimmed a moment after its log file is deleted. */
function firstReadable(store: MessageStore): number {
  let offset = store.minOffset(TOPIC, 0);
  while ((store.queueEntry(TOPIC, 0, offset)?.physicalOffset ?? Infinity) < store.minPhysicalOffset) offset++;
  return offset;
}
