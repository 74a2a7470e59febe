// SPDX-License-Identifier: Apache-2.0
/** The slave role: finds the master through name servers, replicates its log and copies its metadata. */
import type { Clock, Timer } from "../../../base/loop/clock.ts";
import { MasterApi } from "../../../requests/master_api.ts";
import { formatAddress } from "../../../remoting/connection.ts";
import { parseAddress } from "../../../remoting/host_address.ts";
import type { RemotingClient } from "../../../remoting/client.ts";
import type { FollowerState, MasterProbe, MasterToFollow } from "../log_shipping/mod.ts";
import type { CopyStep } from "../../state/copy_step.ts";
import type { Topics } from "../../topics/topics.ts";
import { ChangeListener } from "./change_notices.ts";
import { KnownMaster, type MasterAnswer } from "./known_master.ts";
import type { MasterNote } from "./master_note.ts";
import { MetadataCopy, OFFSETS_STEP, TOPICS_STEP } from "../tables/metadata_copy.ts";

/** The part of `ReplicationSlave` used here. */
export interface FollowingLog {
  readonly state: FollowerState;
  follow(master: MasterToFollow | undefined): void;
  /** Calls `listener` when the phase has changed. */
  onPhase(listener: () => void): void;
  close(): void;
}

export interface SlaveOptions {
  clock: Clock;
  client: RemotingClient;
  brokerId: number;
  /** The address advertised to clients. */
  ownAddress: () => string;
  haMasterAddress: string | undefined;
  masterNote?: MasterNote | undefined;
  log: FollowingLog;
  steps: readonly CopyStep[];
  topics: Pick<Topics, "has">;
  /** Creates a topic with the queues found in the log. */
  makeTopic: (topic: string) => void;
  /** Registers again; the responses carry the master's address. */
  askNameServers: () => void;
  /** Whether this slave is still the acting master, in which case its tables are newer than the master's. */
  isActing?: () => boolean;
}

/** How often name servers are polled while the master is unknown or not being followed. */
const ASK_MS = 5000;
/** Delay before copying metadata after a message for an unknown topic, to batch further ones. */
const UNKNOWN_TOPIC_MS = 50;
/** A topic that is still missing after this many copies was deleted on the master. */
const MAX_MISSES = 2;
const MAX_DELETED_TOPICS = 10_000;
/** The default distance from `listenPort` to `haListenPort`. */
const HA_PORT_DISTANCE = 1;

export class Slave {
  readonly #options: SlaveOptions;
  readonly #master: KnownMaster;
  readonly #copy: MetadataCopy;
  readonly #changes: ChangeListener;
  #asking: Timer | undefined;
  #copyingSoon: Timer | undefined;
  /** Topics seen in the log but not in the table, with the number of copies that lacked them. */
  readonly #unknownTopics = new Map<string, number>();
  readonly #deletedTopics = new Set<string>();

