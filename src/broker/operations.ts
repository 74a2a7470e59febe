// SPDX-License-Identifier: Apache-2.0
/** What producers and consumers can ask of a broker, in plain values. Every protocol calls these. */
import type { Access } from "../access/access.ts";
import type { Heartbeat } from "../protocol/bodies/heartbeat.ts";
import { SQL_EXPRESSION, type SubscriptionData } from "../protocol/bodies/subscription_data.ts";
import type { TopicRouteData } from "../protocol/bodies/topic_route.ts";
import type { AutoCreateTopicRequest } from "../protocol/headers/admin_topic.ts";
import type { SendBackRequest } from "../protocol/headers/send.ts";
import type { EndTransactionRequest } from "../protocol/headers/transaction.ts";
import type { MessageRecord } from "../protocol/message/record.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { ResponseError } from "../protocol/response_error.ts";
import type { RemotingClient } from "../remoting/client.ts";
import type { MessageDraft } from "../store/types.ts";
import type { Call, Operation } from "./call.ts";
import type { ClientIdentity } from "./clients/clients.ts";
import { registerClient } from "./clients/heartbeat.ts";
import { Subscription } from "./filter/subscription.ts";
import { FormerOffsets } from "./offsets/former_offsets.ts";
import { orderForFifo } from "./groups/fifo_groups.ts";
import { type LiteOperations, withLiteOperations } from "./lite/requests.ts";
import type { ConsumerOffsets } from "./offsets/consumer_offsets.ts";
import type { BrokerParts } from "./parts.ts";
import { type PopOperations, popOperations } from "./pop/requests.ts";
import { type PullOperation, pullOperation } from "./pull/pull_message.ts";
import { meteredRead, PULL_FIELDS } from "./quotas/reads.ts";
import { SendHoldings } from "./quotas/send_holdings.ts";
import { meteredEncodedSend, meteredSend } from "./quotas/sends.ts";
import { recallOperation, type RecallRequest, type RecallResult } from "./schedule/recall_message.ts";
import { autoCreateTopic } from "./send/auto_create.ts";
import { type FastSendOperations, fastSendOperations } from "./send/fast/fast_operation.ts";
import { intakeOf } from "./send/intake.ts";
import { sendBackOperation } from "./send/send_back.ts";
import { mayWait, type SendOperation, sendOperation } from "./send/send_message.ts";
import { slaveRejection } from "./replication/slave_requests.ts";
import type { EndResult } from "./transactions/end_transaction.ts";

export { GRPC_ADDRESS } from "./parts.ts";
export type { PopResult } from "./pop/pop_message.ts";
export type { EncodedSend } from "./send/fast/fast_operation.ts";
export type { SendCall, SendResult } from "./send/send_message.ts";
export { reasonOf } from "./stats/outcomes.ts";

/** The store, for a server that follows the log and keeps its state there. */
type FollowedLog = Pick<
  BrokerParts["store"],
  | "append"
  | "directory"
  | "holders"
  | "logOffsetFrom"
  | "refusal"
  | "holdsBatches"
  | "logFileBytes"
  | "minPhysicalOffset"
  | "dispatchedOffset"
  | "maxPhysicalOffset"
  | "nextLogFileOffset"
  | "repairs"
  | "onWatermark"
  | "onLoss"
  | "readLog"
  | "readMessage"
  | "readAppendedMessage"
  | "fetchMessage"
  | "queueOffsetFrom"
  | "tiers"
  | "topics"
  | "minOffset"
  | "maxOffset"
  | "nextOffset"
  | "readWrittenRecord"
  | "queueEntry"
  | "getMessages"
  | "retention"
>;

/** The state of the broker that the servers of other protocols need. */
interface BrokerView extends
  Pick<
    BrokerParts,
    | "settings"
    | "clock"
    | "address"
    | "storeHost"
    | "published"
    | "grpc"
    | "protocols"
    | "mqttMaster"
    | "clusterInfo"
    | "acceptCounts"
    | "quotas"
  > {
  /** The operations authorize nothing; their caller does. */
  readonly access: Access;
  /** The gRPC port's access control, which is at least as strict as `access`. */
  readonly grpcAccess: Access;
  readonly topics: Pick<BrokerParts["topics"], "get" | "table" | "onChange">;
  readonly deletedTopics: Pick<BrokerParts["deletedTopics"], "ends">;
  readonly store: FollowedLog;
  readonly durability: Pick<BrokerParts["durability"], "when">;
  readonly groups: Pick<BrokerParts["groups"], "get" | "find">;
  readonly groupTable: Pick<BrokerParts["groups"], "table" | "dataVersion">;
  /** Asks another broker where its ports are. A request for a client needs a `DelegatingClient`. */
  readonly askBroker: RemotingClient["request"];
  /** As `/readyz` answers. */
  isReady(): boolean;
  isSystemTopic(topic: string): boolean;
  /** Notes that a client of this namespace uses the topic. */
  noteNamespace(topic: string, namespace: string): void;
  /** Counts a send that a protocol's own checks refuse. Operations and access control count theirs. */
  onSendRefused(topic: string, user: string | undefined, cause: unknown): void;
  messageAt(physicalOffset: number): MessageRecord | undefined;
  /** @throws ResponseError SUBSCRIPTION_PARSE_FAILED if the broker can't filter by the expression */
  subscription(topic: string, expression: string, expressionType: string): SubscriptionData;
}

