// SPDX-License-Identifier: Apache-2.0
/**
 * Store format 1. The executable of commit 44725d5 wrote the stores in `golden/store_format_1.tar.gz`, and
 * every later version must open them whole. Never regenerate the archive.
 *
 * In each store a delayed message, a timed one, a retry and an unacknowledged pop are due two minutes after it
 * was written, and one transaction is open.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { systemClock } from "../../../src/base/loop/system_clock.ts";
import { startBroker } from "../../../src/broker/broker.ts";
import { expandBatches } from "../../../src/requests/inner_batch.ts";
import { AdminApi } from "../../../src/client/mod.ts";
import { messagesOf, withPlainBody } from "../../../src/requests/received_message.ts";
import { SysFlag } from "../../../src/protocol/message/sys_flag.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { Rmq } from "../cli/admin/rmq.ts";
import { memoryBrokerConfig } from "../../harness/memory_broker.ts";
import { eventually } from "../../harness/until.ts";
import { PopRequests } from "../../harness/pop_requests.ts";

const ARCHIVE = fileURLToPath(new URL("../../golden/store_format_1.tar.gz", import.meta.url));
const WRITTEN_MS = 1798169752905;
const OPEN_HALF = { tranStateTableOffset: "2", commitLogOffset: "14379" };
const PULL_WITH_SUBSCRIPTION = "4";

const KEYS = `listenPort=0 haListenPort=0 mappedFileSizeCommitLog=8192 maxMessageSize=4096
  mapperFileSizeBatchConsumeQueue=4600 mappedFileSizeTimerLog=53248 diskSpaceWarningLevelRatio=99
  cleanFileForciblyEnable=false fileReservedTime=1000000`.split(/\s+/);

/** The bodies in each topic, once everything pending has been delivered. */
const BODIES = {
  plain: Array.from({ length: 40 }, (_, i) => `订单 ${i}`),
  batch: ["1", "compressed", "a", "b", "c"],
  inner: ["a", "b", "c"],
  delayed: ["delivered", "pending"],
  timed: ["delivered", "pending"],
  transactional: ["committed", "open"],
  popped: ["acknowledged", "in flight"],
  recreated: ["kept"],
  "%RETRY%billing": ["订单 1"],
  "%DLQ%billing": ["订单 2"],
  "%RETRY%poppers_popped": ["in flight"],
};

const text = (bytes) => new TextDecoder().decode(bytes);

for (const name of ["stopped", "killed", "with_light_queues"]) {
  test(`the released store "${name}" opens whole`, { timeout: 120_000 }, async () => {
    const hasLightQueues = name === "with_light_queues";
    await using cleanup = new AsyncDisposableStack();
    const store = unpack(name, cleanup);
    const broker = await openTenMinutesLater(store, hasLightQueues);
    cleanup.defer(broker.stop);
    const requests = cleanup.adopt(new PopRequests(broker.address, broker.name), (one) => one.close());
    const admin = cleanup.adopt(new AdminApi(broker.address), (one) => one.close());

    await requests.ask(RequestCode.END_TRANSACTION, {
      ...OPEN_HALF,
      producerGroup: "shop",
      commitOrRollback: String(SysFlag.TRANSACTION_COMMIT),
      fromTransactionCheck: "true",
      msgId: "",
    });
    const light = hasLightQueues && { "%LMQ%kitchen": ["to two queues"], "%LMQ%cellar": ["to two queues"] };
    for (const [topic, bodies] of Object.entries({ ...BODIES, ...light })) {
      await eventually(async () => await admin.maxOffset(topic, 0) >= bodies.length);
      assert.deepEqual(await bodiesIn(requests, topic), bodies, topic);
    }
    const found = await admin.queryByKey("plain", "order-17");
    assert.deepEqual(found.map(({ body, tags }) => [text(body), tags]), [["订单 17", "paid"]]);
    assert.equal(await consumerOffset(requests, "billing", "plain"), 25);
    assert.equal(await consumerOffset(requests, "audit", "plain"), 7);
    assert.equal(await consumerOffset(requests, "poppers", "popped"), 2);
    if (hasLightQueues) assert.equal(await consumerOffset(requests, "%LMQ%devices", "%LMQ%kitchen"), 1);
    const groups = await requests.ask(RequestCode.GET_ALL_SUBSCRIPTIONGROUP_CONFIG, {});
    assert.equal(JSON.parse(text(groups.body)).subscriptionGroupTable.billing.retryMaxTimes, 3);

    await broker.stop();
    await new Rmq("").ok("store", "verify", store);
  });
}

test("a released store opens beside RocksDB files that Apache left, unless Apache has had it since", async () => {
  await using cleanup = new AsyncDisposableStack();
  for (const name of ["stopped", "killed"]) {
    const [served, returned] = [unpack(name, cleanup), unpack(name, cleanup)];
    for (const store of [served, returned]) {
      mkdirSync(join(store, "consumequeue_rocksdb"));
      writeFileSync(join(store, "consumequeue_rocksdb", "CURRENT"), "MANIFEST-000005");
    }
    await (await openTenMinutesLater(served, false)).stop();
    const later = new Date(WRITTEN_MS + 60_000);
    utimesSync(join(returned, "lock"), later, later);
    await assert.rejects(openTenMinutesLater(returned, false), /queues in RocksDB/);
    await assert.rejects(openTenMinutesLater(returned, false), /queues in RocksDB/, "a second try");
  }
});

function unpack(name: string, cleanup: AsyncDisposableStack): string {
  const directory = mkdtempSync(join(tmpdir(), "rmq-format-"));
  cleanup.defer(() => rmSync(directory, { recursive: true }));
  execFileSync("tar", ["-xzf", ARCHIVE, "-C", directory, name]);
  return join(directory, name);
}

function openTenMinutesLater(store: string, hasLightQueues: boolean) {
  const { settings, live, blackList } = memoryBrokerConfig([
    ...KEYS,
    "messageDelayLevel=1s 2m",
    `storePathRootDir=${store}`,
    `enableLmq=${hasLightQueues}`,
    `enableMultiDispatch=${hasLightQueues}`,
  ]);
  const shiftMs = WRITTEN_MS + 600_000 - Date.now();
  const clock = { ...systemClock, nowMs: () => Date.now() + shiftMs };
  return startBroker({ settings: () => settings, config: live, configBlackList: blackList, clock });
}

async function bodiesIn(requests: PopRequests, topic: string): Promise<string[]> {
  const bodies: string[] = [];
  for (;;) {
    const { body } = await requests.ask(RequestCode.PULL_MESSAGE, {
      consumerGroup: "reader",
      topic,
      queueId: "0",
      queueOffset: String(bodies.length),
      maxMsgNums: "32",
      sysFlag: PULL_WITH_SUBSCRIPTION,
      commitOffset: "0",
      suspendTimeoutMillis: "0",
      subscription: "*",
      subVersion: "0",
    });
    if (!body?.length) return bodies;
    bodies.push(...expandBatches(messagesOf(body).map(withPlainBody)).map(({ body }) => text(body)));
  }
}

async function consumerOffset(requests: PopRequests, consumerGroup: string, topic: string): Promise<number> {
  const { fields } = await requests.ask(RequestCode.QUERY_CONSUMER_OFFSET, {
    consumerGroup,
    topic,
    queueId: "0",
  });
  return Number(fields?.offset);
}
