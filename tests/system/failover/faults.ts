// SPDX-License-Identifier: Apache-2.0
/** What can happen to a set under load. Each fault returns once the set has reacted as it must. */
import { setTimeout } from "node:timers/promises";
import { adminPeer } from "../../../src/requests/ask.ts";
import { haRuntimeInfo } from "../../../src/requests/brokers.ts";
import type { SeededRandom } from "../../harness/seeded_random.ts";
import type { Load } from "./load.ts";
import type { Network } from "./network.ts";
import type { Server } from "./server.ts";
import { SET, type Site } from "./site.ts";

export interface Scene {
  readonly site: Site;
  readonly load: Load;
  readonly master: Server;
  readonly slaves: readonly Server[];
}

export type Fault = (scene: Scene) => Promise<unknown>;

/** Injects `fault` into a healthy set, then heals it. Returns the longest time without service meanwhile. */
export async function suffer(site: Site, load: Load, fault: Fault, network?: Network): Promise<number> {
  const master = await site.inSync();
  await load.served();
  const startMs = performance.now();
  await fault({ site, load, master, slaves: site.brokers.filter((broker) => broker !== master) });
  const gapMs = load.longestGapMs(startMs);
  network?.heal();
  await site.heal();
  await site.inSync();
  return gapMs;
}

async function replaced({ site, load, master }: Scene): Promise<void> {
  await load.served(await site.master(master));
}

async function goesOn({ site, load, master }: Scene, members: readonly Server[]): Promise<void> {
  await load.served(await site.inSync([master, ...members]));
}

const all = (servers: readonly Server[], act: (server: Server) => unknown) => Promise.all(servers.map(act));

/** Waits until the master has given up its slaves, and has answered more sends after that. */
async function alone({ site, load, master }: Scene): Promise<void> {
  await site.until("the master to lose its slaves", async () => {
    const info = await haRuntimeInfo(adminPeer(site.client, master.address, 3000));
    return !info.isMaster || info.slaves.length === 0;
  });
  await load.answered(master);
}

export const PROCESS_FAULTS = {
  "kill -9 of the master": (scene) => scene.master.kill().then(() => replaced(scene)),
  "the master freezes": (scene) => (scene.master.freeze(), replaced(scene)),
  async "the master's machine freezes, with its etcd and name server"(scene) {
    await all(scene.site.machineOf(scene.master), (server) => server.freeze());
    await replaced(scene);
  },
  "SIGTERM to the master": (scene) => scene.master.stop().then(() => replaced(scene)),
  async "an operator moves the master"(scene) {
    const { site, slaves: [{ address }] } = scene;
    await site.until("the ordered election", async () => {
      const { brokerId } = (await site.state())!.replicas.find((one) => one.brokerAddress === address)!;
      return await site.api.elect({ ...SET, brokerId, designateElect: true });
    });
    await replaced(scene);
  },
  "kill -9 of a slave": (scene) => scene.slaves[0].kill().then(() => goesOn(scene, scene.slaves.slice(1))),
  "a slave freezes": (scene) => (scene.slaves[0].freeze(), goesOn(scene, scene.slaves.slice(1))),
  async "etcd and all controllers die"({ site, load, master }) {
    await all(site.etcd, (server) => server.kill());
    await load.served(master);
    await all(site.controllers, (server) => server.kill());
    await load.answered(master, 200);
  },
  /** Apache 5.4.0 acknowledges alone here, and the slave is then elected without those messages. */
  async "controllers, slaves and master die in turn"(scene) {
    const { site, master, slaves } = scene;
    await all(site.controllers, (server) => server.kill());
    await all(slaves, (server) => server.kill());
    await alone(scene);
    await master.kill();
    await all([...site.controllers, ...slaves], (server) => server.start());
    await replaced(scene);
  },
  /** The same defect through silence instead of closed connections; the old master then wakes beside the new one. */
  async "the master hears neither controllers nor slaves"(scene) {
    const { site, master, slaves } = scene;
    await all(site.controllers, (server) => server.kill());
    await all(slaves, (server) => server.freeze());
    await alone(scene);
    master.freeze();
    await all([...site.controllers, ...slaves], (server) => server.start());
    await replaced(scene);
  },
} satisfies Record<string, Fault>;

export function networkFaults(network: Network) {
  const others = ({ master }: Scene) => network.others(master.host);
  return {
    /** Clients keep sending to the old master until it has given up its slaves. */
    async "the master's machine is cut off"(scene) {
      network.isolate(scene.master.host);
      await replaced(scene);
      await alone(scene);
    },
    "the master's machine sends but does not receive"(scene) {
      for (const other of others(scene)) network.drop(other, scene.master.host);
      return replaced(scene);
    },
    "the master's machine receives but does not send"(scene) {
      for (const other of others(scene)) network.drop(scene.master.host, other);
      return replaced(scene);
    },
    "the master reaches its slaves but only its own controller"(scene) {
      for (const { host, port } of scene.site.nameServers) {
        if (host !== scene.master.host) network.cut(scene.master.host, host, port + 1);
      }
      return replaced(scene);
    },
    "the master reaches the controllers but not its slaves"(scene) {
      for (const other of others(scene)) network.cut(scene.master.host, other, scene.master.port + 1);
      return goesOn(scene, []);
    },
    "one link between the master's and a slave's machine is cut"(scene) {
      network.cut(scene.master.host, scene.slaves[0].host);
      return goesOn(scene, scene.slaves.slice(1));
    },
  } satisfies Record<string, Fault>;
}

/** Kills, freezes, restarts and separates any servers at any time. Only safety can be expected meanwhile. */
export function chaos(random: SeededRandom, say: (step: string) => void, network?: Network): Fault {
  const pick = <T>(items: readonly T[]) => items[random.between(0, items.length - 1)];
  return async ({ site }) => {
    for (let steps = random.between(3, 8); steps > 0; steps--) {
      const action = pick(["kill", "freeze", "start", "start", ...network ? ["drop", "heal"] : []] as const);
      const servers = site.servers.filter((server) =>
        random.next() < (site.brokers.includes(server) ? 0.4 : 0.2) * (action === "start" ? 2 : 1)
      );
      if (action === "heal") network!.heal(), say("heal");
      else if (action === "drop") {
        const links = network!.hosts.flatMap((from) => network!.others(from).map((to) => [from, to])).filter(
          () => random.next() < 0.4,
        );
        for (const [from, to] of links) network!.drop(from, to);
        say(`drop ${links.map(([from, to]) => `${from.ip}>${to.ip}`).join(" ")}`);
      } else {
        say(`${action} ${servers.map(({ name }) => name).join(" ")}`);
        await all(servers, (server) => server[action as "kill" | "freeze" | "start"]());
      }
      await setTimeout(pick([0, 50, 300, 1000, 3500, 6000]));
    }
  };
}
