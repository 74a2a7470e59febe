// SPDX-License-Identifier: Apache-2.0
/**
 * Sends the same timed and transactional messages to rmq and Apache, and compares the delivered properties
 * and the metrics. No message is both: Apache 5.5.0 delays the half message and then can't find it.
 */
import assert from "node:assert/strict";
import { AdminApi, Consumer, Producer, type ReceivedMessage } from "../../src/client/mod.ts";
import {
  type Make,
  newBrokerSite,
  startBroker,
  startNameServer,
  Workspace,
} from "../harness/processes/servers.ts";
import { interopTest, lazily } from "./suite.ts";
import { freePort } from "../harness/processes/ports.ts";
import { eventually, until } from "../harness/until.ts";

const MAKES: readonly Make[] = ["rmq", "apache-5.5.0"];
const TOPIC = "Sides";

interface Seen {
  readonly body: string;
  readonly queueId: number;
  readonly sysFlag: number;
  readonly reconsumeTimes: number;
  readonly properties: Record<string, string>;
  /** For a timed message, how many milliseconds after its due time it was stored. */
  readonly lateMs: number | undefined;
}

interface Side {
  readonly seen: readonly Seen[];
  /** Names of metrics, each with its labels but those that name the broker. */
  readonly metrics: ReadonlySet<string>;
}

/** Values that differ from one run to the next. */
const VARYING = /^(UNIQ_KEY|__transactionId__|TIMER_.*_MS|TIMER_ENQUEUE_MS|PGROUP|CLUSTER)$/;

async function use(make: Make): Promise<Side> {
  const workspace = await Workspace.create();
  const nameServer = await startNameServer(make, workspace);
  const port = await freePort();
  const site = await newBrokerSite(workspace, {
    name: "broker-s",
    cluster: "ClusterSides",
    namesrv: nameServer.address,
    properties: {
      metricsExporterType: "PROM",
      metricsPromExporterPort: port,
      metricsPromExporterHost: "127.0.0.1",
    },
  });
  const broker = await startBroker(make, site, workspace);
  const nameServers = nameServer.address;
  // A retry after a timeout would store a message twice.
  const producer = new Producer({ nameServers, group: "sides", timeoutMs: 30_000 });
  const seen: Seen[] = [];
  const consumer = new Consumer({
    nameServers,
    group: "readers",
    subscriptions: { [TOPIC]: "*" },
    from: "first",
    onMessages: (messages) => void seen.push(...messages.map(seenOf)),
  });
  try {
    const admin = new AdminApi(site.address);
    await admin.createTopic(TOPIC, 1);
    admin.close();
    const all = (body: string, properties: Record<string, string> = {}) => ({
      topic: TOPIC,
      body,
      tags: "TagA",
      keys: `key-${body}`,
      queueId: 0,
      properties: { color: "red", ...properties },
    });
    const past = all("past", { TIMER_DELIVER_MS: "1" });
    await eventually(() => producer.send(past).then(() => true, () => false));
    await producer.send(all("delay", { TIMER_DELAY_MS: "2000" }));
    await producer.send(all("seconds", { TIMER_DELAY_SEC: "3" }));
    await producer.send(all("moment", { TIMER_DELIVER_MS: String(Date.now() + 4500) }));
    await producer.send({ ...all("level"), delayLevel: 1 });
    await producer.sendInTransaction(all("committed"), () => "COMMIT");
    await producer.sendInTransaction(all("never"), () => "ROLLBACK");
    await consumer.start();
    await until(() => seen.length >= 6);
    await new Promise((resolve) => setTimeout(resolve, 1500));
    const text = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
    seen.sort((a, b) => a.body < b.body ? -1 : 1);
    return { seen, metrics: metricsOf(text) };
  } finally {
    await consumer.stop();
    producer.stop();
    await broker.stop();
    await nameServer.child.stop();
    await workspace.remove();
  }
}

function seenOf(message: ReceivedMessage): Seen {
  const { body, queueId, sysFlag, reconsumeTimes, storeTimestampMs } = message;
  const given = message.properties;
  const wantedMs = given.has("TIMER_OUT_MS") ? Number(given.get("TIMER_OUT_MS")) : undefined;
  const properties = Object.fromEntries(
    [...given].map(([name, value]) => [name, VARYING.test(name) ? "…" : value]).sort(),
  );
  return {
    body: new TextDecoder().decode(body),
    queueId,
    sysFlag,
    reconsumeTimes,
    properties,
    lateMs: wantedMs && storeTimestampMs - wantedMs,
  };
}

function metricsOf(text: string): ReadonlySet<string> {
  const names = new Set<string>();
  for (const line of text.split("\n")) {
    const [, name, labels] = /^(\w+)\{(.*)\} \S+$/.exec(line) ?? [];
    if (name === undefined || !/half|commit|rollback|finish|timer|timing|delay_message/.test(name)) continue;
    const kept = labels.split(/,(?=\w+=)/).filter((label) =>
      !/^(cluster|node_id|node_type|otel_scope_\w+|le)=/.test(label)
    );
    names.add(`${name}{${kept.sort().join()}}`);
  }
  return names;
}

const sides = lazily(async () => {
  const [ours, theirs] = await Promise.all(MAKES.map(use));
  return { ours, theirs };
});

const NEEDS = { needs: ["5.5.0"], isLong: true } as const;

interopTest("rmq and Apache deliver timed and transactional messages alike", NEEDS, async () => {
  const { ours, theirs } = await sides.get();
  assert.deepEqual(ours.seen.map(({ body }) => body), [
    ...["committed", "delay", "level", "moment", "past", "seconds"],
  ]);
  const comparable = ({ lateMs: _, ...rest }: Seen) => rest;
  assert.deepEqual(ours.seen.map(comparable), theirs.seen.map(comparable));
});

interopTest("neither broker delivers a timed message early", NEEDS, async () => {
  const { ours, theirs } = await sides.get();
  for (const { seen } of [ours, theirs]) {
    const timed = seen.filter(({ lateMs }) => lateMs !== undefined);
    assert.equal(timed.length, 3);
    for (const { body, lateMs } of timed) assert.ok(lateMs! >= 0, `${body}: ${lateMs} ms`);
  }
});

interopTest("timer and transaction metrics have Apache's names and labels", NEEDS, async () => {
  const { ours, theirs } = await sides.get();
  const missing = [...theirs.metrics].filter((name) => !ours.metrics.has(name));
  assert.deepEqual(missing, []);
});
