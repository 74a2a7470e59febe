// SPDX-License-Identifier: Apache-2.0
/**
 * What the cases look at: a team's topics, groups and clients on both sets, beside those of another team. The sets
 * hold different amounts, so a sum that misses a set or counts a slave is wrong.
 */
import { Buffer } from "node:buffer";
import { readFileSync } from "node:fs";
import { connect } from "node:tls";
import { Consumer, Producer, type SendResult, SimpleConsumer } from "../../../src/client/mod.ts";
import { ClientType } from "../../../src/grpc/generated/definition_pb.ts";
import { parseAddress } from "../../../src/remoting/host_address.ts";
import { sign, TestClient } from "../../unit/grpc/client.ts";
import type { Account, Production, SetName } from "../../harness/production.ts";
import { eventually, until } from "../../harness/until.ts";
import { Client as MqttClient, KEPT } from "../../unit/mqtt/client.ts";

export const SETS: readonly SetName[] = ["broker-a", "broker-b"];
export type PerSet<T = number> = Readonly<Record<SetName, T>>;

/** In `shop-orders`. `shop-billing` has consumed none of them, and `shop-audit` all. */
export const ORDERS: PerSet = { "broker-a": 3, "broker-b": 4 };
/** In `shop-bundles`. `shop-packer` holds them all. */
export const BUNDLES: PerSet = { "broker-a": 1, "broker-b": 2 };
/** Of `shop-mailer`, from `shop-mails`. */
export const DEAD_LETTERS: PerSet = { "broker-a": 2, "broker-b": 1 };

export const TOPICS = ["orders", "bundles", "mails", "sensors", "reminders", "payments"].map((name) =>
  `shop-${name}`
);
export const GROUPS = ["billing", "audit", "packer", "mailer", "meters"].map((name) => `shop-${name}`);

/** The options of `onProduction`. */
export const SHOP = {
  brokerSettings: {
    traceTopicEnable: true,
    recallMessageEnable: true,
    transactionCheckMax: 1,
    transactionCheckInterval: 200,
    transactionTimeOut: 0,
  },
  prepare: (production: Production) => Shop.open(production),
};

/** All that docs/deploy/access-control.md gives a team. */
const TEAM_RIGHTS = ["Topic:shop-*", "Group:shop-*", "Group:JMS_shop-*"].map((resource) =>
  `--resource ${resource} --action All`
);
const HEARTBEAT_MS = 10_000;
const HOUR_MS = 3_600_000;

export class Shop {
  /** The n-th order on a set has the key and body `SET-n`. */
  orders!: PerSet<SendResult[]>;
  /** The master of broker-a that stored its orders, and has been a slave since. */
  formerMaster!: string;
  /** The client id of a gRPC producer behind the proxy. */
  proxiedClient!: string;
  readonly producer: Producer;
  #stopping: Promise<void> | undefined;

  private constructor(readonly production: Production, readonly team: Account) {
    this.producer = new Producer({ ...team.connection, group: "shop-web", timeoutMs: 60_000 });
    this.producer.on("error", () => {});
    production.defer(() => this.producer.stop());
  }

  /** Only the team's user. */
  static async empty(production: Production): Promise<Shop> {
    const shop = new Shop(production, await production.createUser("shop", ...TEAM_RIGHTS));
    await shop.#waitForRightsAtProxy();
    return shop;
  }

  static async open(production: Production): Promise<Shop> {
    const shop = await Shop.empty(production);
    await shop.#store();
    await shop.#failOver();
    await shop.#connect();
    return shop;
  }

  /** Stops broker-b for the rest of the file. */
  stopSecondSet(): Promise<void> {
    return this.#stopping ??= this.production.stopSet("broker-b");
  }

  /** Runs a command line as the administrator. */
  admin(line: string): Promise<string> {
    return this.production.admin.rmq.ok(...line.split(" "));
  }

  /** Sends to the one queue of each set, with keys and bodies `SET-n`. */
  async send(topic: string, counts: Partial<PerSet>, more: object = {}): Promise<PerSet<SendResult[]>> {
    const sent: PerSet<SendResult[]> = { "broker-a": [], "broker-b": [] };
    for (const set of SETS) {
      for (let rank = 0; rank < (counts[set] ?? 0); rank++) {
        const body = `${set}-${rank}`;
        sent[set].push(await this.producer.send({ topic, brokerName: set, keys: body, body, ...more }));
      }
    }
    return sent;
  }

  /** A popping consumer that has got `count` messages, and has settled none. */
  async hold(group: string, topic: string, count: number) {
    const subscriptions = { [topic]: "*" };
    const options = {
      group,
      subscriptions,
      clientId: `${group}-1`,
      from: "first",
      leaseMs: HOUR_MS,
    } as const;
    const consumer = new SimpleConsumer({ ...this.team.connection, ...options, failoverTimeoutMs: 0 });
    consumer.on("error", () => {});
    const incoming = consumer[Symbol.asyncIterator]();
    const messages = [];
    while (messages.length < count) messages.push((await incoming.next()).value);
    // Ending the iteration would give the messages back.
    this.production.defer(() =>
      Promise.all([consumer.stop(), ...messages.map((one) => one.ack().catch(() => {}))])
    );
    return { consumer, messages };
  }

  /** Makes the group give up on `count` messages of the topic. */
  async kill(group: string, topic: string, count: number): Promise<void> {
    const { consumer, messages } = await this.hold(group, topic, count);
    for (const message of messages) await message.deadLetter("bounced");
    await consumer.stop();
  }

