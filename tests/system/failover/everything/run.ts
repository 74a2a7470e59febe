// SPDX-License-Identifier: Apache-2.0
/** The campaign with everything on: who does what, and when. */
import { messageOf } from "../../../../src/base/message_of.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import type { Child } from "../../../harness/processes/child.ts";
import { type Fault, PROCESS_FAULTS, suffer } from "../faults.ts";
import { Load } from "../load.ts";
import { deliverTimers } from "../past.ts";
import { Administrator } from "./administrator.ts";
import { Backlog } from "./backlog.ts";
import { Backups } from "./backups.ts";
import { Faults } from "./faults.ts";
import { type Pace, startJavaClients } from "./java_clients.ts";
import { MqttClients } from "./mqtt_clients.ts";
import { probe, WAY_NAMES } from "./probes.ts";
import { readLogs, readTables } from "./readings.ts";
import { Routine } from "./routine.ts";
import type { Stage } from "./stage.ts";
import { STREAMS } from "./streams.ts";

export interface Schedule extends Pace {
  readonly seed: number;
  /** Faults go on until this time has passed. With 0, each one happens once. */
  readonly durationMs: number;
  /** Selects the faults by their names. */
  readonly only: RegExp;
  /** Timed messages that are delivered before the clients start. */
  readonly pastTimerCount: number;
  readonly backupPauseMs: number;
}

const ORDER_PAUSE_MS = 1500;
const PROBE_PAUSE_MS = 500;
const ELECTION_POLL_MS = 300;
/** Probes use the users that were revoked last. */
const PROBED_COUNT = 6;
const FAULTS_PER_RESTORE = 8;

export class Run {
  readonly #stage: Stage;
  readonly #schedule: Schedule;
  readonly #random: SeededRandom;
  readonly #administrator: Administrator;
  readonly #backlog: Backlog;
  readonly #faults: Faults;
  readonly #backups: Backups;
  readonly #mqtt: MqttClients;
  readonly #routines: Routine[] = [];
  #orders!: Routine;
  #backingUp!: Routine;
  #load!: Load;
  #java: Child | undefined;
  #epoch = 0;

  constructor(stage: Stage, schedule: Schedule) {
    this.#stage = stage;
    this.#schedule = schedule;
    this.#random = new SeededRandom(schedule.seed);
    this.#administrator = new Administrator(stage, new SeededRandom(schedule.seed + 1));
    this.#backlog = new Backlog(stage);
    this.#faults = new Faults(stage, this.#administrator, this.#backlog);
    this.#backups = new Backups(stage);
    this.#mqtt = new MqttClients(stage);
  }

