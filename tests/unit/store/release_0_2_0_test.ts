// SPDX-License-Identifier: Apache-2.0
/**
 * What release 0.2.0 stored opens whole. `golden/release_0_2_0.ts` shows what is in the archive. Every clock here
 * is set by the time at which it was written, so nothing in it expires.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { X509Certificate } from "node:crypto";
import { mkdirSync } from "node:fs";
import { dirname } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { systemClock } from "../../../src/base/loop/system_clock.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { inFolder } from "../deploy/folder.ts";
import { Rmq } from "../cli/admin/rmq.ts";
import { type BrokerSet, type Member, newBrokerSet } from "../../harness/broker_set.ts";
import { bodyOf, recordsIn } from "../../harness/requests.ts";
import { PopRequests } from "../../harness/pop_requests.ts";
import { KEPT } from "../mqtt/client.ts";
import { connect, retainedAt } from "../mqtt/masters.ts";

const ARCHIVE = fileURLToPath(new URL("../../golden/release_0_2_0.tar.gz", import.meta.url));
const { writtenMs, keys, held } = JSON.parse(String(execFileSync("tar", ["-xzOf", ARCHIVE, "facts.json"])));
const PATIENT = { timeout: 120_000 };
/** The settings by which a deployed server finds its data and its peers, and clients find it. */
const IDENTITY_KEYS = /Name$|Port$|Addr$|^brokerIP|^storePathRootDir$|Authentication|^passwordKeyFile$/;

const unpack = (directory: string, ...names: string[]) =>
  execFileSync("tar", ["-xzf", ARCHIVE, "--no-same-owner", "-C", directory, ...names]);
const bodiesOf = (messages: readonly { body: string }[]) => messages.map(({ body }) => body).sort();

interface Opened {
  readonly set: BrokerSet;
  readonly masters: readonly Member[];
  readonly rmq: Rmq;
  requestsTo(master: Member): PopRequests;
  /** Restarts both masters, with clocks that stand at this time after the archive was written. */
  restartAt(laterMs: number): Promise<void>;
}

function withStores(name: string, use: (opened: Opened) => Promise<void>): void {
  test(name, PATIENT, async () => {
    await using cleanup = new AsyncDisposableStack();
    const set = cleanup.adopt(await newBrokerSet("mqttPort=0", ...keys), (one) => one.stop());
    unpack(set.directory, "a", "b");
    const masters = [await set.member("a"), await set.member("b", "brokerName=broker-b")];
    const stop = () => Promise.all(masters.map((master) => master.stop()));
    const restartAt = async (laterMs: number) => {
      await stop();
      const clock = { ...systemClock, nowMs: () => writtenMs + laterMs };
      for (const master of masters) await master.start({ clock });
    };
    const requestsTo = ({ address, name }: Member) =>
      cleanup.adopt(new PopRequests(address, `broker-${name}`), (one) => one.close());
    const rmq = new Rmq(set.nameServer.address);
    await restartAt(20_000);
    await use({ set, masters, rmq, requestsTo, restartAt });
    await stop();
    for (const { store } of masters) await rmq.ok("store", "verify", store);
  });
}

withStores(
  "messages in flight stay hidden, their receipts count, and the rest come again",
  async (opened) => {
    // A pop with this machine's time could look too old to these brokers.
    const undated = { bornTime: "0" };
    const inOrder = { ...undated, order: "true" };
    const onEach = async (check: (requests: PopRequests, name: string) => Promise<void>) => {
      for (const master of opened.masters) await check(opened.requestsTo(master), master.name);
    };
    await onEach(async (requests, name) => {
      const { messages } = await requests.pop("jobs", "workers", undated);
      assert.deepEqual(bodiesOf(messages), ["unread"]);
      assert.deepEqual((await requests.pop("steps", "ordered", inOrder)).messages, []);
      for (const message of [messages[0], { ...held[name], properties: new Map() }]) {
        assert.equal((await requests.ack(message, "workers")).code, ResponseCode.SUCCESS);
      }
    });
    await opened.restartAt(600_000);
    await onEach(async (requests) => {
      const again = await requests.popAll("jobs", "workers", 1, undated);
      assert.deepEqual(again.map(({ body, reconsumeTimes }) => [body, reconsumeTimes]), [["forgotten", 1]]);
      await requests.ack(again[0], "workers");
      assert.deepEqual((await requests.pop("jobs", "workers", undated)).messages, []);
      const steps = await requests.popAll("steps", "ordered", 2, inOrder);
      assert.deepEqual(steps.map(({ body }) => body), ["second", "third"]);
    });
    await opened.restartAt(1_200_000);
    await onEach(async (requests) => {
      assert.deepEqual(bodiesOf(await requests.popAll("jobs", "workers", 1, undated)), ["changed"]);
    });
  },
);

