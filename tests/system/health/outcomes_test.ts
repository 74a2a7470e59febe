// SPDX-License-Identifier: Apache-2.0
/** The catalogue of faults that show only in what happens to sends and deliveries, and what is normal or silenced. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import type { ConsumerOptions } from "../../../src/client/consumer.ts";
import { decodeBrokerHealth } from "../../../src/protocol/bodies/broker_health.ts";
import { STALL_MS } from "../../../src/protocol/bodies/group_status.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import type { OutgoingRequest } from "../../../src/remoting/command.ts";
import { allow, CLOSED, send, signed, withBroker } from "../../unit/access/closed_broker.ts";
import { message } from "../../unit/grpc/client.ts";
import { testUnless } from "../../harness/skips.ts";
import { eventually } from "../../harness/until.ts";
import { freePort } from "../../harness/processes/ports.ts";
import { assertAlert, promtoolMissing, scrape } from "./alerts.ts";
import { doctor, fault, problems, visitConsole } from "./catalogue.ts";
import { freezingProxy } from "./freezing_proxy.ts";
import { Site, type SiteBroker } from "./site.ts";

const HOUR_MS = 3_600_000;
const IMPATIENT = "groupStallTime=200";
const GRPC = ["grpcServerPort=0", "grpcClientConsumerMinLongPollingTimeoutMillis=0"];
const PACE_MS = 50;

/** Repeats a step until the test ends. */
function keepDoing(site: Site, step: () => Promise<unknown>): void {
  let isRunning = true;
  const running = (async () => {
    while (isRunning) await Promise.all([step(), setTimeout(PACE_MS)]);
  })();
  site.defer(() => {
    isRunning = false;
    return running;
  });
}

/** Sends straight to a broker, whatever the route says. */
function keepSending(
  site: Site,
  { address }: Pick<SiteBroker, "address">,
  request = send("orders"),
  count = 1,
): void {
  const client = new RemotingClient();
  site.defer(() => client.close());
  keepDoing(
    site,
    () => Promise.all(Array.from({ length: count }, () => client.request(address, request, 30_000))),
  );
}

/** A consumer of the group `billing` that does not log its errors. */
async function quietConsumer(site: Site, options: Partial<ConsumerOptions> = {}): Promise<void> {
  (await site.consumer("billing", { orders: "*" }, options)).on("error", () => {});
}

const FAILING = {
  codes: ["groupFailing"],
  cause: /billing:? has failed \d+ of \d+ deliveries/,
  remedy: /`rmq group pause billing`/,
  alert: "RmqGroupFails",
};

fault("a pulling group fails every message", FAILING, async (site, isHealthy) => {
  const broker = await site.broker("broker-a", IMPATIENT);
  await site.topic("orders");
  // The group commits only now and then, and must not count as stalled meanwhile.
  await site.rmq.ok("group", "create", "billing", "--max-delay", "1h");
  await quietConsumer(site, {
    onMessages: () => Promise.reject("declined"),
  });
  await isHealthy();
  keepSending(site, broker);
});

fault("a popping group fails every message", FAILING, async (site, isHealthy) => {
  const broker = await site.broker("broker-a", IMPATIENT, ...GRPC, "minInvisibleTimeMillsForRecv=1");
  const client = site.grpc(broker);
  await site.topic("orders");
  await site.rmq.ok("group", "create", "billing", "--max-delay", "1h", "--retries", "1000000");
  await client.join("orders", "billing");
  await isHealthy();
  await site.send("orders", 3);
  keepDoing(
    site,
    () => client.next("orders", "billing", { batchSize: 32, invisibleDuration: durationFromMs(10) }),
  );
});

fault("a topic has no read queue", {
  codes: ["groupStranded"],
  cause: /billing:? can't reach 2 messages of orders, which has too few read queues/,
  remedy: /`rmq topic update orders --read-queues N`/,
  alert: "RmqMessagesStranded",
}, async (site, isHealthy) => {
  await site.broker("broker-a");
  await site.topic("orders");
  await site.absentGroup("billing", "orders");
  await isHealthy();
  await site.rmq.run(["topic", "update", "orders", "--write-queues", "2", "--read-queues", "0"]);
  for (const body of ["a", "b"]) await site.rmq.ok("message", "send", "orders", body, "--queue", "1");
  assert.match(
    await site.rmq.ok("group", "show", "billing"),
    /It can't reach 2 messages, because orders has too few read queues/,
  );
  assert.match(await site.rmq.ok("offset", "show", "billing"), /orders +broker-a +1 +0 +2 +2/);
});

const refused = (reason: string) => ({
  codes: ["sendsRefused"],
  cause: new RegExp(`topic orders: [\\d,]+ of [\\d,]+ sends were refused .* broker-a: .*${reason}`),
  remedy: /`rmq topic update orders --silence 24h`/,
  alert: "RmqSendsRefused",
});

