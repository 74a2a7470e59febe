// SPDX-License-Identifier: Apache-2.0
/**
 * The executable of commit e940ba5 wrote the store in `golden/pops_in_flight.tar.gz`, and was stopped while
 * consumers held messages. Never regenerate the archive.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { systemClock } from "../../../../src/base/loop/system_clock.ts";
import { startBroker } from "../../../../src/broker/broker.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { memoryBrokerConfig } from "../../../harness/memory_broker.ts";
import { type PoppedMessage, PopRequests } from "../../../harness/pop_requests.ts";

const ARCHIVE = fileURLToPath(new URL("../../../golden/pops_in_flight.tar.gz", import.meta.url));
const WRITTEN_MS = 1798278986758;
const KEYS = `listenPort=0 haListenPort=0 mappedFileSizeCommitLog=8192 maxMessageSize=4096
  mappedFileSizeTimerLog=53248 diskSpaceWarningLevelRatio=99 cleanFileForciblyEnable=false
  fileReservedTime=1000000`.split(/\s+/);

/** `plain` has "acknowledged", "held", "changed" and "forgotten", all popped by G for a minute. */
const ofPlain = (offset: number) => held("plain", offset, "0 1798278986739 60000 2");
/** `fifo` has "first" to "fourth". O has popped three in order for a minute, and acknowledged the first. */
const ofFifo = (offset: number) => held("fifo", offset, "0 1798278986744 60000 999");

function held(topic: string, queueOffset: number, pop: string): PoppedMessage {
  const receipt = `${pop} 0 broker-a 0 ${queueOffset}`;
  return { topic, queueId: 0, queueOffset, receipt, body: "", reconsumeTimes: 0, properties: new Map() };
}

const bodiesOf = (messages: readonly PoppedMessage[]) => messages.map(({ body }) => body).sort();

/** Runs a broker whose clock stands at `laterMs` after the store was written. */
async function serve(store: string, laterMs: number, use: (requests: PopRequests) => Promise<void>) {
  const { settings, live, blackList } = memoryBrokerConfig([...KEYS, `storePathRootDir=${store}`]);
  const clock = { ...systemClock, nowMs: () => WRITTEN_MS + laterMs };
  const broker = await startBroker({
    settings: () => settings,
    config: live,
    configBlackList: blackList,
    clock,
  });
  const requests = new PopRequests(broker.address, broker.name);
  try {
    await use(requests);
  } finally {
    requests.close();
    await broker.stop();
  }
}

test(
  "the receipts of a released store count, and its other messages come again",
  { timeout: 120_000 },
  async () => {
    using cleanup = new DisposableStack();
    const directory = mkdtempSync(join(tmpdir(), "rmq-pops-"));
    cleanup.defer(() => rmSync(directory, { recursive: true }));
    execFileSync("tar", ["-xzf", ARCHIVE, "-C", directory]);
    const store = join(directory, "pops");
    const inOrder = { order: "true" };

    await serve(store, 5000, async (requests) => {
      assert.deepEqual((await requests.pop("plain", "G")).messages, []);
      assert.deepEqual((await requests.pop("fifo", "O", inOrder)).messages, []);
      assert.equal((await requests.ack(ofPlain(1), "G")).code, ResponseCode.SUCCESS);
      assert.equal((await requests.changeInvisibleTime(ofPlain(2), "G", 90_000)).code, ResponseCode.SUCCESS);
      assert.equal((await requests.ack(ofFifo(2), "O")).code, ResponseCode.SUCCESS);
      // Both groups have their retries in %RETRY%order_service_events.
      for (const [topic, group] of [["events", "order_service"], ["service_events", "order"]]) {
        assert.deepEqual(bodiesOf(await requests.popAll(topic, group, 1)), [`of ${topic}`]);
      }
    });
    assert.equal(existsSync(join(store, "config", "consumerOrderInfo.json")), false);

    await serve(store, 600_000, async (requests) => {
      assert.deepEqual(bodiesOf(await requests.popAll("plain", "G", 2)), ["changed", "forgotten"]);
      assert.deepEqual(bodiesOf((await requests.pop("fifo", "O", inOrder)).messages), ["fourth", "second"]);
    });
  },
);
