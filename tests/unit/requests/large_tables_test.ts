// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { withinFrame } from "../../../src/broker/state/text_parts.ts";
import { type AdminPeer, adminPeer, ask } from "../../../src/requests/ask.ts";
import { groupConfigs, putGroup } from "../../../src/requests/groups.ts";
import { allConsumeStats, writeOffset } from "../../../src/requests/offsets.ts";
import { putTopic, topicConfigs } from "../../../src/requests/topics.ts";
import { groupConfig } from "../../../src/protocol/bodies/subscription_group.ts";
import { topicConfig } from "../../../src/protocol/bodies/topic_config.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { RemotingIoError } from "../../../src/remoting/errors.ts";
import { MAX_FRAME_BYTES } from "../../../src/remoting/frame.ts";
import { startTestCluster, type TestCluster } from "../../harness/cluster.ts";

const PAGE_ENTRIES = 4;

describe("tables beyond a frame", () => {
  const client = new RemotingClient();
  let cluster: TestCluster;
  let broker: AdminPeer;

  before(async () => {
    cluster = await startTestCluster(`splitMetadataSize=${PAGE_ENTRIES}`);
    broker = adminPeer(client, cluster.broker.address, 60_000);
  });

  after(async () => {
    client.close();
    await cluster.stop();
  });

  /** Counts requests. A response above `maxBytes` fails as an oversized one from Apache does. */
  async function counting<T>(read: (broker: AdminPeer) => Promise<T>, maxBytes = Infinity) {
    let requests = 0;
    const result = await read({
      ...broker,
      peer: {
        async request(request, timeoutMs) {
          requests++;
          const answer = await broker.peer.request(request, timeoutMs);
          if ((answer.body?.length ?? 0) <= maxBytes) return answer;
          throw new RemotingIoError(`the connection to ${broker.address} was closed`);
        },
      },
    });
    return { requests, result };
  }

  async function consume(group: string, topic: string, readQueueNums: number) {
    await putGroup(broker, groupConfig(group));
    await putTopic(broker, topicConfig(topic, { readQueueNums, writeQueueNums: readQueueNums }));
    await writeOffset(broker, { group, topic, queueId: 0, offset: 0 });
  }

  async function offsetCount(peer: AdminPeer): Promise<number> {
    const stats = [...(await allConsumeStats(peer)).groups].flatMap(([, byTopic]) => byTopic);
    return stats.reduce((sum, { offsetTable }) => sum + offsetTable.length, 0);
  }

  test("topics and groups take one request if they fit, and one per page otherwise", async () => {
    for (const name of "abcdef") await consume(name, name, 10);
    for (const read of [topicConfigs, groupConfigs]) {
      const { requests, result } = await counting<ReadonlyMap<string, unknown>>(read);
      assert.equal(requests, 1);
      assert.deepEqual(await counting<unknown>(read, 2000), {
        requests: 1 + Math.ceil(result.size / PAGE_ENTRIES),
        result,
      });
    }
  });

  test("offsets take one request if they fit, one per group otherwise, and one per topic of a huge group", async () => {
    const groups = (await groupConfigs(broker)).size;
    assert.deepEqual(await counting(offsetCount), { requests: 1, result: 60 });
    assert.deepEqual(await counting(offsetCount, 7000), { requests: 2 + groups, result: 60 });
    assert.equal(
      (await counting((peer) => allConsumeStats(peer, (group) => group === "b"), 7000)).requests,
      3,
    );
    // With the longest names, 70,000 offsets exceed a real frame.
    for (const letter of "xy") await consume("a", letter.repeat(127), 35_000);
    assert.deepEqual(await counting(offsetCount), { requests: 2 + groups + 1 + 3, result: 70_060 });
    await assert.rejects(
      ask(broker, RequestCode.GET_CONSUME_STATS, { consumerGroup: "a" }),
      /\(16 MiB\); ask for one topic at a time, or use `rmq group lag`/,
    );
  });
});

test("a broker stops encoding a response at the frame limit", () => {
  const piece = "x".repeat(1 << 20);
  let count = 0;
  function* pieces() {
    while (++count < 1000) yield piece;
  }
  assert.throws(() => [...withinFrame(pieces())], /more than a frame can hold/);
  assert.equal(count, Math.floor(MAX_FRAME_BYTES / piece.length) + 1);
});