fault(
  "a quota rejects most sends",
  refused("has reached its quota sendMessages=1"),
  async (site, isHealthy) => {
    const broker = await site.broker("broker-a", IMPATIENT);
    await site.topic("orders");
    await site.rmq.ok("quota", "set", "--topic", "orders", "--send-messages", "1");
    await isHealthy();
    keepSending(site, broker, send("orders"), 10);
  },
);

fault("a producer's messages are too large", refused("at most 1024"), async (site, isHealthy) => {
  const broker = await site.broker("broker-a", IMPATIENT, "maxMessageSize=1024");
  await site.topic("orders");
  await isHealthy();
  keepSending(site, broker, send("orders", {}, new Uint8Array(2048)));
});

for (const port of ["the gRPC port", "a proxy"]) {
  fault(`${port} refuses a producer's messages`, refused("has type FIFO"), async (site, isHealthy) => {
    const broker = await site.broker("broker-a", IMPATIENT, ...GRPC);
    await site.rmq.ok("topic", "create", "orders", "--type", "FIFO");
    const client = port === "a proxy" ? await site.proxy() : site.grpc(broker);
    await isHealthy();
    keepDoing(site, () => client.code("sendMessage", { messages: [message("orders", "no group")] }));
  });
}

fault("a proxy's remoting port refuses sends", refused("knows no broker"), async (site, isHealthy) => {
  await site.broker("broker-a", IMPATIENT);
  await site.topic("orders");
  const port = await freePort();
  await site.proxy(`remotingListenPort=${port}`);
  await isHealthy();
  keepSending(site, { address: `127.0.0.1:${port}` }, send("orders", { n: "retired", bname: "retired" }));
});

fault("a topic is read-only", {
  codes: ["topicReadOnly"],
  cause: /topic orders: is read-only on every master/,
  remedy: /`rmq topic update orders --perm rw`/,
  alert: "RmqTopicReadOnly",
}, async (site, isHealthy) => {
  await site.broker("broker-a");
  await site.broker("broker-b");
  await site.topic("orders", 2);
  await isHealthy();
  await site.rmq.ok("topic", "update", "orders", "--perm", "r", "-b", "broker-a");
  await problems(site);
  await site.rmq.ok("topic", "update", "orders", "--perm", "r");
});

fault("a proxy is frozen", {
  codes: ["proxySilent"],
  cause: /proxy 127.0.0.1: has not answered/,
  remedy: /restart it/,
  alert: "RmqProxySilent",
}, async (site, isHealthy) => {
  const broker = await site.broker("broker-a", IMPATIENT);
  const freeze = await freezingProxy(site, broker, { topic: "orders", look: () => doctor(site) });
  await isHealthy();
  freeze();
});

fault("a consume quota holds a group", {
  codes: ["groupThrottled"],
  cause: /billing:? has \d+ messages waiting, and a quota holds it back: Topic:orders consumeBytes=1/,
  remedy: /`rmq quota list`/,
  alert: "RmqGroupThrottled",
}, async (site, isHealthy) => {
  await site.broker("broker-a", IMPATIENT);
  await site.topic("orders");
  await site.rmq.ok("quota", "set", "--topic", "orders", "--consume-bytes", "1");
  await quietConsumer(site);
  await isHealthy();
  await site.send("orders", 100);
  await eventually(async () => /A quota holds it back/.test(await site.rmq.ok("group", "show", "billing")));
});

/** Doctor, the console and the alerts all find nothing. */
async function assertQuiet(site: Site): Promise<void> {
  const { checks } = await doctor(site);
  assert.deepEqual(
    checks.filter(({ state, check }) => state !== "ok" && /^(group|topic|proxy)/.test(check)),
    [],
  );
  await (await visitConsole(site)).sees("/", /Everything works/);
  await assertNoAlert(site);
}

async function assertNoAlert(site: Site): Promise<void> {
  const series = await scrape(site.targets, 30_000);
  await assertAlert(site.directory, series, series);
}

function healthy(name: string, run: (site: Site) => Promise<void>): void {
  testUnless(promtoolMissing)(name, { timeout: 240_000 }, () => Site.with(run));
}

