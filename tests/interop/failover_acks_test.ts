// SPDX-License-Identifier: Apache-2.0
/**
 * The official gRPC clients (Java's simple and push consumers, and Node.js) and Qpid JMS consume one topic under load,
 * each in its own group, while the members of a set are killed, deposed or upgraded. None misses a message, and none
 * gets one again whose acknowledgement was confirmed. RMQ_INTEROP=all kills one master; RMQ_LONG=1 goes through all
 * faults twice, and adds the upgrade, which `tests/system/failover/everything` has for all of them but Node.js.
 */
import assert from "node:assert/strict";
import process from "node:process";
import { setTimeout } from "node:timers/promises";
import { adminPeer, ask } from "../../src/requests/ask.ts";
import { lagOf } from "../../src/admin/groups/group_facts.ts";
import { decodeConsumeStats } from "../../src/protocol/bodies/consume_stats.ts";
import { consumeStatsRequest } from "../../src/protocol/headers/admin_offset.ts";
import { RequestCode } from "../../src/protocol/request_code.ts";
import { ResponseCode } from "../../src/protocol/response_code.ts";
import { etcdMissing } from "../system/failover/etcd.ts";
import type { Server } from "../system/failover/server.ts";
import { Site, type SiteOptions } from "../system/failover/site.ts";
import { createGroup, createTopic } from "../unit/grpc/world.ts";
import { sendRequest } from "../harness/requests.ts";
import {
  installOrSkip,
  isLongRun,
  noReleasedExecutable,
  notAllInterop,
  notLongRun,
  testUnless,
} from "../harness/skips.ts";
import { AckLedger } from "./ack_ledger.ts";
import { PATIENCE_MS } from "../harness/processes/child.ts";
import { installJava, installJavaPush, installNode, type StartDriver } from "./grpc/driver.ts";
import { fetchQpid, startQpid } from "./jms/qpid.ts";
import { freePort } from "../harness/processes/ports.ts";
import { rmqCommand } from "../harness/processes/rmq.ts";

const TOPIC = "T";
const PUSH_GROUP = "push";
/** The groups of simple consumers are named after their processes. */
const GRPC_GROUPS = ["java", "node", PUSH_GROUP];
/** The least that gRPC allows. */
const INVISIBLE_MS = 10_000;
/** How far the sends may run ahead of the slowest consumer. */
const MAX_BACKLOG = 300;
/** Most of a run waits for the clients' own timeouts, during which full speed would only cost processor time. */
const SEND_PAUSE_MS = isLongRun ? 2 : 20;

let startJava: StartDriver;
let startPush: StartDriver;
let startNode: StartDriver;
const noClients = notAllInterop ?? await installOrSkip("the gRPC clients and Qpid JMS", async () => {
  [startJava, startNode] = await Promise.all([installJava(), installNode(), fetchQpid("jakarta")]);
  startPush = await installJavaPush();
});
const options = { timeout: 1_800_000 };

/** Sends to every broker all the time. A send is never repeated, so each body is stored at most once. */
class Traffic {
  readonly #site: Site;
  readonly #ledgers: readonly AckLedger[];
  readonly #stored: string[] = [];
  readonly #senders: Promise<void>[];
  #serial = 0;
  /** Messages up to this one may come again. */
  #excusedSerial = 0;
  #isSending = true;

  constructor(site: Site, ledgers: readonly AckLedger[]) {
    this.#site = site;
    this.#ledgers = ledgers;
    this.#senders = site.brokers.map((broker) => this.#sendTo(broker));
  }

  /** Waits until every consumer has acknowledged more messages. */
  async flows(): Promise<void> {
    for (const { child, acknowledged } of this.#ledgers) {
      const count = acknowledged.size + 100;
      await this.#site.until(`acknowledgements of ${child.name}`, () => acknowledged.size >= count);
    }
  }

  /** Allows the messages that were sent so far to come again. */
  excuseRepeats(): void {
    this.#excusedSerial = this.#serial;
  }