  #proxyClient(): TestClient {
    const { accessKey, secretKey } = this.team.credentials;
    return sign(new TestClient(`https://${this.production.proxy.grpc}`), accessKey, secretKey);
  }

  /** The proxy copies users once a second. This call changes nothing, and needs the last of `TEAM_RIGHTS`. */
  async #waitForRightsAtProxy(): Promise<void> {
    const client = this.#proxyClient();
    const request = { group: { name: "JMS_shop-unused" } };
    try {
      await eventually(async () => await client.code("notifyClientTermination", request) === "OK");
    } finally {
      await client.close();
    }
  }

  /** A gRPC push consumer behind the proxy, which receives only when it is told to. */
  async joinProxy(group: string, topic: string): Promise<TestClient> {
    const { production } = this;
    const client = this.#proxyClient();
    production.defer(() => client.close());
    await client.join(topic, group);
    const heartbeat = { group: { name: group }, clientType: ClientType.PUSH_CONSUMER };
    const beating = setInterval(() => client.call("heartbeat", heartbeat).catch(() => {}), HEARTBEAT_MS);
    production.defer(() => clearInterval(beating));
    return client;
  }

  /** A device on the set's master. */
  async device(set: SetName, clientId: string, { isKept = true } = {}): Promise<MqttClient> {
    const { credentials } = this.team;
    const address = parseAddress(await this.production.master(set, "mqttPort"));
    const client = new MqttClient(connect({ ...address, ca: readFileSync(this.production.caFile) }));
    this.production.defer(() => client.socket.destroy());
    await client.connect(clientId, {
      ...isKept && KEPT,
      username: credentials.accessKey,
      password: Buffer.from(credentials.secretKey),
    });
    await client.subscribe("shop-sensors/#");
    return client;
  }

  async #store(): Promise<void> {
    const { producer } = this;
    for (const topic of ["shop-orders", "shop-bundles", "shop-mails", "shop-sensors", "bank-ledger"]) {
      await this.admin(`topic create ${topic} --queues 1`);
    }
    await this.admin("topic create shop-reminders --queues 1 --type DELAY");
    await this.admin("topic create shop-payments --queues 1 --type TRANSACTION");
    for (const group of [...GROUPS, "bank-clerks"]) {
      await this.admin(`group create ${group}`);
    }
    await this.admin("quota set --user shop --connections 500");
    await this.admin("kv put regions north 7");

    this.orders = await this.send("shop-orders", ORDERS);
    await this.send("shop-bundles", BUNDLES);
    await this.send("shop-mails", DEAD_LETTERS);
    await this.admin("message send bank-ledger secret --key entry-1 --broker broker-a");
    await this.admin("offset reset shop-billing shop-orders --to earliest --yes");
    await this.admin("offset reset bank-clerks bank-ledger --to earliest --yes");
    await this.kill("shop-mailer", "shop-mails", DEAD_LETTERS["broker-a"] + DEAD_LETTERS["broker-b"]);
    for (const set of SETS) {
      const message = { brokerName: set, body: set };
      await producer.send({ ...message, topic: "shop-reminders", delayMs: HOUR_MS });
      // The undecided messages must outlast the tests.
      const properties = { CHECK_IMMUNITY_TIME_IN_SECONDS: "86400" };
      await producer.sendInTransaction({ ...message, topic: "shop-payments", properties }, () => "UNKNOWN");
      await this.#trace(set);
    }
  }

  /** Records the send of a set's first order, as a Java producer does. */
  async #trace(set: SetName): Promise<void> {
    const [{ messageId, offsetMessageId }] = this.orders[set];
    const fields = ["Pub", Date.now(), "DefaultRegion", "shop-web", "shop-orders", messageId, "", `${set}-0`];
    const body = `${[...fields, "host", 10, 3, 0, offsetMessageId, true].join("\u0001")}\u0002`;
    await this.production.admin.rmq.ok(
      "message",
      "send",
      "RMQ_SYS_TRACE_TOPIC",
      body,
      "-k",
      messageId,
      "-b",
      set,
    );
  }

  /** No cluster keeps its first masters for long. */
  async #failOver(): Promise<void> {
    const { production } = this;
    this.formerMaster = await production.master("broker-a");
    const [{ members }] = (await production.admin.rmq.json("broker", "set", "broker-a")).sets;
    const { id } = members.find(({ address }) => address !== this.formerMaster);
    await this.admin(`broker elect broker-a ${id} --yes`);
    await production.heal();
  }

  async #connect(): Promise<void> {
    const { production, team } = this;
    await this.hold("shop-packer", "shop-bundles", BUNDLES["broker-a"] + BUNDLES["broker-b"]);

    let auditedCount = 0;
    const audit = new Consumer({
      ...team.connection,
      nameServers: production.proxy.remoting,
      group: "shop-audit",
      subscriptions: { "shop-orders": "*" },
      from: "first",
      onMessages: ({ length }) => void (auditedCount += length),
    });
    audit.on("error", () => {});
    production.defer(() => audit.stop());
    await audit.start();

    this.proxiedClient = (await this.joinProxy("shop-meters", "shop-sensors")).headers["x-mq-client-id"];
    for (const set of SETS) await this.device(set, `sensor-${set}`);
    await until(() => auditedCount === ORDERS["broker-a"] + ORDERS["broker-b"]);
    await eventually(async () => (await production.admin.rmq.json("group", "lag", "shop-audit")).lag === 0);
  }
}
