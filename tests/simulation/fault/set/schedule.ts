// SPDX-License-Identifier: Apache-2.0
/** Draws a set and its faults from a seed. */
import type { SeededRandom } from "../../../harness/seeded_random.ts";
import type { SeededRun } from "../campaign.ts";
import { type LifeOptions, SetLife } from "./life.ts";
import type { Machine } from "./machine.ts";

/** A fault returns its description, or nothing if it does not apply. */
type Fault = (life: SetLife, machine: Machine) => string | false | undefined;

const MEMBER_FAULTS: readonly Fault[] = [
  (_, machine) => machine.process && (machine.kill(), `${machine.name} is killed`),
  (life, machine) => {
    if (machine.process === undefined) return undefined;
    life.send();
    machine.role?.store.flush().catch(() => {});
    machine.kill();
    machine.start();
    return `${machine.name} is killed with a message in flight, and restarts`;
  },
  (life, machine) => life.maySurvive(machine) && (machine.cutPower(), `${machine.name} loses power`),
  (life, machine) => {
    if (machine !== life.master) return undefined;
    life.cutsPowerOfElected = true;
    machine.kill();
    return `${machine.name} is killed, and its successor will lose power`;
  },
  ({ random }, machine) => {
    if (machine.process === undefined) return undefined;
    machine.files.dieAt(machine.files.changeCount + random.between(0, 40));
    return `${machine.name} will die at a disk write`;
  },
  (_, machine) => machine.isRunning && !!machine.role && (machine.stop(), `${machine.name} is stopped`),
  (_, machine) => !!machine.role && (machine.process!.pause(), `${machine.name} is paused`),
  (life, { name }) => {
    for (const host of life.hosts) life.blocked.add(`${name} ${host}`).add(`${host} ${name}`);
    return `${name} is cut off`;
  },
  (life, { name }) => {
    for (const other of life.machines) life.blocked.add(`${name} ${other.name}`);
    return `${name} is cut off from the other members`;
  },
  (life, { name }) => {
    const isOutgoing = life.random.next() < 0.5;
    for (const host of life.controllerHosts) {
      life.blocked.add(isOutgoing ? `${name} ${host}` : `${host} ${name}`);
    }
    return `${name} ${isOutgoing ? "reaches" : "hears"} no controller`;
  },
  (life, { id, name }) => id !== undefined && (life.order(id), `${name} is ordered to be master`),
  (life, { process, name }) => {
    if (process === undefined) return undefined;
    process.skewMs = life.random.between(-3_600_000, 3_600_000);
    return `the clock of ${name} jumps`;
  },
  ({ network }) => `a replication link breaks: ${network.breakSome()}`,
];

/** They leave a master alone, a member far behind, or the controllers without a record. */
const OUTAGES: readonly Fault[] = [
  (life) => {
    for (const one of life.machines) if (one !== life.master) one.kill();
    return "all slaves are killed";
  },
  ({ master }) => master && (master.kill(), `the master ${master.name} is killed`),
  (_, machine) => (machine.blockPort(true), `the replication port of ${machine.name} is blocked`),
  (life) => (life.send(true), "a consumer acknowledges"),
  (life) => {
    if (!life.options.expiresFiles || !life.master?.isRunning) return undefined;
    for (let count = 0; count < 30; count++) life.send(true);
    life.master.role?.store.deleteExpiredFiles();
    return "the master's log files fill and expire";
  },
  (life) => {
    const hasServed = life.machines.every(({ isIntact }) => isIntact);
    if (!hasServed || life.counts.lostRecords > 0 || life.random.next() < 0.7) return undefined;
    life.loseRecord();
    return "all servers are killed, and etcd loses its data";
  },
];

const OTHER_FAULTS: readonly Fault[] = [
  (life) => {
    const link = `${life.pick(life.hosts)} ${life.pick(life.hosts)}`;
    life.blocked.add(link);
    return `packets are dropped: ${link}`;
  },
  (life) => {
    const host = life.pick(life.controllerHosts);
    if (life.random.next() < 0.5) return life.killController(host), `${host} is killed`;
    return life.controllerAt(host)?.pause(), `${host} is paused`;
  },
  (life) => {
    for (const host of life.controllerHosts) life.blocked.add(`${host} etcd`);
    return "etcd is unreachable";
  },
  ({ engine }) => (engine.endLeases(), "leases end early"),
  ({ engine }) => (engine.prolongLeases(), "leases are prolonged"),
];

function repair(life: SetLife): void {
  const chance = () => life.random.next() < 0.6;
  if (life.blocked.size > 0 && chance()) {
    life.blocked.clear();
    life.tell("the network is whole");
  }
  for (const host of life.controllerHosts) {
    if (life.controllerAt(host) === undefined) life.startController(host);
    else life.controllerAt(host)!.resume();
  }
  for (const machine of life.machines) {
    if (machine.isRunning || !chance()) continue;
    life.tell(`${machine.name} ${machine.process === undefined ? "starts" : "resumes"}`);
    if (machine.process === undefined) machine.start();
    else machine.process.resume();
  }
}

export function schedule(random: SeededRandom): SeededRun {
  const pick = pickerOf(random);
  const options = {
    memberCount: pick(2, 2, 3, 3, 5),
    flushMode: pick("SYNC" as const, "ASYNC" as const),
    minInSync: pick(1, 1, 1, 2),
    refusesFences: pick(true, false),
  };
  return runOf(random, options, MEMBER_FAULTS);
}

/** Sets that need several members in sync, as generated clusters do, and often lack them. */
export function outageSchedule(random: SeededRandom): SeededRun {
  const pick = pickerOf(random);
  const memberCount = pick(2, 3, 3, 5);
  const options = {
    memberCount,
    flushMode: pick("SYNC" as const, "ASYNC" as const),
    minInSync: memberCount === 5 ? 3 : 2,
    hasOlderController: pick(true, false, false),
    expiresFiles: pick(true, false),
  };
  return runOf(random, options, [...MEMBER_FAULTS, ...OUTAGES, ...OUTAGES, ...OUTAGES]);
}

function pickerOf(random: SeededRandom) {
  return <T>(...items: T[]) => items[random.between(0, items.length - 1)];
}

function runOf(random: SeededRandom, options: LifeOptions, memberFaults: readonly Fault[]): SeededRun {
  const pick = pickerOf(random);
  const life = new SetLife(random, options);
  const sendRate = pick(0.02, 0.1, 0.5);
  const faultRate = pick(0.04, 0.1);
  const run = async () => {
    life.tell(JSON.stringify(options));
    try {
      for (const machine of life.machines) machine.start();
      if (random.next() < 0.7) await life.until("complete", () => life.isComplete);
      life.trouble = pick(0, 0.03, 0.1);
      for (let count = random.between(60, 200); count > 0; count--) {
        if (random.next() < sendRate) life.send();
        if (random.next() < faultRate) {
          const machine = random.next() < 0.5 && life.master || life.pick(life.machines);
          const fault = life.pick(random.next() < 0.8 ? memberFaults : OTHER_FAULTS)(life, machine);
          if (fault) life.tell(fault), life.counts.faults++;
        }
        if (random.next() < 0.08) repair(life);
        await life.step(random.between(5, 200), pick(0, 2, 100, 100));
      }
      await life.heal();
    } finally {
      life.end();
    }
  };
  return { story: life.story, counts: life.counts, run };
}