/**
 * Each operation applies the broker's rules itself: role, permissions, quotas, required replicas and statistics. An
 * operation that takes a `Call` never throws; its errors go to `call.fail`.
 */
export interface Operations extends PopOperations, LiteOperations, FastSendOperations, BrokerView {
  readonly send: SendOperation;
  readonly sendBack: Operation<SendBackRequest, void>;
  readonly recall: Operation<RecallRequest, RecallResult>;
  readonly endTransaction: Operation<EndTransactionRequest, EndResult>;
  readonly pull: PullOperation;
  /** @returns whether the client must send its subscriptions again @throws ResponseError if it is oversized */
  heartbeat(client: ClientIdentity, heartbeat: Heartbeat): boolean;
  /** The table of consumer offsets. It does not check that the group and the queue exist. */
  readonly offsets: Pick<ConsumerOffsets, "query" | "commit">;
  /** @returns false if the broker does not create it @throws ResponseError */
  autoCreateTopic(request: AutoCreateTopicRequest): Promise<boolean>;
  /**
   * Fetches a new group's definition from the topic's other masters, or else fits it to the topic. Undefined if there
   * is nothing to wait for.
   */
  loadGroup(topic: string, group: string): Promise<void> | undefined;
  /** The topic's route as the name servers know it. Rejects if none responds. */
  route(topic: string): Promise<TopicRouteData | undefined>;
}

export function openOperations(parts: BrokerParts): Operations {
  const { settings, clock, storeHost, topics, groups, clients, filters, statistics, transactions } = parts;
  const { clusterName, brokerName, brokerRole, delayLevelsMs } = settings();
  const { store, durability } = intakeOf(parts);
  const delayLevelCount = delayLevelsMs.length;
  const timed = (draft: MessageDraft) => parts.timers.draftFor(draft);
  const sendToExisting = sendOperation({
    published: parts.published,
    statistics,
    brokerName,
    dedup: parts.dedup,
    requireMembers: parts.requireMembers,
    topics,
    groups,
    clock,
    storeHost,
    clusterName,
    delayLevelCount,
    timed,
    settings,
    // A producer that does not wait needs no replicas. [RMQ CommitLog.needHandleHA]
    ...intakeOf(parts, ({ propertyMap }) => mayWait(propertyMap)),
    hasLocks: (group) => parts.locks.hasLiveLock(group),
    onBegun: (topic) => transactions.metrics.onBegun(topic),
  });
  const send = parts.catalog?.firstSends.around(sendToExisting) ?? sendToExisting;
  const operations: Operations = {
    ...viewOf(parts),
    send,
    ...fastSendOperations(parts.fastPuts, send),
    sendBack: sendBackOperation({
      store,
      durability,
      topics,
      groups,
      statistics,
      retentions: parts.retentions,
      deletedTopics: parts.deletedTopics,
      storeHost,
      delayLevelCount,
      settings,
    }),
    recall: recallOperation({
      store,
      durability,
      topics,
      clock,
      storeHost,
      brokerName,
      timed,
      settings,
      onRecalled: (...stored) => parts.dedup.repeats.remember(...stored),
    }),
    endTransaction: transactions.end,
    ...withLiteOperations(parts.lite, popOperations(parts)),
    pull: pullOperation({
      store: parts.store,
      topics,
      groups,
      offsets: parts.offsets,
      former: new FormerOffsets(parts),
      deletedTopics: parts.deletedTopics,
      hold: parts.hold,
      rules: parts.rules,
      coldReads: parts.coldReads,
      statistics,
      clock,
      settings,
      clients,
      parseSubscription: Subscription.parse,
      filterOf: (group, topic, subscription) => filters.filterOf(group, topic, subscription),
    }),
    heartbeat(client, heartbeat) {
      const wantsSubscriptions = registerClient(parts, client, heartbeat);
      for (const { groupName, receivers } of heartbeat.consumers) {
        if (receivers !== undefined) parts.pop.members.onProxied(groupName, receivers);
      }
      return wantsSubscriptions;
    },
    offsets: parts.offsets,
    loadGroup(topic, group) {
      const order = () => void orderForFifo(parts, topic, group);
      return parts.pop.definitions.load(topic, group)?.then(order) ?? order();
    },
    autoCreateTopic: (request) => autoCreateTopic(parts, request),
    route: (topic) => parts.route(topic),
  };
  const metered = withQuotas(notingReads(operations, parts), parts);
  return brokerRole === "SLAVE" ? slaveOperations(metered, parts) : metered;
}

