// SPDX-License-Identifier: Apache-2.0
/** The faults of the plain campaign, and those that need disks, users or an aged store. */
import { setTimeout } from "node:timers/promises";
import type { SeededRandom } from "../../../harness/seeded_random.ts";
import { chaos, type Fault, networkFaults, PROCESS_FAULTS, type Scene } from "../faults.ts";
import { deliverTimers } from "../past.ts";
import { SET } from "../site.ts";
import type { Administrator } from "./administrator.ts";
import type { Backlog } from "./backlog.ts";
import { probe, WAY_NAMES } from "./probes.ts";
import { LEASE_MS, LOG_FILE_BYTES, type Member, type Stage } from "./stage.ts";

/** By then, a user that was revoked early in a fault must be refused too. */
const PAST_LEASE_MS = LEASE_MS + 10_000;
/** A timed message and its delivered copy take more than 256 bytes. */
const TIMERS_PER_LOG_FILE = LOG_FILE_BYTES / 256;

export class Faults {
  readonly #stage: Stage;
  readonly #administrator: Administrator;
  readonly #backlog: Backlog;

  constructor(stage: Stage, administrator: Administrator, backlog: Backlog) {
    this.#stage = stage;
    this.#administrator = administrator;
    this.#backlog = backlog;
  }

  all(random: SeededRandom): Record<string, Fault> {
    const { network, members } = this.#stage;
    const randomFaults = chaos(random, (step) => this.#stage.say(`  ${step}`), network);
    return {
      ...PROCESS_FAULTS,
      ...network && {
        ...networkFaults(network),
        "the master's disk is 95 % full": (scene) => this.#fillDisk(scene, scene.master, 95),
        "the master's disk has no byte left": (scene) => this.#fillDisk(scene, scene.master, 100),
        "a slave's disk has no byte left": (scene) => this.#fillDisk(scene, scene.slaves[0], 100),
        "a slave is cut off until its lease has ended": async ({ slaves: [slave] }) => {
          const guests = [...this.#administrator.guests];
          network.isolate(slave.host);
          await setTimeout(PAST_LEASE_MS);
          await this.#probeAll(this.#stage.memberOf(slave), guests);
        },
      },
      "a member stays away, and is elected on its return": (scene) => this.#stayAway(scene, false),
      "a member stays away until the log has expired past it": (scene) => this.#stayAway(scene, true),
      "old log files expire": async () => await this.expireBefore(await this.#consumedFile(), members),
      "a rolling restart": async () => {
        for (const member of members) await this.restart(member);
      },
      "random faults": randomFaults,
      "more random faults": randomFaults,
    };
  }

  async expireBefore(file: string, members: readonly Member[]): Promise<void> {
    for (const { disk } of members) disk.ageBefore(file);
    await this.#stage.expect(
      "old files to be deleted",
      () => members.every(({ disk }) => disk.logFiles()[0] >= file),
    );
  }

  /** As in docs/operate/upgrade.md. */
  async restart(member: Member): Promise<void> {
    const { site, members } = this.#stage;
    const broker = this.#stage.serverOf(member);
    if (await site.inSync() === broker) await this.elect(members.find((other) => other !== member)!);
    for (const server of [site.nameServers[members.indexOf(member)], broker]) {
      await server.stop();
      await server.start();
    }
    await site.inSync();
  }

  async elect(member: Member): Promise<void> {
    const stage = this.#stage;
    await stage.insist("broker", "elect", SET.brokerName, await this.#idOf(member));
    await stage.site.until(
      `${member.name} to be master`,
      async () => await stage.site.inSync() === stage.serverOf(member),
    );
  }

  async #fillDisk({ site, load, master }: Scene, server: Scene["master"], percent: number): Promise<void> {
    const { disk } = this.#stage.memberOf(server);
    disk.fill(percent);
    try {
      const others = site.brokers.filter((broker) => broker !== server);
      await load.served(server === master ? await site.master(master) : await site.inSync(others));
    } finally {
      disk.free();
    }
  }

  /** It misses a change of every table, and the expiry of log files. */
  async #stayAway({ site, master, slaves: [away, other] }: Scene, isLeftBehind: boolean): Promise<void> {
    const stage = this.#stage;
    const member = stage.memberOf(away);
    const guests = [...this.#administrator.guests];
    await away.kill();
    await site.inSync([master, other]);
    if (isLeftBehind) await deliverTimers(site, TIMERS_PER_LOG_FILE * 3);
    await this.expireBefore(await this.#consumedFile(), [stage.memberOf(master), stage.memberOf(other)]);
    const { revoked } = this.#administrator;
    const revokedCount = revoked.length + 2;
    await site.until("more revocations", () => revoked.length >= revokedCount);
    // Keeps its users outdated during the probes.
    if (isLeftBehind) stage.network?.cut(away.host, master.host);
    await away.start();
    await site.until(`${member.name} to answer`, () => site.client.connection(away.address));
    await this.#probeAll(member, guests);
    stage.network?.heal();
    await site.inSync();
    await this.elect(member);
  }

  /** The random probes prefer recent users, which a member that is out of touch has never known. */
  async #probeAll(member: Member, guests: readonly string[]): Promise<void> {
    for (const user of guests) {
      await Promise.all(WAY_NAMES.map((way) => probe(this.#stage, member, user, way)));
    }
  }

  async #idOf(member: Member): Promise<string> {
    const { site } = this.#stage;
    const { replicas } = await site.until("the set", () => site.state());
    const { address } = this.#stage.serverOf(member);
    return String(replicas.find(({ brokerAddress }) => brokerAddress === address)!.brokerId);
  }

  /** Waits until the groups have got what is stored now. @returns a log file before which all is consumed */
  async #consumedFile(): Promise<string> {
    const files = this.#stage.memberOf(await this.#stage.site.master()).disk.logFiles();
    await this.#backlog.caughtUp(Date.now());
    // In a real expiry, hours would have passed in which the brokers rewrite their state.
    return files.at(-2) ?? files[0];
  }
}