  async run(): Promise<void> {
    try {
      await this.#begin();
      const endMs = Date.now() + this.#schedule.durationMs;
      if (this.#stage.members.some(({ build }) => build === "released")) await this.#upgrade();
      await this.#sufferUntil(endMs);
      await this.#end();
    } finally {
      await Promise.all(this.#routines.map((routine) => routine.stop()));
      this.#mqtt.close();
      await this.#java?.kill();
    }
  }

  async #begin(): Promise<void> {
    const stage = this.#stage;
    const { pastTimerCount, paceMs, backupPauseMs } = this.#schedule;
    this.#repeat(ELECTION_POLL_MS, () => this.#noteElection());
    await this.#administrator.setUp();
    await this.#administrator.turnOnDedup();
    this.#stage.say(`delivering ${pastTimerCount} timed messages`);
    await deliverTimers(stage.site, pastTimerCount);
    // The later half of that history stays on the disks.
    const files = stage.members[0].disk.logFiles();
    await this.#faults.expireBefore(files[files.length >> 1], stage.members);
    this.#stage.say("starting the clients");
    await this.#mqtt.subscribe();
    this.#java = await startJavaClients(stage, this.#schedule);
    this.#mqtt.publish(paceMs);
    this.#load = new Load(stage.site, { senders: 1, pauseMs: 100, retryMs: 200 });
    await this.#probeGuest();
    await this.#java.waitForLine(/^ready$/);
    this.#orders = this.#repeat(ORDER_PAUSE_MS, () => this.#administrator.step());
    this.#backingUp = this.#repeat(backupPauseMs, () => this.#backups.step());
    const random = new SeededRandom(this.#schedule.seed + 2);
    this.#repeat(PROBE_PAUSE_MS, () => this.#probeRevoked(random));
    await this.#backlog.flows();
  }

  /** Machine by machine. In each mix, a kill and an election bring masters of either build. */
  async #upgrade(): Promise<void> {
    for (const member of this.#stage.members) {
      await this.#suffer("kill -9 of the master", PROCESS_FAULTS["kill -9 of the master"]);
      await this.#suffer(`the machine of ${member.name} is upgraded`, () => {
        member.build = "current";
        return this.#faults.restart(member);
      });
      await this.#suffer(`${member.name} is elected`, () => this.#faults.elect(member));
    }
  }

  /** Every fault has its turn before one comes again. */
  async #sufferUntil(endMs: number): Promise<void> {
    const faults = Object.entries(this.#faults.all(this.#random)).filter(([name]) =>
      this.#schedule.only.test(name)
    );
    if (faults.length === 0) throw new Error(`no fault matches ${this.#schedule.only}`);
    let left = [...faults];
    for (
      let count = 1;
      this.#schedule.durationMs === 0 ? count <= faults.length : Date.now() < endMs;
      count++
    ) {
      if (left.length === 0) left = [...faults];
      const [[name, fault]] = left.splice(this.#random.between(0, left.length - 1), 1);
      await this.#suffer(name, fault);
      // A group that is stuck must not be set free by the next fault.
      if (this.#schedule.durationMs > 0) await this.#backlog.flows();
      if (count % FAULTS_PER_RESTORE === 0) await this.#backingUp.between(() => this.#backups.restore());
    }
  }

  async #suffer(name: string, fault: Fault): Promise<void> {
    const { site, network, history } = this.#stage;
    history.add({ type: "fault", name });
    this.#stage.say(name);
    await suffer(site, this.#load, fault, network).catch((error) => this.#recover(name, error));
    await this.#settle();
  }

  async #settle(): Promise<void> {
    await this.#noteElection();
    this.#stage.history.add({ type: "settled" });
    await this.#orders.between(() => readTables(this.#stage));
  }

  /** A set that did not react to a fault as it must is a finding. The campaign goes on if it can be healed. */
  async #recover(name: string, error: unknown): Promise<void> {
    const { site, network, history } = this.#stage;
    history.add({ type: "stalled", what: `${name}: ${messageOf(error)}` });
    network?.heal();
    await Promise.all(site.servers.filter(({ hasCrashed }) => hasCrashed).map((server) => server.kill()));
    await site.heal();
    await site.inSync();
  }

  async #end(): Promise<void> {
    const stage = this.#stage;
    this.#stage.say("stopping the senders");
    let hasStopped = false;
    this.#java!.write("stop\n");
    Promise.all([this.#java!.waitForLine(/^stopped$/), this.#mqtt.stopSending()])
      .then(() => hasStopped = true, () => {});
    await stage.expect("the senders to stop", () => hasStopped);
    stage.history.add({ type: "verdict", verdict: await this.#load.verdict() });
    await this.#backingUp.stop();
    await this.#backups.backUp(stage.memberOf(await stage.site.master()));
    await this.#backups.restore();
    await this.#backlog.caughtUp(Infinity);
    await stage.expect("a revocation", () => this.#administrator.revoked.length > 0);
    await this.#orders.stop();
    await this.#settle();
    this.#stage.say("reading the topics");
    await this.#mqtt.readRetained();
    for (const { topic } of STREAMS) await readLogs(stage, topic);
  }

  async #noteElection(): Promise<void> {
    const { site, history } = this.#stage;
    const state = await site.state().catch(() => undefined);
    const master = site.brokers.find(({ address }) => address === state?.masterAddress);
    if (master === undefined || state!.masterEpoch <= this.#epoch) return;
    this.#epoch = state!.masterEpoch;
    history.add({
      type: "elected",
      member: master.name,
      epoch: this.#epoch,
      sinceMs: state!.election!.timeMs,
    });
  }

  /** Shows that the probes can succeed at all. */
  async #probeGuest(): Promise<void> {
    const stage = this.#stage;
    const [guest] = this.#administrator.guests;
    for (const way of WAY_NAMES) {
      await stage.expect(
        way,
        async () => probe(stage, stage.memberOf(await stage.site.master()), guest, way),
      );
    }
  }

  async #probeRevoked(random: SeededRandom): Promise<void> {
    const pick = <T>(items: readonly T[]) => items[random.between(0, items.length - 1)];
    const users = this.#administrator.revoked.slice(-PROBED_COUNT);
    if (users.length === 0) return;
    await Promise.all(
      this.#stage.members.map((member) => probe(this.#stage, member, pick(users), pick(WAY_NAMES))),
    );
  }

  #repeat(pauseMs: number, step: () => Promise<unknown>): Routine {
    const routine = new Routine(pauseMs, step);
    this.#routines.push(routine);
    return routine;
  }
}