healthy(
  "a group that runs at night and one with long jobs raise nothing within their max-delay",
  async (site) => {
    const broker = await site.broker("broker-a", "groupStallTime=1", ...GRPC);
    const client = site.grpc(broker);
    await site.topic("orders", 2);
    await site.absentGroup("nightly", "orders");
    await client.join("orders", "render");
    await client.next("orders", "render", { batchSize: 2, invisibleDuration: durationFromMs(HOUR_MS) });
    await problems(site, "groupAbsent", "groupStalled");
    for (const group of ["nightly", "render"]) {
      await site.rmq.ok(
        "group",
        "update",
        group,
        "--max-delay",
        "24h",
      );
    }
    broker.shiftMs = 23 * HOUR_MS;
    const { checks } = await doctor(site);
    assert.deepEqual(checks.filter(({ check }) => check.startsWith("group")), []);
    // The timers need a moment to follow the clock.
    await eventually(() => assertNoAlert(site).then(() => true, () => false)).catch(() =>
      assertNoAlert(site)
    );
    broker.shiftMs = 25 * HOUR_MS;
    await problems(site, "groupAbsent", "groupStalled");
    broker.shiftMs = 0;
    await assertQuiet(site);
  },
);

healthy(
  "a silence hides its concerns from doctor, the console and the alerts, until it ends",
  async (site) => {
    const broker = await site.broker("broker-a", "groupStallTime=1");
    await site.topic("orders", 2);
    await site.absentGroup("billing", "orders");
    await site.rmq.ok("topic", "update", "orders", "--perm", "r");
    await site.rmq.ok("group", "update", "billing", "--silence", "2h/failures");
    await problems(site, "topicReadOnly", "groupAbsent");
    await site.rmq.ok("group", "update", "billing", "--silence", "2h");
    await site.rmq.ok("topic", "update", "orders", "--silence", "2h");
    await assertQuiet(site);
    assert.match(
      (await site.rmq.run(["doctor"])).out,
      /ok +group billing +has findings that are silenced for another/,
    );
    assert.match(
      await site.rmq.fails("group", "update", "billing", "--silence", "2h/all"),
      /concerns: backlog/,
    );
    await site.rmq.ok("topic", "update", "orders", "--silence", "off");
    await problems(site, "topicReadOnly");
    broker.shiftMs = 3 * HOUR_MS;
    await eventually(async () => (await doctor(site)).checks.some(({ code }) => code === "groupAbsent"));
  },
);

healthy(
  "one burst of refusals, a few failures and a topic that was shrunk in order raise nothing",
  async (site) => {
    const broker = await site.broker("broker-a", IMPATIENT, "maxMessageSize=1024");
    await site.rmq.ok("topic", "create", "orders", "--queues", "2");
    await site.send("orders", 4);
    await site.rmq.ok("topic", "update", "orders", "--queues", "1");
    await site.rmq.ok("group", "create", "billing", "--max-delay", "1h");
    await assert.rejects(site.send("orders", 1, randomBytes(1024).toString("hex")));
    let count = 0;
    await quietConsumer(site, {
      batchCount: 1,
      onMessages: () => ++count % 20 === 0 ? Promise.reject("declined") : undefined,
    });
    keepSending(site, broker, send("orders"), 10);
    await eventually(async () => {
      await doctor(site);
      return count > 200;
    });
    await assertQuiet(site);
    await (await visitConsole(site)).sees("/groups", /Retrying Dead letters .* billing .* 1 [1-9]\d* 0 /);
  },
);

test("a group's page shows its other findings beside the message that holds it up", () =>
  Site.with(async (site) => {
    const broker = await site.place("broker-a", IMPATIENT, ...GRPC);
    // The page names the message only after a stall, so the delivery happens in the past.
    broker.shiftMs = -STALL_MS;
    const client = site.grpc(await broker.start());
    await site.topic("orders", 3);
    await client.join("orders", "billing");
    await client.next("orders", "billing", { batchSize: 3 });
    await site.rmq.ok("group", "skip", "billing", "orders", "0", "0", "--dead-letter", "--yes");
    broker.shiftMs = 0;
    await problems(site, "groupStalled", "deadLettersGrow");
    await (await visitConsole(site)).sees("/groups/billing", /Open the message.*billing has 1 dead letter/);
  }));

test("refusals for a missing right are reported while they last, and a stranger's are not", () =>
  withBroker([...CLOSED, "groupStallTime=30000"], async (broker) => {
    await broker.addUser("shop", allow("Topic:other", "Pub"));
    await broker.ask(signed("root", send("orders")));
    const after = async (seconds: number, request: OutgoingRequest) => {
      let body;
      for (let second = 0; second < seconds; second += 10) {
        await broker.ask(request);
        broker.clock.holdUp(10_000);
        ({ body } = await broker.ask(signed("root", { code: RequestCode.GET_BROKER_HEALTH })));
      }
      return decodeBrokerHealth(body!).topicSymptoms.map(({ kind, user, detail }) =>
        `${kind} ${user}: ${detail}`
      );
    };
    assert.deepEqual(await after(60, send("orders")), []);
    assert.deepEqual(await after(20, signed("shop", send("orders"))), []);
    assert.match(
      (await after(40, signed("shop", send("orders")))).join(),
      /^sendsRefused shop: User:shop has no permission/,
    );
    assert.deepEqual(await after(150, signed("root", send("orders"))), []);
  }));
