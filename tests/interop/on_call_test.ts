// SPDX-License-Identifier: Apache-2.0
/**
 * "Is anything wrong?", "Where is my message?" and "Why doesn't my group move?", for real clients of each protocol that
 * are stuck on the second of two masters.
 */
import assert from "node:assert/strict";
import mqtt from "mqtt";
import { problems } from "../system/health/catalogue.ts";
import { Site, type SiteBroker } from "../system/health/site.ts";
import { eventually } from "../harness/until.ts";
import { Driver } from "./driver.ts";
import { installJava } from "./grpc/driver.ts";
import { startQpid } from "./jms/qpid.ts";
import { Workspace } from "../harness/processes/servers.ts";
import { interopTest } from "./suite.ts";

const PORTS = ["grpcServerPort=0", "mqttPort=0", "amqpPort=0"];
const HANGS = "sleep3600000";

interface Case {
  readonly group: string;
  readonly topic: string;
  /** What broker-b gets after a message that is consumed. The first holds the group up. */
  readonly bodies: readonly string[];
  readonly consumes: string;
  readonly holdup: string;
  /** The consumer, as the list of clients has it. */
  readonly protocol: string;
}

const STUCK = { bodies: [HANGS, HANGS], holdup: "unacknowledged" };
const CASES: readonly Case[] = [
  { ...STUCK, group: "puller", topic: "pulled", consumes: "pull", protocol: "remoting" },
  { ...STUCK, group: "popper", topic: "popped", consumes: "pop", protocol: "grpc" },
  {
    ...STUCK,
    group: "ordered",
    topic: "fifo",
    bodies: ["bad", "later"],
    consumes: "pop, FIFO",
    holdup: "blocked",
    protocol: "grpc",
  },
  { ...STUCK, group: "JMS_queue", topic: "queue", consumes: "pop", protocol: "jms" },
  { ...STUCK, group: "MQTT_gateway", topic: "sensors", consumes: "mqtt", protocol: "mqtt" },
];

async function startGrpc(site: Site, endpoint: string) {
  const driver = (await installJava())(site.directory, endpoint, "fifo");
  site.defer(() => driver.child.kill());
  return driver;
}

/** @returns the gRPC client */
async function startConsumers(site: Site, [first, second]: readonly SiteBroker[]) {
  const workspace = await Workspace.create();
  site.defer(() => workspace.remove());
  const java = await Driver.start("5.5.0", workspace);
  site.defer(() => java.kill());
  const puller = java.hold("Hanging", { namesrv: site.nameServers[0], topic: "pulled", group: "puller" });

  const url = `amqp://${first.running!.protocols.get("amqp")!.address}`;
  const jms = await startQpid(
    "jakarta",
    new URL("jms/Hanging.java", import.meta.url),
    site.directory,
    url,
    "queue",
  );
  site.defer(() => jms.kill());

  const device = await mqtt.connectAsync(`mqtt://${second.running!.protocols.get("mqtt")!.address}`, {
    clientId: "gateway",
    protocolVersion: 5,
    clean: false,
    properties: { sessionExpiryInterval: 3600 },
    keepalive: 0,
    reconnectPeriod: 100,
  });
  site.defer(() => device.endAsync(true));
  device.handleMessage = ({ payload }, acknowledge) => void (`${payload}` === HANGS || acknowledge());
  device.on("disconnect", () => device.stream.destroy());
  await device.subscribeAsync("sensors/#", { qos: 1 });

  const grpc = await startGrpc(site, first.running!.grpcAddress!);
  await Promise.all([grpc.run("push", "popped", "popper"), grpc.run("push", "fifo", "ordered")]);
  await Promise.all([puller.printed("STARTED"), jms.waitForLine(/^started/)]);
  return grpc;
}

