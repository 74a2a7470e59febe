// SPDX-License-Identifier: Apache-2.0
/**
 * A machine that runs the real member, store, replication and acknowledgement code. Of a broker it lacks only the
 * tables, the services and the sockets, which makes a role change cheap enough for thousands of schedules.
 */
import { Buffer } from "node:buffer";
import { Durability, type Outcome } from "../../../../src/broker/durability/durability.ts";
import { listenForSlaves } from "../../../../src/broker/replication/classic/replica_set.ts";
import {
  type OpenedBroker,
  type RoleOpening,
  SetMember,
} from "../../../../src/broker/replication/controlled/member.ts";
import type { MemberRole } from "../../../../src/broker/replication/controlled/member_role.ts";
import type { BytePipe, Network } from "../../../../src/broker/replication/log_shipping/pipe.ts";
import { queryMessageHandlers } from "../../../../src/broker/pull/query_message.ts";
import type { BrokerSettings } from "../../../../src/config/broker_settings.ts";
import { encodeKvTable } from "../../../../src/protocol/bodies/kv_table.ts";
import { encodeJson } from "../../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { Dispatch } from "../../../../src/remoting/dispatch.ts";
import type { Handler } from "../../../../src/remoting/request.ts";
import { segmentPath } from "../../../../src/store/files/segment_files.ts";
import { MessageStore } from "../../../../src/store/message_store.ts";
import type { LogCut } from "../../../../src/store/recovery/log_cut.ts";
import { StoreRefusedError } from "../../../../src/store/types.ts";
import type { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import type { MemoryNetwork } from "../../../harness/memory_network.ts";
import type { SeededRandom } from "../../../harness/seeded_random.ts";
import { draft } from "../../../harness/store.ts";
import { Process } from "./process.ts";
import type { Requests } from "./requests.ts";

export const TOPIC = "T";

/** A message as a master stored it. */
export interface Stored {
  readonly body: string;
  readonly epoch: number;
  readonly physicalOffset: number;
  readonly queueOffset: number;
  readonly bytes: Buffer;
}

export interface World {
  readonly time: ManualClock;
  readonly random: SeededRandom;
  readonly network: MemoryNetwork;
  readonly requests: Requests;
  readonly settings: BrokerSettings;
  onOpened(machine: Machine, role: MemberRole): void;
  onCut(machine: Machine, cut: LogCut): void;
  onError(error: unknown): void;
}

export class Machine {
  files: MemoryFiles;
  process: Process | undefined;
  /** Set while the broker serves clients. */
  role: MemberRole | undefined;
  /** Its member id, once it has one. */
  id: number | undefined;
  readonly name: string;
  readonly #world: World;
  #member: SetMember | undefined;
  #durability: Durability | undefined;
  #bootCount = 0;
  /** What its member believes; true from a power cut under ASYNC_FLUSH until the member has started. */
  #note = { mayLackEnd: false, isIntact: false };
  #isPortBlocked = false;
  readonly #accepted: BytePipe[] = [];

  constructor(name: string, world: World) {
    this.name = name;
    this.#world = world;
    this.files = new MemoryFiles({
      nowMs: () => world.time.nowMs(),
      syncTurns: () => world.random.between(1, 2),
    });
  }

  get isRunning(): boolean {
    return this.process !== undefined && !this.process.isPaused && !this.files.isDead;
  }

  get mayLackEnd(): boolean {
    return this.#world.settings.flushMode === "ASYNC" && this.#note.mayLackEnd;
  }

  get isIntact(): boolean {
    return this.#note.isIntact;
  }

  /** How many stores it has set aside. */
  get asideCount(): number {
    return this.files.list(`${this.#world.settings.storeDirectory}/aside`).length;
  }

  /** A firewall resets all connections to its replication port, or stops doing so. */
  blockPort(isBlocked: boolean): void {
    this.#isPortBlocked = isBlocked;
    if (isBlocked) this.process?.run(() => this.#accepted.splice(0).forEach((pipe) => pipe.close()));
  }

  get problem(): string | undefined {
    return this.role && this.#member?.problem;
  }

  start(): void {
    const { time, requests, settings, onError } = this.#world;
    const process = this.process = new Process(this.name, time);
    const { files } = this;
    this.#member = new SetMember({
      settings,
      files,
      clock: process,
      copiesTables: false,
      bootId: String(this.#bootCount),
      newClient: () => requests.clientOf(process),
      open: (opening) => this.#open(opening, process, files),
    });
    this.#member.start().catch((error) => files.isDead || onError(error));
  }

  /** Stops as on SIGTERM. */
  stop(): void {
    const { process, files } = this;
    this.#member!.stop().then(
      () => this.process === process && this.kill(),
      (error) => files.isDead || this.#world.onError(error),
    );
  }

  kill(): void {
    this.#die(false, this.files.kill());
  }

  cutPower(): void {
    this.#bootCount++;
    this.#note = { mayLackEnd: true, isIntact: this.isIntact && this.#world.settings.flushMode === "SYNC" };
    this.#die(true, this.files.crash(this.#world.random));
  }

  /**
   * Stores a message as a send does. `settle` is not called if the broker rejects it.
   * @param isAck like a consumer's ack, it is also accepted and confirmed by a set below its minimum
   */
  send(body: string, settle: (stored: Stored, outcome: Outcome) => void, isAck = false): void {
    const { store, inSync, masterEpoch: epoch } = this.role!;
    const { files } = this;
    try {
      if (!isAck) inSync!.confirmation.policy.requireMembers!(inSync!.confirmation);
    } catch {
      return;
    }
    try {
      const { physicalOffset, queueOffset, endOffset } = store.append(draft(TOPIC, body));
      const bytes = Buffer.from(body);
      const stored = { body, epoch: epoch!, physicalOffset, queueOffset, bytes };
      this.#durability!.when(endOffset, true, (outcome) => {
        const isConfirmedAlone = isAck && outcome === "SLAVE_NOT_AVAILABLE" &&
          store.dispatchedOffset >= endOffset;
        if (!files.isDead) settle(stored, isConfirmedAlone ? "STORED" : outcome);
      });
    } catch (error) {
      if (!(error instanceof StoreRefusedError)) throw error;
    }
  }

  /** Whether its disk has the message, or only later files, whatever its process is doing. */
  has({ physicalOffset, bytes }: Stored): boolean {
    const { commitLogDirectory, commitLogFileBytes } = this.#world.settings;
    const position = physicalOffset % commitLogFileBytes;
    const path = segmentPath(commitLogDirectory, physicalOffset - position);
    const files = this.files.isDead ? this.files.kill() : this.files;
    if (files.stat(path) === undefined) {
      return Number(files.list(commitLogDirectory).sort()[0]) > physicalOffset;
    }
    const bodyAt = position + BODY_AT;
    return bytes.equals(files.read(path).subarray(bodyAt, bodyAt + bytes.length));
  }

  #die(isSilent: boolean, files: MemoryFiles): void {
    const process = this.process;
    this.files = files;
    this.process = this.role = undefined;
    if (process === undefined) return;
    process.die();
    this.#world.network.kill(this.name, isSilent);
    this.#world.requests.onDeath(process, isSilent);
    // Only releases what the process holds in this thread; nobody sees it any more.
    this.#member!.stop().catch(() => {});
  }

  async #open({ takeRole }: RoleOpening, clock: Process, files: MemoryFiles): Promise<OpenedBroker> {
    const world = this.#world;
    const { settings } = world;
    const store = await MessageStore.open({
      ...settings,
      files,
      clock,
      maxOpenFiles: 64,
      inMemoryBytes: 1 << 30,
    });
    const cutOnClose = store.cutOnClose.bind(store);
    store.cutOnClose = (cut) => (world.onCut(this, cut), cutOnClose(cut));
    const network = this.#behindFirewall(world.network.of(this.name, () => !clock.isDead));
    const role = takeRole(store, network);
    const serving = await listenForSlaves(settings, store, clock, network, role.stream);
    if (clock.isDead) throw new Error("killed");
    const replicas = role.inSync?.confirmation;
    const replication = replicas && { policy: replicas.policy, replicas };
    const durability = this.#durability = new Durability({ ...settings, store, clock, replication });
    const address = `${this.name}:${settings.listenPort}`;
    const stopListening = world.requests.listen(address, clock, this.#dispatch(role));
    this.role = role;
    this.id = role.id;
    this.#note = role.note;
    world.onOpened(this, role);
    return {
      address,
      stop: async () => {
        if (clock.isDead) return;
        this.role = undefined;
        stopListening();
        durability.stop();
        await serving.close();
        role.close();
        await store.close();
      },
    };
  }

  #behindFirewall({ connect, listen }: Network): Network {
    return {
      connect,
      listen: (host, port, onPipe) =>
        listen(host, port, (pipe) => {
          if (this.#isPortBlocked) return pipe.close();
          this.#accepted.push(pipe);
          onPipe(pipe);
        }),
    };
  }

  #dispatch({ store, inSync, epochs }: MemberRole): Dispatch {
    const { haListenPort } = this.#world.settings;
    const extent = () =>
      new Map([["commitLogMinOffset", `${store.minPhysicalOffset}`], [
        "commitLogMaxOffset",
        `${store.maxPhysicalOffset}`,
      ]]);
    return new Dispatch(
      new Map<number, Handler>([
        ...queryMessageHandlers({ store, queryMaxCount: 1, indexQueryMaxCount: 1 }),
        [RequestCode.GET_BROKER_RUNTIME_INFO, () => ({ code: 0, body: encodeKvTable(extent()) })],
        [
          RequestCode.GET_BROKER_EPOCH_CACHE,
          () => ({
            code: 0,
            body: encodeJson({ epochList: epochs.entries, maxOffset: store.writtenOffset }),
          }),
        ],
        [RequestCode.GET_BROKER_CONFIG, () => ({ code: 0 })],
        [RequestCode.NOTIFY_BROKER_ROLE_CHANGED, () => (this.#member!.wake(), { code: 0 })],
        [
          RequestCode.EXCHANGE_BROKER_HA_INFO,
          () => ({ code: 0, fields: inSync && { masterHaAddress: `${this.name}:${haListenPort}` } }),
        ],
      ]),
    );
  }
}

/** In a record with IPv4 hosts. */
const BODY_AT = 88;
