// SPDX-License-Identifier: Apache-2.0
/** Jobs whose cost per operation must not grow with the size of a cluster. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { Clients } from "../../../src/broker/clients/clients.ts";
import { ConsumerOffsets } from "../../../src/broker/offsets/consumer_offsets.ts";
import { OffsetFollower } from "../../../src/broker/replication/tables/offset_follower.ts";
import { ask } from "../../../src/requests/ask.ts";
import { groupConfigs, putGroup } from "../../../src/requests/groups.ts";
import { allConsumeStats, writeOffset } from "../../../src/requests/offsets.ts";
import { deleteTopic, topicConfigs } from "../../../src/requests/topics.ts";
import { MasterApi } from "../../../src/requests/master_api.ts";
import { groupConfig } from "../../../src/protocol/bodies/subscription_group.ts";
import { encodeJson } from "../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { MessageIndex } from "../../../src/store/index/message_index.ts";
import { MemoryConnection } from "../../harness/memory_connection.ts";
import { broker, identity, MemoryNameServer, topics } from "../../unit/namesrv/memory_name_server.ts";
import { SEARCH_JOBS } from "./search_jobs.ts";
import { BACKLOG_JOBS } from "./backlog_jobs.ts";
import { CATALOG_JOBS } from "./catalog_jobs.ts";
import { MQTT_JOBS } from "./mqtt_jobs.ts";
import { SHARING_JOBS } from "./sharing_jobs.ts";
import { groupAt, QUEUES, type Site, topicAt } from "./site.ts";

export interface Job {
  readonly name: string;
  /** The operation that costs are divided by. */
  readonly operation: string;
  /** What `size` counts. */
  readonly unit: string;
  /** The larger size of the benchmark, and of the short form. */
  readonly size: number;
  readonly shortSize: number;
  /** More than the default, for work so brief that the compiler needs longer. */
  readonly rounds?: number;
  /** Builds the state. @returns the measured work, which may be repeated and returns its operations */
  prepare(site: Site, size: number): Promise<Work>;
}

export type Work = (round: number) => Promise<number>;

/** Administrative changes per round. */
const CHANGES = 10;
const BRIEF_ROUNDS = 30;
/** Rows of offsets that change between two flushes or copies. */
const CHANGED_ROWS = 100;
const TOPICS_PER_GROUP = 5;
const TOPICS_PER_BROKER = 1000;

async function repeat(count: number, step: (index: number) => unknown): Promise<number> {
  for (let index = 0; index < count; index++) await step(index);
  return count;
}

/** A broker with `size` groups, each with offsets in a topic of its own. */
const withGroups = (site: Site, size: number) =>
  site.startBroker({ topics: size, groups: size, topicsPerGroup: 1 });

/** A broker with `size` offsets, of groups that share a hundred topics. */
const withOffsets = (site: Site, size: number) =>
  site.startBroker({
    topics: 100,
    groups: size / QUEUES / TOPICS_PER_GROUP,
    topicsPerGroup: TOPICS_PER_GROUP,
  });

/** The `row`th row of `withOffsets`. */
const rowAt = (row: number) => ({
  group: groupAt(Math.floor(row / TOPICS_PER_GROUP)),
  topic: topicAt(row % 100),
});

function openOffsets(site: Site): ConsumerOffsets {
  const directory = join(site.directory, "alone", "config");
  site.files.makeDirectory(directory);
  const offsets = ConsumerOffsets.open({
    files: site.files,
    clock: site.clock,
    directory,
    flushIntervalMs: 5000,
  });
  site.onClose(() => offsets.close());
  return offsets;
}

