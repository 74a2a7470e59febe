// SPDX-License-Identifier: Apache-2.0
/** Maps each remoting request code to its handler. */
import { Dispatch } from "../remoting/dispatch.ts";
import type { Handler } from "../remoting/request.ts";
import { adminBrokerHandlers } from "./admin/admin_broker.ts";
import { clusterQueuesOf } from "./clients/cluster_queues.ts";
import { countUndelayed } from "./quotas/sends.ts";
import { OffsetFeed } from "./replication/tables/offset_feed.ts";
import { adminConfigHandlers } from "./admin/admin_config.ts";
import { adminMqttHandlers } from "./admin/admin_mqtt.ts";
import { adminRocksdbHandlers } from "./admin/admin_rocksdb.ts";
import { addQueues, answeredWhenKept, forgetTopic, removeOffsets } from "./admin_effects.ts";
import { adminClientsHandlers } from "./clients/admin_clients.ts";
import { connectedHandlers } from "./clients/connected_requests.ts";
import { groupMembersHandlers } from "./clients/group_members.ts";
import { heartbeatHandlers } from "./clients/heartbeat.ts";
import { LockQuorum } from "./clients/lock_quorum.ts";
import { queueLockHandlers } from "./clients/lock_requests.ts";
import { checkNamespaces } from "./clients/namespaces.ts";
import { queryAssignmentHandlers } from "./clients/query_assignment.ts";
import { followMqadmin } from "./copies/mqadmin_sequences.ts";
import { cloneCopies } from "./copies/clone.ts";
import { countRetries } from "./copies/deletion.ts";
import { passRetries, resetEffectHandlers, resetQueue } from "./copies/reset.ts";
import { adminGroupHandlers } from "./groups/admin_group.ts";
import { noteEarlyConsumer, orderForFifo } from "./groups/fifo_groups.ts";
import { otherMembers } from "./replication/classic/cluster_members.ts";
import { haInfoHandlers } from "./replication/classic/ha_info.ts";
import { minBrokerIdHandlers } from "./replication/classic/min_broker_id.ts";
import { diagnosticsHandlers } from "./diagnostics/requests.ts";
import { jmsHandlers } from "./jms/requests.ts";
import { liteHandlers, serveChildren } from "./lite/requests.ts";
import { adminOffsetHandlers } from "./offsets/admin_offset.ts";
import { adminResetHandlers } from "./offsets/admin_reset.ts";
import { correctionOffsetHandlers } from "./offsets/correction_offsets.ts";
import { FormerOffsets } from "./offsets/former_offsets.ts";
import { consumerOffsetHandlers } from "./offsets/offset_requests.ts";
import { queueOffsetHandlers } from "./offsets/queue_offset.ts";
import { openOperations, type Operations } from "./operations.ts";
import { type BrokerParts, runtimeInfoOf } from "./parts.ts";
import { popConsumptionHandlers } from "./pop/requests.ts";
import { coldReadHandlers } from "./pull/cold_read_requests.ts";
import { fastPulls } from "./pull/fast_pull.ts";
import { withoutForbiddenLetters } from "./forbidden_letters.ts";
import { screenedPullHandlers } from "./forbidden_retries.ts";
import { PullStarts } from "./pull/pull_starts.ts";
import { queryMessageHandlers } from "./pull/query_message.ts";
import { adminTimerHandlers } from "./schedule/admin_timer.ts";
import { recallHandlers } from "./schedule/recall_message.ts";
import { autoCreateHandlers } from "./send/auto_create.ts";
import { FastBatches } from "./send/fast/fast_batch.ts";
import { FastSends } from "./send/fast/fast_send.ts";
import { intakeOf } from "./send/intake.ts";
import { replyHandlers } from "./send/reply_message.ts";
import { sendBackHandlers } from "./send/send_back.ts";
import { sendHandlers } from "./send/send_message.ts";
import { onSlave } from "./replication/slave_requests.ts";
import { adminTopicHandlers } from "./topics/admin_topic.ts";
import { endTransactionHandlers } from "./transactions/end_transaction.ts";
import { unsupportedRequestHandlers } from "./unsupported_requests.ts";
import { logBytesHandlers } from "./repair/members.ts";
import { retainedHandlers } from "./replication/tables/retained_copy.ts";

