// SPDX-License-Identifier: Apache-2.0
/** MQTT clients, which connect to any master. */
import type { SeededRandom } from "../../../../harness/seeded_random.ts";
import { type Feature, pick } from "../feature.ts";
import { MQTT_PORT, MqttClient } from "../clients/mqtt.ts";
import { bodyOf, idsText, parseBody } from "../producers.ts";
import { sleep } from "../runtime/process.ts";
import type { World } from "../world.ts";

const TOPIC = "devices";
/** A will may wait two minutes for a silent master. */
const RETAINED_WAIT_MS = 180_000;

/** The clients of a run, by the feature that has started them. */
class Clients extends Map<string, MqttClient[]> {
  constructor() {
    super();
  }
}

async function connectInTurn(world: World, feature: string, starts: (() => MqttClient)[]): Promise<void> {
  const clients: MqttClient[] = [];
  world.the(Clients).set(feature, clients);
  for (const start of starts) {
    clients.push(start());
    while (!clients.at(-1)!.isReady) await sleep(100);
  }
}

function clientOf(world: World, feature: string, random: SeededRandom): MqttClient {
  return pick(random, world.the(Clients).get(feature)!);
}

/** Mostly does nothing, because a new connection ends what the last one was owed. */
function mayLeave(client: MqttClient, random: SeededRandom): void {
  if (random.next() > (client.options.isKept ? 0.8 : 0.15)) return;
  client.world.lasts(`${client.name} is away`, random, () => client.start());
  client.process?.kill(random.next() < 0.3);
}

const publishers: Feature = {
  name: "mqtt",
  chance: 0.4,
  weight: 4,
  keys: [`mqttPort=${MQTT_PORT}`],
  async setUp(world) {
    await world.operator.define(`topic create ${TOPIC} --replace --yes --queues 2`);
    await connectInTurn(
      world,
      "mqtt",
      [1, 2].map((number) => () => new MqttClient(world, `sensor${number}`)),
    );
  },
  act(world, random) {
    const { model } = world;
    const client = clientOf(world, "mqtt", random);
    client.process!.post(() => {
      // The messages of one connection keep their order.
      const key = `${client.name} in its connection ${client.connectionCount}`;
      const ids = Array.from({ length: random.between(1, 8) }, () => model.sent({ topic: TOPIC, key }));
      world.tell(`${idsText(ids)}: published by ${client.name}`);
      for (const id of ids) {
        const onAnswer = (isAccepted: boolean) => isAccepted && model.acknowledged(id);
        client.publish(`${TOPIC}/${client.name}`, bodyOf(id), false, onAnswer);
      }
    });
  },
};

/** Faults then outlast the wait, so that clients begin second sessions and wills are published unverified. */
const impatientMasters: Feature = {
  name: "impatient masters",
  chance: 0.25,
  needs: ["mqtt"],
  keys: ["mqttMasterWaitSeconds=1"],
};

/**
 * A kept subscription is owed everything from its first SUBACK on. A clean one is a new reader with each connection,
 * and is owed nothing once that has ended. What one member of a share gets counts for all.
 */
function subscribers(name: string, { isKept, isShared }: { isKept: boolean; isShared: boolean }): Feature {
  const prefix = name.replace(" ", "-");
  const filter = `${isShared ? `$share/${prefix}/` : ""}${TOPIC}/#`;
  return {
    name,
    chance: 0.5,
    needs: ["mqtt"],
    async setUp(world, random) {
      const { model } = world;
      const readers = new Set<string>();
      // A second session gets new messages before the first one delivers its backlog.
      const isOrdered = !isShared && !(isKept && world.has(impatientMasters.name));
      const start = (clientId: string) => {
        let reader = prefix;
        return new MqttClient(world, clientId, {
          isKept,
          filter,
          onReady({ connectionCount }) {
            if (!isKept) reader = `${clientId} in its connection ${connectionCount}`;
            if (!readers.has(reader)) model.subscribed(reader, { topic: TOPIC, isOrdered });
            readers.add(reader);
          },
          onEnd() {
            if (!isKept && readers.delete(reader)) model.unsubscribed(reader);
          },
          onMessage(payload) {
            for (const reader of readers) {
              model.served(reader, parseBody(payload).id, world.scheduler.wallMs);
              model.delivered(reader, parseBody(payload).id);
              model.consumed(reader, parseBody(payload).id);
            }
          },
        });
      };
      const numbers = isShared ? [1, 2] : [1];
      await connectInTurn(world, name, numbers.map((number) => () => start(`${prefix}${number}`)));
      if (isShared && random.next() < 0.5) {
        world.tell(`${prefix}1 leaves for good`);
        world.the(Clients).get(name)!.shift()!.process!.kill();
      }
    },
    act: (world, random) => mayLeave(clientOf(world, name, random), random),
  };
}