/** Lets a group's retries follow the way in which it consumes. */
function notingReads(operations: Operations, { leftovers }: BrokerParts): Operations {
  return {
    ...operations,
    pull(query, call, isLite) {
      leftovers.notePull(query, call.connection.id);
      operations.pull(query, call, isLite);
    },
    pop(query, call) {
      leftovers.notePop(query);
      operations.pop(query, call);
    },
  };
}

function withQuotas(operations: Operations, parts: BrokerParts): Operations {
  const { quotas } = parts;
  const holdings = new SendHoldings({
    quotas,
    clock: parts.clock,
    store: parts.store,
    transactions: parts.transactions.transactions,
  });
  return {
    ...operations,
    send: meteredSend(parts, holdings, operations.send),
    fastSend: meteredSend(parts, holdings, operations.fastSend),
    encodedSend: meteredEncodedSend(quotas, operations.encodedSend),
    pull: meteredRead(parts, PULL_FIELDS, operations.pull),
    pop: meteredRead(parts, { count: "maxMsgNums", pollMs: "pollTime" }, operations.pop),
    popLite: meteredRead(parts, { count: "maxMsgNum", pollMs: "pollTime" }, operations.popLite),
  };
}

function viewOf(parts: BrokerParts): BrokerView {
  const { settings, clock, store } = parts;
  return {
    settings,
    clock,
    address: parts.address,
    storeHost: parts.storeHost,
    published: parts.published,
    grpc: parts.grpc,
    protocols: parts.protocols,
    mqttMaster: parts.mqttMaster,
    clusterInfo: parts.clusterInfo,
    acceptCounts: parts.acceptCounts,
    access: parts.access,
    quotas: parts.quotas,
    grpcAccess: parts.grpcAccess,
    topics: parts.topics,
    deletedTopics: parts.deletedTopics,
    store,
    durability: parts.durability,
    groups: parts.groups,
    groupTable: parts.groups,
    askBroker: (address, request, timeoutMs) => parts.client.request(address, request, timeoutMs),
    isSystemTopic: (topic) => parts.topics.isSystemTopic(topic),
    noteNamespace(topic, namespace) {
      if (parts.topics.table.has(topic)) parts.clients.namespaces.note(topic, namespace);
    },
    onSendRefused: (topic, user, cause) => parts.statistics.onSendRefused(topic, user, cause),
    isReady: () => parts.health.obstacle === undefined,
    messageAt(physicalOffset) {
      const record = store.readMessage(physicalOffset);
      return record && store.isQueued(record) ? record : undefined;
    },
    subscription(topic, expression, expressionType) {
      if (expressionType === SQL_EXPRESSION && !settings().propertyFilter) {
        throw new ResponseError(
          ResponseCode.SUBSCRIPTION_PARSE_FAILED,
          "SQL92 filters need enablePropertyFilter=true",
        );
      }
      return Subscription.checked(topic, expression, expressionType, clock.nowMs());
    },
  };
}

/** A slave rejects an operation exactly when it rejects the corresponding remoting request. */
function slaveOperations(master: Operations, parts: BrokerParts): Operations {
  const reject = (code: number, call: Pick<Call<never>, "fail">) => call.fail(slaveRejection(code));
  const whileActing = <I, R>(code: number, operation: Operation<I, R> | undefined): Operation<I, R> => {
    return (input, call) => operation && parts.isActing() ? operation(input, call) : reject(code, call);
  };
  const send: SendOperation = (_message, _body, _version, call) => reject(RequestCode.SEND_MESSAGE, call);
  return {
    ...master,
    send,
    fastSend: send,
    encodedSend: () => false,
    sendBack: (_, call) => reject(RequestCode.CONSUMER_SEND_MSG_BACK, call),
    recall: (_, call) => reject(RequestCode.RECALL_MESSAGE, call),
    endTransaction: whileActing(RequestCode.END_TRANSACTION, parts.endElsewhere),
    popLite: (_, call) => reject(RequestCode.POP_LITE_MESSAGE, call),
    changeLiteSubscriptions: (_, call) => reject(RequestCode.LITE_SUBSCRIPTION_CTL, call),
    pop: whileActing(RequestCode.POP_MESSAGE, master.pop),
    ack: whileActing(RequestCode.ACK_MESSAGE, master.ack),
    batchAck: whileActing(RequestCode.BATCH_ACK_MESSAGE, master.batchAck),
    changeInvisibleTime: whileActing(RequestCode.CHANGE_MESSAGE_INVISIBLETIME, master.changeInvisibleTime),
  };
}