/** @param ofFiles handlers that read the store's directory itself */
export function brokerDispatch(
  parts: BrokerParts,
  operations = openOperations(parts),
  ofFiles: [number, Handler][] = [],
): Dispatch {
  const { brokerRole } = parts.settings();
  const handlers = new Map<number, Handler>([
    ...messageHandlers(parts, operations),
    ...consumerHandlers(parts, operations),
    ...adminHandlers(parts),
    ...minBrokerIdHandlers((minBrokerId) => parts.replicaSet.minBrokerIdChanged(minBrokerId)),
    ...haInfoHandlers(parts.haInfo),
    ...retainedHandlers(parts.store),
    ...logBytesHandlers(parts.store),
    ...ofFiles,
    ...unsupportedRequestHandlers(),
  ]);
  if (parts.settings().multiDispatch) serveChildren(handlers);
  const dispatch = new Dispatch(
    parts.staticTopics.translating(brokerRole === "SLAVE" ? onSlave(handlers, parts.isActing) : handlers),
  );
  checkNamespaces(parts, dispatch);
  dispatch.watch(parts.slow);
  if (brokerRole !== "SLAVE") {
    followMqadmin(parts, dispatch, parts.diagnostics.allows);
    const isStatic = (topic: string) => parts.topics.mappings.get(topic) !== undefined;
    dispatch.useFastPaths(
      new FastSends(parts.fastPuts),
      new FastBatches(parts.fastPuts),
      ...fastPulls({ pull: operations.pull, store: parts.store, isStatic }),
    );
  }
  return dispatch;
}

function messageHandlers(parts: BrokerParts, operations: Operations): [number, Handler][] {
  const { pull, pop } = withoutForbiddenLetters(parts.diagnostics, operations);
  const { store, clients, settings } = parts;
  const { queryMaxCount, indexQueryMaxCount } = settings();
  return [
    ...sendHandlers(operations.send, settings),
    ...sendBackHandlers(operations.sendBack),
    ...recallHandlers(operations.recall, settings),
    ...endTransactionHandlers(operations.endTransaction, parts.transactions.operatorHandlers),
    ...replyHandlers({
      topics: parts.topics,
      statistics: parts.statistics,
      mayProduce: parts.mayProduce,
      clock: parts.clock,
      storeHost: parts.storeHost,
      settings,
      ...intakeOf(parts),
      connectionOf: (id) => clients.connectionOf(id),
      count: ({ user, body }, topic) => countUndelayed(parts.quotas, user, topic, body?.length ?? 0),
    }),
    ...screenedPullHandlers(parts.diagnostics, pull),
    ...coldReadHandlers(parts.coldReads),
    ...popConsumptionHandlers(parts, { ...operations, pop }),
    ...liteHandlers(parts.lite, operations),
    ...jmsHandlers(parts),
    ...autoCreateHandlers(parts),
    ...queryMessageHandlers({ store, queryMaxCount, indexQueryMaxCount, readmit: parts.readmit }),
  ];
}

/** Group membership, queue assignment, offsets and locks. */
function consumerHandlers(parts: BrokerParts, operations: Operations): [number, Handler][] {
  const { store, client } = parts;
  const { brokerName } = parts.settings();
  const others = () =>
    otherMembers({ client, brokerName, nameServers: parts.nameServers() }, parts.address());
  return [
    ...heartbeatHandlers(parts, operations.heartbeat),
    ...groupMembersHandlers(parts),
    ...queryAssignmentHandlers({
      clients: parts.clients,
      settings: parts.settings,
      queuesOf: (topic) => clusterQueuesOf(parts.routes, topic),
      modeOf: (topic, group) => parts.pop.modes.get(topic, group),
    }),
    ...consumerOffsetHandlers({
      starts: new PullStarts(parts),
      standsBy: (group, ...reader) => parts.clients.consumerGroup(group)?.standbyOf(...reader) !== undefined,
      offsets: parts.offsets,
      resets: parts.resets,
      former: new FormerOffsets(parts),
      groups: parts.groups,
      topics: parts.topics,
      settings: parts.settings,
      minOffset: (topic, queueId) => store.minOffset(topic, queueId),
      maxOffset: (topic, queueId) => store.maxOffset(topic, queueId),
      isOffsetZeroHot: (topic, queueId) => store.isHot(topic, queueId, 0),
      hasJoined: (topic) => parts.catalog?.shared.hasJoined(topic) ?? false,
      popStateOf: (topic, group, queueId, receiver) => ({
        popOffset: parts.pop.cursors.nextOf(topic, group, queueId),
        startTime: parts.pop.starts.timeOf(topic, group),
        isTrying: receiver === undefined ? undefined : parts.pop.lone.isTrying(group, receiver),
      }),
    }),
    ...queueOffsetHandlers(store, parts.topics),
    ...queueLockHandlers({
      locks: parts.locks,
      quorum: new LockQuorum({
        clock: parts.clock,
        client: parts.delegatingClient,
        settings: parts.settings,
        others,
      }),
    }),
  ];
}

