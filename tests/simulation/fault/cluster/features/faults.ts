// SPDX-License-Identifier: Apache-2.0
/** Faults of processes, networks, disks and clocks. Each heals by itself. */
import type { SeededRandom } from "../../../../harness/seeded_random.ts";
import { type Feature, pick } from "../feature.ts";
import { Producers } from "../producers.ts";
import type { BrokerMachine } from "../servers.ts";
import { MAX_FAULT_SECONDS, type World } from "../world.ts";
import { excuseDeletion } from "./old_files.ts";

const MAX_SKEW_MS = 10_000;
/** A fault can keep a member from flushing for as long as it lasts. */
const MAX_UNFLUSHED_MS = 2 * MAX_FAULT_SECONDS * 1000;

/** The fault strikes while some messages are being stored, delivered or acknowledged. */
function brokerFault(
  name: string,
  chance: number,
  strike: (machine: BrokerMachine, world: World, random: SeededRandom) => void,
): Feature {
  return {
    name,
    chance,
    setUp: ({ model }) => void (model.maxStallMs = MAX_FAULT_SECONDS * 1000),
    act(world, random) {
      const machine = pick(random, [...world.servers.brokers, ...world.servers.targets]);
      world.the(Producers).send(Array(4).fill({}));
      world.later(name, random.between(1, pick(random, [8, 50])), () => strike(machine, world, random));
    },
  };
}

/** The generated flush mode relies on a second copy, so two members must not lose the same unflushed messages. */
function survivesPowerCut(world: World, machine: BrokerMachine): boolean {
  if (machine.settings.flushDiskType === "SYNC_FLUSH") return true;
  return world.servers.membersOf(machine.set).every((other) =>
    other === machine || world.scheduler.elapsedMs > other.lastPowerCutMs + MAX_UNFLUSHED_MS
  );
}

export const FAULTS: Feature[] = [
  brokerFault("restarts", 0.3, (machine, world, random) => {
    const release = machine.holdDown();
    const end = world.outages.begin();
    world.tell(`${machine.name} gets SIGTERM`);
    machine.stop(() => {
      world.outages.lasts(`${machine.name} is stopped`, random, release);
      end();
    });
  }),
  brokerFault("kills", 0.3, (machine, world, random) => {
    world.outages.lasts(`${machine.name} is killed, and stays down`, random, machine.holdDown());
    machine.process?.kill();
  }),
  brokerFault("deaths at a write", 0.2, ({ name, files }, world, random) => {
    const count = random.between(0, 30);
    files.dieAt(files.changeCount + count);
    world.outages.lasts(
      `${name} dies if it changes its disk ${count} times`,
      random,
      () => files.dieAt(Infinity),
    );
  }),
  {
    ...brokerFault("power cuts", 0.4, (machine, world, random) => {
      if (!survivesPowerCut(world, machine)) return;
      world.outages.lasts(`${machine.name} has no power`, random, machine.holdDown());
      machine.cutPower(random);
    }),
    // The user has chosen to lose the last half second.
    excludes: ["async flush"],
  },
  brokerFault("freezes", 0.25, ({ name, process }, world, random) => {
    process?.freeze();
    world.outages.lasts(`${name} is frozen`, random, () => process?.resume());
  }),
  brokerFault("partitions", 0.25, ({ name, ip }, world, random) => {
    const { brokers, others } = world.servers;
    const isOf = (machines: readonly { ip: string }[]) => (other: string) =>
      machines.some(({ ip }) => ip === other);
    const [whom, isApart] = pick<[string, (ip: string) => boolean]>(random, [
      ["all hosts", () => true],
      ["all servers", isOf([...brokers, ...others])],
      ["the other brokers", isOf(brokers)],
      ["name server and controllers", isOf(others)],
    ]);
    const isOneWay = random.next() < 0.25;
    const repair = world.network.partition((from, to) =>
      from === ip && isApart(to) || !isOneWay && to === ip && isApart(from)
    );
    world.outages.lasts(`${name} ${isOneWay ? "can't send to" : "is cut off from"} ${whom}`, random, repair);
  }),
  brokerFault("broken connections", 0.2, ({ name, process }, world, random) => {
    world.tell(`half the connections of ${name} are reset`);
    world.outages.strike();
    for (const socket of world.network.sockets) {
      if (socket.process !== process || random.next() < 0.5) continue;
      socket.fail("ECONNRESET");
      socket.peer?.fail("ECONNRESET");
    }
  }),
  brokerFault("slow disks", 0.15, (machine, world, random) => {
    machine.maxSyncMs = pick(random, [200, 7000]);
    world.outages.lasts(
      `syncs of ${machine.name} take up to ${machine.maxSyncMs} ms`,
      random,
      () => machine.maxSyncMs = 3,
    );
  }),
  brokerFault("disk errors", 0.15, (machine, world, random) => {
    const operation = pick(random, ["write", "sync", "read"] as const);
    const code = operation === "write" ? pick(random, ["ENOSPC", "EIO"] as const) : "EIO";
    const { process } = machine;
    const fault = machine.files.fail({ operation, code, times: pick(random, [1, Infinity]) });
    world.outages.lasts(`a ${operation} of ${machine.name} can fail with ${code}`, random, () => {
      fault.remove();
      // After a failed write or sync, only a restart helps.
      if (code === "EIO" && operation !== "read") process?.kill();
    });
  }),
  brokerFault("full disks", 0.15, (machine, world, random) => {
    const percent = pick(random, [95, 100]);
    machine.files.fill(percent, 0);
    if (world.has("forced deletion")) excuseDeletion(world, "forced deletion", MAX_FAULT_SECONDS * 1000);
    world.outages.lasts(
      `the disk of ${machine.name} is ${percent} % full`,
      random,
      () => machine.files.free(),
    );
  }),
  brokerFault("wrong clocks", 0.1, ({ name }, world, random) => {
    const host = world.host(name);
    world.model.skewMs = MAX_SKEW_MS;
    host.skewMs = random.between(-MAX_SKEW_MS, MAX_SKEW_MS);
    world.outages.lasts(`the clock of ${name} is wrong by ${host.skewMs} ms`, random, () => host.skewMs = 0);
  }),
  {
    name: "elections",
    chance: 0.25,
    needs: ["controlled sets"],
    act(world, random) {
      const { servers, operator, outages } = world;
      const set = pick(random, servers.sets);
      const command = `broker elect ${set} ${random.between(1, servers.membersOf(set).length)}`;
      operator.begin(() => operator.change(command).finally(outages.begin()));
    },
  },
  {
    name: "slow network",
    chance: 0.15,
    act(world, random) {
      const { network } = world;
      network.maxLatencyMs = pick(random, [50, 600]);
      world.outages.lasts(
        `packets take up to ${network.maxLatencyMs} ms`,
        random,
        () => network.maxLatencyMs = 2,
      );
    },
  },
  {
    name: "control faults",
    chance: 0.2,
    act(world, random) {
      const machine = pick(random, world.servers.others);
      const { name, process } = machine;
      if (random.next() < 0.5) {
        process?.freeze();
        world.outages.lasts(`${name} is frozen`, random, () => process?.resume());
      } else {
        world.outages.lasts(`${name} is killed, and stays down`, random, machine.holdDown());
        process?.kill();
      }
    },
  },
];