interopTest(
  "the tools tell the truth about real clients",
  { needs: ["5.5.0"], onlyRmq: true, isLong: true },
  () =>
    Site.with(async (site) => {
      const masters = [await site.broker("broker-a", ...PORTS), await site.broker("broker-b", ...PORTS)];
      const { rmq } = site;
      const send = async (topic: string, broker: string, body: string): Promise<string> =>
        (await rmq.json(
          "message",
          "send",
          topic,
          body,
          "-b",
          broker,
          ...topic === "fifo" ? ["--property", "__SHARDINGKEY=one"] : [],
        ))
          .messageId;
      const outcomeOf = async (id: string, group: string) =>
        (await rmq.json("message", "get", id)).whereabouts.groups.find((outcome) => outcome.group === group);
      const reaches = async (id: string, group: string, ...states: string[]) => {
        let state = "";
        await eventually(async () => states.includes(state = (await outcomeOf(id, group))?.state))
          .catch(() => assert.fail(`for ${group}, the message is ${state} and not ${states}`));
        return state;
      };
      const countsOf = async (group: string) => {
        const { ready, unacknowledged, retrying, dead } = await rmq.json("group", "show", group);
        return [ready, unacknowledged, retrying, dead];
      };
      for (const { topic } of CASES) {
        await rmq.ok(
          "topic",
          "create",
          topic,
          "--queues",
          "1",
          "--type",
          topic === "fifo" ? "FIFO" : "NORMAL",
        );
      }
      await rmq.ok("group", "create", "ordered", "--orderly", "on");
      const grpc = await startConsumers(site, masters);

      for (const { group, topic, protocol } of CASES) {
        for (const broker of protocol === "mqtt" ? ["broker-b"] : ["broker-a", "broker-b"]) {
          // A new group begins with its first pop, and has passed what was sent before.
          await eventually(async () =>
            await reaches(await send(topic, broker, "fine"), group, "acknowledged", "passed") !== "passed"
          );
        }
      }
      await rmq.ok("broker", "config", "set", "-c", "DefaultCluster", "groupStallTime=3000");
      await problems(site);

      const heads = new Map<string, string>();
      for (const { group, topic, bodies: [head, next] } of CASES) {
        // So the consumer fetches both at once.
        await rmq.ok("group", "pause", group);
        heads.set(group, await send(topic, "broker-b", head));
        await send(topic, "broker-b", next);
        await rmq.ok("group", "resume", group);
      }
      const found = await problems(site, ...CASES.map(() => "groupStalled"));
      const { clients } = await rmq.json("client", "list");
      for (const { group, topic, consumes, holdup: code, protocol } of CASES) {
        assert.match(
          found.find(({ check }) => check === `group ${group}`)!.finding,
          new RegExp(`has 2 messages waiting, and has not moved .* of ${topic} on broker-b`),
        );
        await eventually(async () => (await rmq.json("group", "show", group)).holdup.code === code);
        const { holdup: { message } } = await rmq.json("group", "show", group);
        assert.deepEqual([message.messageId, message.broker], [heads.get(group), "broker-b"]);
        assert.match(await rmq.ok("group", "show", group), new RegExp(`^Consumes +${consumes}$`, "m"));
        assert.deepEqual(await countsOf(group), [0, 2, 0, 0], group);
        const { state, client } = await outcomeOf(message.messageId, group);
        assert.deepEqual([state, client], ["held", message.client]);
        assert.ok(clients.some((one) => one.protocol === protocol), protocol);
      }

      for (const { group, topic, bodies, protocol } of CASES) {
        const { offset } = (await rmq.json("group", "show", group)).holdup.message;
        for (const at of bodies.keys().filter((at) => bodies[at] !== "later")) {
          const keeping = protocol === "mqtt" ? [] : ["--dead-letter"];
          await rmq.ok(
            "group",
            "skip",
            group,
            topic,
            "0",
            `${offset + at}`,
            "-b",
            "broker-b",
            ...keeping,
            "-y",
          );
        }
        assert.equal(
          (await outcomeOf(heads.get(group)!, group)).state,
          protocol === "mqtt" ? "skipped" : "dead",
        );
      }
      // The FIFO consumer retries its message by itself, so the command has asked for this.
      await grpc.child.kill();
      const restarted = await startGrpc(site, masters[0].running!.grpcAddress!);
      await Promise.all([
        restarted.run("push", "popped", "popper"),
        restarted.run("push", "fifo", "ordered"),
      ]);
      assert.deepEqual((await restarted.received("ordered", "later")).map(({ body }) => body), ["later"]);
      for (const { group, protocol } of CASES) {
        await eventually(async () => (await rmq.json("group", "show", group)).holdup.code === "idle");
        if (protocol !== "mqtt") await rmq.ok("dlq", "drop", group, "--all", "-y");
      }
      await problems(site);

      const withLetters = CASES.filter(({ protocol }) => protocol !== "mqtt").map(({ group }) => group);
      for (const group of withLetters) await rmq.ok("dlq", "resend", group, heads.get(group)!, "-y");
      for (const group of withLetters) {
        await reaches(heads.get(group)!, group, "held");
      }
    }),
);