function adminHandlers(parts: BrokerParts): [number, Handler][] {
  const { settings, clock, store, topics, groups, offsets, clients, statistics } = parts;
  const { brokerName } = settings();
  const metadataPageCount = () => settings().metadataPageCount;
  const changing = [
    ...adminTopicHandlers({
      clock,
      brokerName,
      topics,
      shared: parts.catalog?.shared,
      queues: store,
      metadataPageCount,
      belongings: {
        groupsOf: (topic) => offsets.groupsOf(topic),
        hasGroup: (group) => groups.has(group),
        forget: (topic) => forgetTopic(parts, topic),
        keepDeletions: () => void parts.deletedTopics.flush(),
        addQueues: (topic, fromId, endId) => addQueues(parts, topic, fromId, endId),
      },
      putTps: (topic) => statistics.topicPutTps(topic),
      protectSystemTopics: () => settings().protectSystemTopics,
      mixedMessageType: () => settings().mixedMessageType,
      deletedTopics: parts.deletedTopics,
    }),
    ...adminGroupHandlers({
      clock,
      groups,
      shared: parts.catalog?.shared,
      metadataPageCount,
      removeOffsets: (group) => removeOffsets(parts, group),
      beforeReceive: (topic, group) => orderForFifo(parts, topic, group),
      noteEarlyConsumer: (group, pushClientId) => noteEarlyConsumer(parts, group, pushClientId),
      removeStatistics: (group) => statistics.removeGroup(group),
    }),
    ...adminOffsetHandlers({
      clock,
      brokerName,
      topics,
      groups,
      offsets,
      clients,
      queues: store,
      brokerAddress: parts.address,
      groupNames: () => parts.groups.table.groups.keys(),
      cloneCopies: (from, to, topics) => cloneCopies(parts, from, to, topics),
      countRetries: (topic) => countRetries(parts, topic),
      popProgressOf: (...queue) => parts.pop.members.progressOf(...queue),
      getTps: (topic, group) => statistics.groupGetTps(topic, group),
      deliveredCount: (topic, group) => statistics.deliveredCount(topic, group),
    }),
    ...adminResetHandlers({
      brokerName,
      topics,
      groups,
      clients,
      queues: store,
      offsets,
      resetQueue: (queue, offset, keepsPending) => resetQueue(parts, queue, offset, keepsPending),
      passRetries: (group, topic) => passRetries(parts, group, topic),
      memberNamesOf: (group, topic) => parts.pop.members.of(group, topic).map(({ name }) => name),
      serverSide: () => settings().serverSideResetOffset,
      wakePulls: (topic) => {
        parts.hold.wakeTopic(topic);
        parts.pop.hold.wakeTopic(topic);
      },
    }),
    ...resetEffectHandlers(parts),
    ...parts.mirrors.handlers(),
    ...diagnosticsHandlers(parts.diagnostics),
    ...adminBrokerHandlers({
      clock,
      store,
      topics,
      clients,
      statistics,
      forgetTopic: (topic) => forgetTopic(parts, topic),
      runtimeInfo: () => runtimeInfoOf(parts),
      haStatus: () => parts.replicaSet.status(),
      consumerOffsets: new OffsetFeed(parts.clock, offsets).answer,
      delayOffsets: () => parts.delay.toJson(),
    }),
  ];
  return [
    ...answeredWhenKept(parts, changing),
    ...adminClientsHandlers({ brokerName, clients, topics, groups, store }),
    ...connectedHandlers(parts),
    ...parts.health.handlers(),
    ...adminTimerHandlers(parts),
    ...adminMqttHandlers(parts),
    ...adminRocksdbHandlers(settings),
    ...correctionOffsetHandlers(parts),
    ...adminConfigHandlers({
      config: parts.config,
      onPermissionChanged: parts.onPermissionChanged,
      onNameServersChanged: parts.onNameServersChanged,
      blackList: parts.configBlackList,
    }),
  ];
}
