// SPDX-License-Identifier: Apache-2.0
/** A broker with an AMQP port, and rhea as its client. */
import { once } from "node:events";
import { test } from "node:test";
import rhea from "rhea";
import { adminPeer } from "../../../src/requests/ask.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { parseAddress } from "../../../src/remoting/host_address.ts";
import { ROOT } from "../grpc/world.ts";
import { startTestCluster } from "../../harness/cluster.ts";
import { page, sample } from "../../harness/metrics.ts";
import { eventually, until } from "../../harness/until.ts";
import { RawClient } from "./raw_client.ts";

const TIMEOUT_MS = 120_000;
export const PAIRS = [
  "amqpPort=0",
  "defaultTopicQueueNums=2",
  "timerPrecisionMs=100",
  "metricsExporterType=PROM",
  "metricsPromExporterHost=127.0.0.1",
  "metricsPromExporterPort=0",
];

export class Client {
  readonly connection: unknown;
  /** The error that the connection ended with, or "" without one. */
  readonly ended: Promise<string>;

  constructor(address: string, options: object) {
    const container = rhea.create_container().on("error", () => {});
    this.connection = container.connect({ ...parseAddress(address), reconnect: false, ...options });
    this.ended = new Promise((resolve) => {
      this.connection.on(
        "connection_error",
        ({ error }) => resolve(`${error.condition} ${error.message ?? error.description}`),
      );
      this.connection.on("connection_close", () => resolve("")).on("disconnected", () => resolve(""));
    });
  }

  /** Sends all messages in one write. @returns "accepted", or the condition and description of the rejection */
  async send(address: string | undefined, ...messages: object[]): Promise<string[]> {
    const sender = this.connection.open_sender({ target: { address } });
    await Promise.race([once(sender, "sendable"), refusalOf(sender)]);
    const outcomes = new Map<unknown, string>();
    sender.on("accepted", ({ delivery }) => outcomes.set(delivery, "accepted"));
    sender.on("rejected", ({ delivery }) => {
      const { condition, description } = delivery.remote_state.error;
      outcomes.set(delivery, `${condition} ${description}`);
    });
    const deliveries = messages.map((message) => sender.send(message));
    await until(() => outcomes.size === messages.length);
    return deliveries.map((delivery) => outcomes.get(delivery)!);
  }

  /** Messages are not acknowledged unless the test does so. */
  async receive(source: string | object, options: object = {}) {
    const link = this.connection.open_receiver({ source, autoaccept: false, ...options });
    const got: { message: unknown; delivery: unknown }[] = [];
    link.on("message", ({ message, delivery }) => got.push({ message, delivery }));
    const refusal = refusalOf(link);
    await Promise.race([once(link, "receiver_open"), refusal]);
    if (!link.source?.address) await refusal;
    /** Waits for `count` messages. @returns all bodies so far */
    const bodies = async (count: number) => {
      await until(() => got.length >= count);
      return got.map(({ message }) => message.body);
    };
    return { link, got, bodies };
  }

  /** Without a close frame. */
  drop(): void {
    this.connection.socket?.destroy();
  }
}

function refusalOf(link: unknown): Promise<never> {
  const refusal = once(link, link.is_sender() ? "sender_error" : "receiver_error").then(() => {
    throw new Error(`${link.error.condition} ${link.error.description}`);
  });
  refusal.catch(() => {});
  return refusal;
}

async function startWorld(defer: (cleanUp: () => unknown) => void, pairs: string[]) {
  const cluster = await startTestCluster(...PAIRS, ...pairs);
  defer(() => cluster.stop());
  const remoting = new RemotingClient({ credentials: ROOT });
  defer(() => remoting.close());
  const address = () => cluster.broker.protocols.get("amqp")!.address;
  const metric = async (name: string, labels = {}) =>
    Number(sample(await page(cluster), `rmq_amqp_${name}`, labels).value);
  return {
    cluster,
    admin: adminPeer(remoting, cluster.broker.address, TIMEOUT_MS),
    defer,
    metric,
    metricIs: (value: number, name: string, labels = {}) =>
      eventually(async () => await metric(name, labels) === value),
    connect(options = {}) {
      const client = new Client(address(), options);
      defer(() => client.drop());
      return client;
    },
    raw() {
      const client = new RawClient(address());
      defer(() => client.socket.destroy());
      return client;
    },
  };
}

export function amqpTest(
  name: string,
  pairs: string[],
  run: (world: Awaited<ReturnType<typeof startWorld>>) => Promise<void>,
): void {
  test(name, { timeout: TIMEOUT_MS }, async () => {
    const cleanUps: (() => unknown)[] = [];
    try {
      await run(await startWorld((cleanUp) => cleanUps.unshift(cleanUp), pairs));
    } finally {
      for (const cleanUp of cleanUps) await cleanUp();
    }
  });
}

export const withBodies = (...bodies: unknown[]) => bodies.map((body) => ({ body }));