export const JOBS: readonly Job[] = [
  {
    name: "lag",
    operation: "read the lag of all groups, per offset",
    unit: "offsets",
    size: 200_000,
    shortSize: 2000,
    async prepare(site, size) {
      const peer = (await withOffsets(site, size))();
      return async () => {
        const stats = [...(await allConsumeStats(peer)).groups].flatMap(([, byTopic]) => byTopic);
        assert.equal(stats.reduce((sum, { offsetTable }) => sum + offsetTable.length, 0), size);
        return size;
      };
    },
  },
  {
    name: "slave-offsets",
    rounds: BRIEF_ROUNDS,
    operation: `copy ${CHANGED_ROWS} changed offsets to a slave and save them`,
    unit: "offsets",
    size: 1_000_000,
    shortSize: 50_000,
    async prepare(site, size) {
      const peer = (await withOffsets(site, size))();
      const [master, own] = [new MasterApi(peer.peer), openOffsets(site)];
      const follower = new OffsetFollower(site.clock, own, { skipIfCaughtUp: () => Promise.resolve(true) });
      const copy = async () => {
        await follower.copy(master, async ({ table, version }) => void own.adopt(table, version));
        await own.flush();
      };
      await copy();
      return async (round) => {
        await repeat(
          CHANGED_ROWS,
          (row) => writeOffset(peer, { ...rowAt(row), queueId: 0, offset: round + 1 }),
        );
        await copy();
        assert.equal(own.query(groupAt(0), topicAt(0), 0), round + 1);
        return 1;
      };
    },
  },
  {
    name: "flush",
    rounds: BRIEF_ROUNDS,
    operation: `save ${CHANGED_ROWS} changed offsets`,
    unit: "offsets",
    size: 1_000_000,
    shortSize: 50_000,
    async prepare(site, size) {
      const offsets = openOffsets(site);
      for (let row = 0; row < size / QUEUES; row++) {
        const { group, topic } = rowAt(row);
        for (let queueId = 0; queueId < QUEUES; queueId++) offsets.commit(group, topic, queueId, 0);
      }
      await offsets.flush();
      return (round) =>
        repeat(CHANGES, (step) => {
          for (let row = 0; row < CHANGED_ROWS; row++) {
            offsets.commit(rowAt(row).group, rowAt(row).topic, 0, 1000 + round * CHANGES + step);
          }
          return offsets.flush();
        });
    },
  },
  {
    name: "group",
    rounds: BRIEF_ROUNDS,
    operation: "create and delete a group",
    unit: "groups",
    size: 50_000,
    shortSize: 12_000,
    async prepare(site, size) {
      const peer = (await withGroups(site, size))();
      return () =>
        repeat(CHANGES, async () => {
          await putGroup(peer, groupConfig("new"));
          await ask(peer, RequestCode.DELETE_SUBSCRIPTIONGROUP, { groupName: "new", cleanOffset: "true" });
        });
    },
  },
  {
    name: "delete-topic",
    rounds: BRIEF_ROUNDS,
    operation: "delete a topic that has offsets",
    unit: "groups",
    size: 50_000,
    shortSize: 12_000,
    async prepare(site, size) {
      const peer = (await withGroups(site, size))();
      return (round) => repeat(CHANGES, (step) => deleteTopic(peer, topicAt(round * CHANGES + step)));
    },
  },
  {
    name: "reset",
    rounds: BRIEF_ROUNDS,
    operation: "reset a group's offsets in a topic",
    unit: "groups",
    size: 50_000,
    shortSize: 12_000,
    async prepare(site, size) {
      const peer = (await withGroups(site, size))();
      const fields = { group: groupAt(0), topic: topicAt(0), timestamp: "0", isForce: "true" };
      return () => repeat(CHANGES, () => ask(peer, RequestCode.INVOKE_BROKER_TO_RESET_OFFSET, fields));
    },
  },
  {
    name: "members",
    operation: "join a group and list its members, per member",
    unit: "members",
    size: 5000,
    shortSize: 500,
    async prepare(site, size) {
      const connect = await withGroups(site, 10);
      return async (round) => {
        const peers = Array.from({ length: size }, connect);
        const consumerGroup = groupAt(round);
        const consumerDataSet = [{ groupName: consumerGroup, subscriptionDataSet: [] }];
        await Promise.all(peers.map((peer, index) => {
          const body = encodeJson({ clientID: `client-${1_000_000 + index}`, consumerDataSet });
          return ask(peer, RequestCode.HEART_BEAT, undefined, body);
        }));
        await Promise.all(
          peers.map((peer) => ask(peer, RequestCode.GET_CONSUMER_LIST_BY_GROUP, { consumerGroup })),
        );
        return size;
      };
    },
  },
  {
    name: "name-server",
    operation: `register and unregister a broker with ${TOPICS_PER_BROKER} topics`,
    unit: "brokers",
    size: 200,
    shortSize: 20,
    async prepare(site, size) {
      const server = new MemoryNameServer();
      site.onClose(() => server.remove());
      const bodies = Array.from(
        { length: size },
        (_, index) =>
          topics(
            ...Array.from({ length: TOPICS_PER_BROKER }, (_, n) => topicAt(index * TOPICS_PER_BROKER + n)),
          ),
      );
      return async () => {
        await repeat(size, (index) => server.api().registerBroker(broker(`b${index}`), bodies[index]));
        return await repeat(size, (index) => server.api().unregisterBroker(identity(`b${index}`)));
      };
    },
  },
  {
    name: "transaction-check",
    operation: "choose a producer for a transaction check",
    unit: "producers",
    size: 2000,
    shortSize: 200,
    async prepare({ clock }, size) {
      const settings = () => ({ clientExpiryMs: 120_000, notifyConsumerIdsChanged: false });
      const clients = new Clients({ clock, settings });
      await repeat(size, (index) => {
        const client = {
          connection: new MemoryConnection(),
          clientId: `c${index}`,
          language: "JAVA",
          version: 493,
        };
        clients.registerProducer("p", client);
      });
      return () => repeat(10_000, () => assert.ok(clients.hasProducer("p") && clients.nextProducer("p", 0)));
    },
  },
  {
    name: "lists",
    operation: "list topics and groups, per row",
    unit: "of each",
    size: 100_000,
    shortSize: 5000,
    async prepare(site, size) {
      const peer = (await site.startBroker({ topics: size, groups: size, topicsPerGroup: 0 }))();
      return async () => {
        const [topics, groups] = [await topicConfigs(peer), await groupConfigs(peer)];
        assert.ok(topics.has(topicAt(size - 1)) && groups.has(groupAt(size - 1)));
        return topics.size + groups.size;
      };
    },
  },
  {
    name: "key",
    operation: "find a key's oldest message, per newer one",
    unit: "messages",
    size: 2_000_000,
    shortSize: 50_000,
    async prepare(site, size) {
      const { files, clock } = site;
      const index = MessageIndex.open({
        files,
        clock,
        directory: join(site.directory, "index"),
        slotCount: 1000,
        entryCount: size + 2,
        isClean: true,
        durableTimestampMs: 0,
        onDurable: () => Promise.resolve(),
      });
      site.onClose(() => index.close());
      const startMs = clock.nowMs();
      for (let n = 1; n <= size; n++) {
        index.put("t", undefined, "k", n * 100, startMs + (n === 1 ? 0 : 60_000));
      }
      index.onClosing();
      await index.flush();
      return async () => {
        assert.deepEqual(await index.query("t", "k", 64, 0, startMs + 1000), [100]);
        return size;
      };
    },
  },
  ...SHARING_JOBS,
  ...CATALOG_JOBS,
  ...MQTT_JOBS,
  ...SEARCH_JOBS,
  ...BACKLOG_JOBS,
];