  async stop(): Promise<void> {
    this.#isSending = false;
    await Promise.all(this.#senders);
  }

  /** Stops, and waits until no group has a message left, so that nothing can come later. */
  async verify(): Promise<void> {
    await this.stop();
    for (const { child, delivered } of this.#ledgers) {
      await this.#site.until(
        `${child.name} to get every message`,
        () => this.#stored.every((body) => delivered.has(body)),
      );
    }
    await this.#site.until("a lag of 0", async () => await this.#lag() === 0);
    for (const { child, repeated } of this.#ledgers) {
      const unexcused = repeated.filter((body) => Number(body) > this.#excusedSerial);
      assert.deepEqual(unexcused, [], `${child.name} got acknowledged messages again`);
    }
  }

  async #lag(): Promise<number> {
    const { address } = await this.#site.master();
    let lag = 0;
    for (const consumerGroup of [...GRPC_GROUPS, `JMS_${TOPIC}`]) {
      const fields = consumeStatsRequest.encode({ consumerGroup, topic: "", topicList: "" });
      const admin = adminPeer(this.#site.client, address, PATIENCE_MS);
      const { offsetTable } = decodeConsumeStats(
        (await ask(admin, RequestCode.GET_CONSUME_STATS, fields)).body,
      );
      assert.ok(offsetTable.length > 0, `${consumerGroup} has no offsets`);
      for (const [, position] of offsetTable) lag += lagOf(position).lag;
    }
    return lag;
  }

  async #sendTo({ address }: Server): Promise<void> {
    while (this.#isSending) {
      const slowest = Math.min(...this.#ledgers.map(({ delivered }) => delivered.size));
      const isStored = this.#stored.length < slowest + MAX_BACKLOG && await this.#send(address);
      await setTimeout(isStored ? SEND_PAUSE_MS : 25);
    }
  }

  async #send(address: string): Promise<boolean> {
    const body = String(++this.#serial);
    const request = sendRequest({ topic: TOPIC, body, header: { queueId: String(this.#serial % 2) } });
    const response = await this.#site.client.request(address, request, 3000).catch(() => undefined);
    if (response?.code !== ResponseCode.SUCCESS) return false;
    this.#stored.push(body);
    return true;
  }
}

async function underTraffic(
  { brokerCommand }: Pick<SiteOptions, "brokerCommand">,
  run: (site: Site, traffic: Traffic) => Promise<void>,
): Promise<void> {
  const grpcPorts = [await freePort(), await freePort()];
  const amqpPorts = [await freePort(), await freePort()];
  const brokerProperties = (index: number) => ({
    slaveReadEnable: false,
    grpcServerPort: grpcPorts[index],
    amqpPort: amqpPorts[index],
    amqpInvisibleTimeMs: INVISIBLE_MS,
    defaultInvisibleTimeMills: INVISIBLE_MS,
  });
  await Site.with({ size: 1, brokers: ["rmq", "rmq"], brokerProperties, brokerCommand }, async (site) => {
    const admin = adminPeer(site.client, (await site.master()).address, PATIENCE_MS);
    await createTopic(admin, TOPIC, "NORMAL", 2);
    for (const group of GRPC_GROUPS) await createGroup(admin, group, {});
    const home = await site.workspace.directory("clients");
    const endpoints = grpcPorts.map((port) => `127.0.0.1:${port}`);
    const urls = amqpPorts.map((port) => `amqp://127.0.0.1:${port}`).join();
    const qpid = await startQpid("jakarta", new URL("jms/Settle.java", import.meta.url), home, urls, TOPIC);
    // The Node.js client takes one endpoint.
    const drivers = [startJava(home, endpoints.join(";"), TOPIC), startNode(home, endpoints[1], TOPIC)];
    const grpcClients = drivers.map(({ child }) => child);
    for (const child of grpcClients) child.write(`1 settle ${TOPIC} ${child.name} ${INVISIBLE_MS}\n`);
    const push = startPush(home, endpoints.join(";"), TOPIC, PUSH_GROUP, "1").child;
    const ledgers = [...grpcClients, push, qpid].map((child) => new AckLedger(child));
    let traffic: Traffic | undefined;
    try {
      // A gRPC group starts at its first pop. These messages share the serial 0, whose repeats are excused.
      await site.until("the consumers", async () => {
        await site.client.request(admin.address, sendRequest({ topic: TOPIC, body: "0" }), 3000);
        return ledgers.every(({ delivered }) => delivered.size > 0);
      });
      traffic = new Traffic(site, ledgers);
      await traffic.flows();
      await run(site, traffic);
      await traffic.verify();
    } catch (cause) {
      const logs = ledgers.map(({ child }) => child.tail().split("\n").slice(-15).join("\n"));
      throw new Error(`${(cause as Error).message}\n${logs.join("\n")}`, { cause });
    } finally {
      await traffic?.stop();
      await Promise.all(ledgers.map(({ child }) => child.kill()));
    }
  });
}

type Fault = (site: Site, master: Server, slave: Server) => Promise<unknown>;

const killMaster: Fault = async (site, master) => {
  await master.kill();
  await site.master(master);
};

const electSlave: Fault = (site, _master, slave) => site.elect(slave);

const ALL_FAULTS: readonly Fault[] = [
  killMaster,
  electSlave,
  (_site, _master, slave) => slave.kill(),
  (_site, master) => master.stop(),
  (_site, master, slave) => Promise.all([master.kill(), slave.kill()]),
];

async function inflict(site: Site, traffic: Traffic, fault: Fault): Promise<void> {
  const master = await site.inSync();
  await fault(site, master, site.brokers.find((broker) => broker !== master)!);
  await site.heal();
  await traffic.flows();
}

testUnless(noClients, etcdMissing)(
  "no confirmed acknowledgement is undone by kills and failovers, and no message is lost",
  options,
  () =>
    underTraffic({}, async (site, traffic) => {
      for (const fault of isLongRun ? [...ALL_FAULTS, ...ALL_FAULTS] : [killMaster]) {
        await inflict(site, traffic, fault);
      }
    }),
);

testUnless(notLongRun, noReleasedExecutable, noClients, etcdMissing)(
  "a set of the released version is upgraded member by member, and no message is lost",
  options,
  () => {
    const upgraded = new Set<number>();
    const brokerCommand = (index: number) => upgraded.has(index) ? rmqCommand() : [process.env.RMQ_RELEASED!];
    return underTraffic({ brokerCommand }, async (site, traffic) => {
      const upgradeSlave: Fault = (_site, _master, slave) => {
        upgraded.add(site.brokers.indexOf(slave));
        return slave.stop();
      };
      await inflict(site, traffic, upgradeSlave);
      await inflict(site, traffic, electSlave);
      // Acknowledgements are final only under an upgraded master.
      traffic.excuseRepeats();
      await inflict(site, traffic, upgradeSlave);
      await inflict(site, traffic, killMaster);
    });
  },
);