withStores(
  "a send that the release has stored is recognized as a repeat",
  async ({ masters, requestsTo }) => {
    for (const master of masters) {
      for (const [key, endOffset] of [["payment-7", 1], ["payment-8", 2]] as const) {
        await requestsTo(master).send("payments", ["again"], { UNIQ_KEY: "0B".repeat(16), DEDUP_KEY: key });
        assert.equal(await master.admin.maxOffset("payments", 0), endOffset);
      }
    }
  },
);

withStores(
  "a topic with a long retention is read from before the log's start",
  async ({ set, masters: [a] }) => {
    const bodies: string[] = [];
    while (bodies.length < 6) {
      const answer = await set.pull(a, "reader", "audit", bodies.length);
      assert.equal(answer.code, ResponseCode.SUCCESS);
      const records = recordsIn(answer);
      if (bodies.length === 0) assert.ok(records[0].physicalOffset < (await a.api.log()).minOffset);
      bodies.push(...records.map(bodyOf));
    }
    assert.deepEqual(bodies, [0, 1, 2, 3, 4, 5].map((index) => `entry ${index}`));
    assert.equal((await a.admin.queryByKey("audit", "entry-1")).length, 1);
  },
);

withStores("quotas and attributes are kept", async ({ rmq }) => {
  const { quotas } = await rmq.json("quota", "list");
  assert.deepEqual(quotas.map(({ name, quota, limit, brokers }) => `${name} ${quota} ${limit} ${brokers}`), [
    "alice connections 7 broker-a,broker-b",
    "alice sessions 3 broker-a,broker-b",
    "payments sendMessages 500 broker-a,broker-b",
  ]);
  assert.equal((await rmq.json("group", "show", "workers")).dlqRetentionMs, 30 * 86_400_000);
});

withStores(
  "MQTT sessions, shares and retained messages of both masters are kept",
  async ({ masters: [a, b] }) => {
    // The session of `on-a` is reached through the other master.
    for (const [clientId, master] of [["on-a", b], ["on-b", b], ["member", a]] as const) {
      const client = await connect(master, clientId, KEPT);
      assert.equal(client.connack.sessionPresent, true, clientId);
      await client.received(2);
      await client.ping();
      assert.deepEqual(client.payloads.sort(), ["missed from a", "missed from b"], clientId);
      await client.disconnect();
    }
    for (const master of [a, b]) {
      assert.deepEqual(await retainedAt(master, "state/#"), ["retained on a", "retained on b"]);
    }
  },
);

test(
  "the folder of a released cluster keeps its description, secrets, names, ports and stores, and can grow",
  PATIENT,
  inFolder(async (folder) => {
    mkdirSync(dirname(folder.path));
    unpack(dirname(folder.path), "prod");
    using cleanup = new DisposableStack();
    const { now } = Date;
    cleanup.defer(() => void (Date.now = now));
    Date.now = () => writtenMs + 60_000;

    const hosts = ["192.0.2.1", "192.0.2.2", "192.0.2.3"];
    const allSettings = () =>
      hosts.flatMap((host) => ["broker-a", "broker-b", "namesrv"].map((name) => folder.settings(host, name)));
    const [before, files] = [allSettings(), folder.files()];
    await folder.init();
    for (const [index, settings] of allSettings().entries()) {
      for (const [key, value] of Object.entries(before[index])) {
        if (IDENTITY_KEYS.test(key)) assert.equal(settings[key], value, key);
      }
    }
    const kept = [...files].filter(([path]) => /^(cluster\.yml|ca\.pem|secrets\/.*)$|\.key$/.test(path));
    assert.equal(kept.length, 24);
    for (const [path, content] of kept) assert.equal(folder.read(path), content, path);

    await folder.init("--hosts", [...hosts, "192.0.2.4"].join());
    const authority = new X509Certificate(files.get("ca.pem")!);
    assert.ok(
      new X509Certificate(folder.read("hosts/192.0.2.4/config/server.pem")).verify(authority.publicKey),
    );
  }),
);
