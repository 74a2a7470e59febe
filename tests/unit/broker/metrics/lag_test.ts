// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import type { OnlineGroup } from "../../../../src/broker/clients/clients.ts";
import { configuredGroups, lagMetrics, type LagOptions } from "../../../../src/broker/metrics/lag.ts";
import { groupConfigFromJson } from "../../../../src/protocol/bodies/subscription_group.ts";

const NOW_MS = 1_000_000;

/** Two queues with offsets 10 to 20 and 0 to 5; a message is stored each second. */
function options(committed: readonly number[], pulled: readonly number[]): LagOptions {
  const group = { name: "g", subscriptions: new Map([["T", {}], ["%RETRY%g", {}], ["gone", {}]]) };
  const [min, max] = [[10, 0], [20, 5]];
  const isT = (topic: string) => topic === "T";
  return {
    groups: () => [group as unknown as OnlineGroup],
    readQueueCount: (topic) => isT(topic) ? 2 : topic === "%RETRY%g" ? 1 : undefined,
    offsets: {
      query: (_group, topic, queueId) => isT(topic) ? committed[queueId] : -1,
      pulled: (_group, topic, queueId) => isT(topic) ? pulled[queueId] : -1,
      topicsOf: () => ["T"],
    },
    store: {
      minOffset: (topic, queueId) => isT(topic) ? min[queueId] : 0,
      maxOffset: (topic, queueId) => isT(topic) ? max[queueId] : 0,
      storeTimestampOf: (_topic, _queueId, offset) => offset * 1000,
    },
    popProgressOf: () => undefined,
    isSystem: () => false,
    nowMs: () => NOW_MS,
  };
}

function values(given: LagOptions, topic: string): Record<string, number> {
  return Object.fromEntries(
    lagMetrics(given).map(({ name, samples }) => {
      const sample = [...samples()].find(({ labels }) => labels.topic === topic)!;
      return [name.replace("rocketmq_consumer_", ""), sample.value];
    }),
  );
}

test("lag, in flight and ready are the sums over the queues, ages those of the oldest", () => {
  assert.deepEqual(values(options([12, 5], [15, 5]), "T"), {
    lag_messages: 8,
    inflight_messages: 3,
    ready_messages: 5,
    lag_latency_milliseconds: NOW_MS - 12_000,
    queueing_latency_milliseconds: NOW_MS - 15_000,
  });
});

test("a popping group's lag and messages in flight leave out what it has acknowledged", () => {
  const popped = { floor: 12, next: 18, pendingCount: 3, leasedCount: 2, isOrdered: false };
  const given = options([10, 5], [-1, -1]);
  const popProgressOf = (topic: string, _group: string, queueId: number) =>
    topic === "T" && queueId === 0 ? popped : undefined;
  const { lag_messages, ready_messages, inflight_messages } = values({ ...given, popProgressOf }, "T");
  assert.deepEqual([lag_messages, ready_messages, inflight_messages], [5, 2, 2]);
});

test("expired and unpulled offsets are clamped to the retained messages", () => {
  const { lag_messages, ready_messages, inflight_messages } = values(options([3, 0], [-1, -1]), "T");
  assert.deepEqual([lag_messages, ready_messages, inflight_messages], [15, 15, 0]);
});

test("a group without offsets has no lag, and deleted topics are omitted", () => {
  assert.equal(values(options([-1, -1], [-1, -1]), "T").lag_messages, 0);
  const [lag] = lagMetrics(options([12, 5], [15, 5]));
  const labels = [...lag.samples()].map((sample) => [sample.labels.topic, sample.labels.is_retry]);
  assert.deepEqual(labels, [["T", "false"], ["%RETRY%g", "true"]]);
});

test("unacknowledged POP messages in the retry topic count as lag", () => {
  const given = options([20, 5], [20, 5]);
  const { offsets: { query }, store: { maxOffset }, readQueueCount } = given;
  const retry = "%RETRY%g_T";
  given.readQueueCount = (topic) => topic === retry ? 1 : readQueueCount(topic);
  given.store.maxOffset = (topic, queueId) => topic === retry ? 9 : maxOffset(topic, queueId);
  const lags = () =>
    [...lagMetrics(given)[0].samples()].map(({ labels, value }) => [labels.topic, labels.is_retry, value]);
  // It may as well be the retry topic of a group with the name g_T.
  assert.deepEqual(lags(), [["T", "false", 0], ["%RETRY%g", "true", 0]]);
  given.offsets.query = (group, topic, queueId) => topic === retry ? 2 : query(group, topic, queueId);
  assert.deepEqual(lags(), [["T", "false", 0], ["T", "true", 7], ["%RETRY%g", "true", 0]]);
});

test("stale offsets of a broadcasting group don't count as lag", () => {
  const given = options([12, 5], [15, 5]);
  const [group] = given.groups();
  given.groups = () => [{ ...group, isBroadcast: true }];
  assert.deepEqual([...lagMetrics(given)[0].samples()], []);
});

test("a group's configuration can name its topics", () => {
  const given = options([12, 5], [15, 5]);
  const subscriptionDataSet = [{ topic: "T", expression: "*" }, { topic: "T" }, null];
  const configs = [{ groupName: "g", subscriptionDataSet }, { groupName: "h" }];
  given.groups = () => configuredGroups(configs.map((config) => groupConfigFromJson(config)));
  const samples = [...lagMetrics(given)[0].samples()];
  assert.deepEqual(samples.map(({ labels, value }) => [labels.consumer_group, labels.topic, value]), [[
    "g",
    "T",
    8,
  ]]);
});