  constructor(options: SlaveOptions) {
    this.#options = options;
    const { clock, log, steps } = options;
    this.#master = new KnownMaster(options.ownAddress, options.haMasterAddress, options.masterNote);
    const master = () => this.isFollowing && this.#mayCopy() ? this.#api() : undefined;
    const masterWhileFull = () => this.state.lacksRoom && this.#mayCopy() ? this.#api() : undefined;
    this.#copy = new MetadataCopy({ clock, master, masterWhileFull, steps });
    this.#changes = new ChangeListener({
      clock,
      brokerId: options.brokerId,
      ownAddress: options.ownAddress,
      master,
      copy: () => this.#copyChanges(),
    });
    this.#master.onChange(() => this.#follow());
    log.onPhase(() => {
      if (this.isFollowing) void this.#copy.copy();
      else this.#makeUnknownTopics();
      void this.#changes.listen();
    });
  }

  get state(): FollowerState {
    return this.#options.log.state;
  }

  /** The master's request address; undefined while no name server lists one. */
  get masterAddress(): string | undefined {
    return this.#master.address;
  }

  /** The master's current or last known request address. */
  get lastMasterAddress(): string | undefined {
    return this.#master.lastAddress ?? requestAddressOf(this.#master.haAddress);
  }

  /** The master's current or last known replication address. */
  get masterHaAddress(): string | undefined {
    return this.#master.haAddress;
  }

  get isFollowing(): boolean {
    return this.state.phase === "FOLLOWING";
  }

  /**
   * Whether consumers should use the master: it is online, or the logs have diverged. A master that
   * replicates over a separate network may still be unreachable for consumers.
   */
  get masterServes(): boolean {
    return this.state.phase === "REFUSING" || (this.isFollowing && !this.#master.isHidden);
  }

  start(): void {
    this.#follow();
    this.#copy.start();
    this.#changes.start();
    this.#asking = this.#options.clock.every(ASK_MS, () => {
      // These topics may have been recreated, and the master may fail before the next copy.
      this.#deletedTopics.clear();
      if (!this.isFollowing || this.masterAddress === undefined) this.#options.askNameServers();
    });
  }

  /** Handles the master's announcement that it is about to return. */
  announced(haAddress: string, address: string | undefined): void {
    this.#master.announced(haAddress, address);
  }

  /** Handles a name server's registration response. */
  answered(nameServer: string, answer: MasterAnswer): void {
    this.#master.answered(nameServer, answer);
  }

  lostNameServer(nameServer: string): void {
    this.#master.lost(nameServer);
  }

  /** Call when a replicated message belongs to a topic that is not in the table. */
  onUnknownTopic(topic: string): void {
    if (this.#unknownTopics.has(topic) || this.#deletedTopics.has(topic)) return;
    this.#unknownTopics.set(topic, 0);
    if (this.isFollowing) this.#copySoon();
    else this.#makeUnknownTopics();
  }

  async stop(): Promise<void> {
    this.#asking?.cancel();
    this.#copyingSoon?.cancel();
    this.#changes.stop();
    this.#options.log.close();
    await this.#copy.stop();
  }

  /** A master that is replicating is alive, even if no name server lists it. */
  #mayCopy(): boolean {
    return this.#master.lastAddress !== undefined && !this.#options.isActing?.();
  }

  /** @returns whether every table that a request can change was copied */
  async #copyChanges(): Promise<boolean> {
    const copied = await this.#copy.copyAnew();
    return this.#options.steps.every(({ what, kind }) =>
      copied.has(what) || (kind !== "table" && what !== OFFSETS_STEP)
    );
  }

  #copySoon(inMs = UNKNOWN_TOPIC_MS): void {
    this.#copyingSoon ??= this.#options.clock.after(inMs, async () => {
      const copied = await this.#copy.copy();
      this.#copyingSoon = undefined;
      if (!this.isFollowing) return;
      // A failed copy is no evidence that a topic was deleted.
      if (copied.has(TOPICS_STEP)) this.#lookForUnknownTopics();
      else this.#copySoon(ASK_MS);
    });
  }

  /** Runs after a copy. One miss is not enough: the round may have started before the message arrived. */
  #lookForUnknownTopics(): void {
    for (const [topic, misses] of this.#unknownTopics) {
      const isKnown = this.#options.topics.has(topic);
      if (!isKnown && misses + 1 < MAX_MISSES) {
        this.#unknownTopics.set(topic, misses + 1);
        continue;
      }
      this.#unknownTopics.delete(topic);
      if (isKnown) continue;
      if (this.#deletedTopics.size >= MAX_DELETED_TOPICS) this.#deletedTopics.clear();
      this.#deletedTopics.add(topic);
    }
    if (this.#unknownTopics.size > 0) this.#copySoon();
  }

  /** Keeps messages readable if the master went offline before their topics were copied. */
  #makeUnknownTopics(): void {
    for (const topic of this.#unknownTopics.keys()) {
      if (!this.#options.topics.has(topic)) this.#options.makeTopic(topic);
    }
    this.#unknownTopics.clear();
  }

  #follow(): void {
    const { haAddress } = this.#master;
    const probe = probeOf(() => this.#api());
    this.#options.log.follow(haAddress === undefined ? undefined : { haAddress, probe });
  }

  /** @throws if the master's address is unknown */
  #api(): MasterApi {
    const address = this.lastMasterAddress;
    if (address === undefined) throw new Error("no name server knows the master");
    return MasterApi.at(this.#options.client, address);
  }
}

/** Adapts a broker's API for the log comparison that precedes replication. */
export function probeOf(api: () => MasterApi): MasterProbe {
  return {
    async range() {
      const { minOffset, maxOffset } = await api().log();
      return { minOffset, endOffset: maxOffset };
    },
    record: (offset) => api().record(offset),
    async logFileBytes() {
      return Number((await api().configuration()).get("mappedFileSizeCommitLog")) || undefined;
    },
  };
}

/** Guesses a master's request address from its replication address. */
function requestAddressOf(haAddress: string | undefined): string | undefined {
  if (haAddress === undefined) return undefined;
  const { host, port } = parseAddress(haAddress);
  return formatAddress({ host, port: port - HA_PORT_DISTANCE });
}