/** Each master must come to hold one of the `allowed` values. */
async function requireRetained(
  world: World,
  topic: string,
  allowed: () => readonly unknown[],
): Promise<void> {
  const endMs = world.scheduler.elapsedMs + RETAINED_WAIT_MS;
  for (let pauseMs = 1000;; pauseMs = Math.min(2 * pauseMs, 20_000)) {
    const found = new Map<string, string | undefined>();
    const readers = world.servers.brokers.map((broker) =>
      new MqttClient(world, `reader-${broker.name}`, {
        broker,
        filter: topic,
        onReady: () => found.set(broker.set, found.get(broker.set)),
        onMessage: (payload) => found.set(broker.set, payload),
      })
    );
    await sleep(1000);
    for (const { process } of readers) process!.kill();
    const wrong = world.servers.sets.find((set) => !found.has(set) || !allowed().includes(found.get(set)));
    if (wrong === undefined) return;
    if (world.scheduler.elapsedMs > endMs) {
      return world.model.fail(
        "retained",
        `${wrong} retains ${found.get(wrong)} for ${topic}, not ${allowed()}`,
      );
    }
    await sleep(pauseMs);
  }
}

/** The last acknowledged value of a retained message, and those whose outcome is unknown. */
class Settings {
  readonly doubtful: string[] = [];
  last: string | undefined;
  isPublishing = false;
}

const retained: Feature = {
  name: "retained messages",
  chance: 0.5,
  needs: ["mqtt"],
  // Of two messages on different masters, their clocks decide.
  excludes: ["wrong clocks"],
  act(world, random) {
    const settings = world.the(Settings);
    if (settings.isPublishing) return;
    const client = clientOf(world, "mqtt", random);
    const value = `value-${random.between(0, 9999)}`;
    settings.isPublishing = true;
    world.tell(`${client.name} publishes the retained ${value}`);
    client.process!.post(() =>
      client.publish("settings/all", value, true, (isAccepted) => {
        settings.isPublishing = false;
        if (isAccepted) settings.last = value;
        else settings.doubtful.push(value);
      })
    );
  },
  setUp: (world) => world.operator.define("topic create settings --replace --yes --queues 1"),
  audit(world) {
    const settings = world.the(Settings);
    return requireRetained(world, "settings/all", () => [settings.last, ...settings.doubtful]);
  },
};

/** A device that retains "online" with each connection, and has the will "offline". */
const wills: Feature = {
  name: "wills",
  chance: 0.5,
  needs: ["mqtt"],
  excludes: ["wrong clocks"],
  async setUp(world, random) {
    await world.operator.define("topic create status --replace --yes --queues 1");
    const sayOnline = (client: MqttClient) =>
      client.publish("status/lamp", "online", true, (isAccepted) => {
        if (!isAccepted) client.process?.after(1000, () => sayOnline(client));
      });
    const will = { topic: "status/lamp", payload: "offline", qos: 1, retain: true } as const;
    const options = { will, isKept: random.next() < 0.3, onReady: sayOnline };
    await connectInTurn(world, "wills", [() => new MqttClient(world, "lamp", options)]);
  },
  act: (world, random) => mayLeave(clientOf(world, "wills", random), random),
  async audit(world, random) {
    // A stale will comes once its master has noticed that the connection is dead.
    await sleep(8000);
    await requireRetained(world, "status/lamp", () => ["online"]);
    world.tell("lamp is killed");
    clientOf(world, "wills", random).process!.kill();
    await requireRetained(world, "status/lamp", () => ["offline"]);
  },
};

export const MQTT: Feature[] = [
  publishers,
  impatientMasters,
  subscribers("kept session", { isKept: true, isShared: false }),
  subscribers("clean session", { isKept: false, isShared: false }),
  subscribers("kept share", { isKept: true, isShared: true }),
  subscribers("clean share", { isKept: false, isShared: true }),
  retained,
  wills,
];
