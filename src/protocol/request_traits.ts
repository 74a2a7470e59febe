// SPDX-License-Identifier: Apache-2.0
/**
 * What every request code means to a server, apart from its handler and its rights. A code does not compile until
 * it has a complete row here, so none gets an unsafe default.
 */
import { bool } from "./header.ts";
import { RequestCode } from "./request_code.ts";

/** What the request's body holds. `remoting/request_bounds.ts` has the bound of each kind. */
export type BodyKind =
  /** No server reads the body. */
  | "none"
  /** Message bodies or stored records, which their handlers bound. */
  | "messages"
  /** Lines of settings. */
  | "text"
  /** JSON about one client or one item. */
  | "json"
  /** JSON with as few values, but with clients' texts, which may be long. */
  | "jsonTexts"
  /** JSON that lists whole tables. */
  | "jsonTable"
  /** A binary form around pieces of JSON. Its decoder calls `requireBoundedJson` for each. */
  | "pieces";

/** How a slave answers. With `UnlessActing`, a slave that acts for its absent master runs the handler. */
export type SlaveAnswer =
  /** The handler runs as on a master. */
  | "handler"
  /** SERVICE_NOT_AVAILABLE, which makes clients try another broker. */
  | "tryAnother"
  | "tryAnotherUnlessActing"
  /** SLAVE_NOT_AVAILABLE. */
  | "masterOnly"
  | "masterOnlyUnlessActing"
  /** Apache's error for a reset of offsets. */
  | "noReset"
  /** Apache's error for a change of a topic or group. */
  | "noChange"
  /** Success without effect: tools send a deletion to every member of a set, and stop at the first error. */
  | "ignored";

/** What the request changes outside the log, which a master has its slaves copy at once. */
export type Changes =
  | "nothing"
  /** Topics, groups, request modes, users or quotas. */
  | "tables"
  /** Consumer offsets, and possibly tables. */
  | "offsets"
  /** Deletes queues with their offsets, which no later master can undo. */
  | "queues";

/** What a broker completes before it responds. */
export type SavedFirst =
  | "nothing"
  /** The registration with name servers, so that a client finds the new route at once. */
  | "routes"
  /** Also a flush of the log: the tool then reads the end of a queue that has moved away. */
  | "logAndRoutes"
  /** Offsets, resets and deletions. Old offsets after a crash would skip messages of a recreated topic. */
  | "offsets"
  /** Also the rewinds of JMS commits, so that a crash does not undo the move of a group. */
  | "rewinds";

export interface RequestTraits {
  readonly body: BodyKind;
  readonly onSlave: SlaveAnswer;
  readonly changes: Changes;
  readonly savedFirst: SavedFirst;
}

type RequestName = keyof typeof RequestCode;

// deno-fmt-ignore
const ROWS: Record<RequestName, readonly [BodyKind, SlaveAnswer, Changes, SavedFirst]> = {
  //                                         body         onSlave                   changes    savedFirst
  SEND_MESSAGE:                             ["messages",  "tryAnother",             "nothing", "nothing"],
  PULL_MESSAGE:                             ["none",      "handler",                "nothing", "nothing"],
  QUERY_MESSAGE:                            ["none",      "handler",                "nothing", "nothing"],
  QUERY_CONSUMER_OFFSET:                    ["none",      "handler",                "nothing", "nothing"],
  UPDATE_CONSUMER_OFFSET:                   ["none",      "handler",                "nothing", "nothing"],
  UPDATE_AND_CREATE_TOPIC:                  ["none",      "noChange",               "tables",  "routes"],
  UPDATE_AND_CREATE_TOPIC_LIST:             ["jsonTable", "noChange",               "tables",  "routes"],
  GET_ALL_TOPIC_CONFIG:                     ["none",      "handler",                "nothing", "nothing"],
  UPDATE_BROKER_CONFIG:                     ["text",      "handler",                "nothing", "nothing"],
  GET_BROKER_CONFIG:                        ["none",      "handler",                "nothing", "nothing"],
  GET_BROKER_RUNTIME_INFO:                  ["none",      "handler",                "nothing", "nothing"],
  SEARCH_OFFSET_BY_TIMESTAMP:               ["none",      "handler",                "nothing", "nothing"],
  GET_MAX_OFFSET:                           ["none",      "handler",                "nothing", "nothing"],
  GET_MIN_OFFSET:                           ["none",      "handler",                "nothing", "nothing"],
  GET_EARLIEST_MSG_STORETIME:               ["none",      "handler",                "nothing", "nothing"],
  VIEW_MESSAGE_BY_ID:                       ["none",      "handler",                "nothing", "nothing"],
  HEART_BEAT:                               ["json",      "handler",                "nothing", "nothing"],
  UNREGISTER_CLIENT:                        ["none",      "handler",                "nothing", "nothing"],
  CONSUMER_SEND_MSG_BACK:                   ["none",      "tryAnother",             "nothing", "nothing"],
  END_TRANSACTION:                          ["none",      "masterOnlyUnlessActing", "nothing", "nothing"],
  GET_CONSUMER_LIST_BY_GROUP:               ["none",      "handler",                "nothing", "nothing"],
  CHECK_TRANSACTION_STATE:                  ["messages",  "handler",                "nothing", "nothing"],
  NOTIFY_CONSUMER_IDS_CHANGED:              ["none",      "handler",                "nothing", "nothing"],
  LOCK_BATCH_MQ:                            ["json",      "handler",                "nothing", "nothing"],
  UNLOCK_BATCH_MQ:                          ["json",      "handler",                "nothing", "nothing"],
  GET_ALL_CONSUMER_OFFSET:                  ["none",      "handler",                "nothing", "nothing"],
  GET_ALL_DELAY_OFFSET:                     ["none",      "handler",                "nothing", "nothing"],
  CHECK_CLIENT_CONFIG:                      ["json",      "handler",                "nothing", "nothing"],
  UPDATE_AND_CREATE_ACL_CONFIG:             ["none",      "handler",                "nothing", "nothing"],
  DELETE_ACL_CONFIG:                        ["none",      "handler",                "nothing", "nothing"],
  GET_BROKER_CLUSTER_ACL_INFO:              ["none",      "handler",                "nothing", "nothing"],
  UPDATE_GLOBAL_WHITE_ADDRS_CONFIG:         ["none",      "handler",                "nothing", "nothing"],
  GET_BROKER_CLUSTER_ACL_CONFIG:            ["none",      "handler",                "nothing", "nothing"],
  GET_TIMER_CHECK_POINT:                    ["none",      "handler",                "nothing", "nothing"],
  GET_TIMER_METRICS:                        ["none",      "handler",                "nothing", "nothing"],
  PUT_KV_CONFIG:                            ["none",      "handler",                "nothing", "nothing"],
  GET_KV_CONFIG:                            ["none",      "handler",                "nothing", "nothing"],
  DELETE_KV_CONFIG:                         ["none",      "handler",                "nothing", "nothing"],
  REGISTER_BROKER:                          ["jsonTable", "handler",                "nothing", "nothing"],
  UNREGISTER_BROKER:                        ["none",      "handler",                "nothing", "nothing"],
  GET_ROUTEINFO_BY_TOPIC:                   ["none",      "handler",                "nothing", "nothing"],
  GET_BROKER_CLUSTER_INFO:                  ["none",      "handler",                "nothing", "nothing"],
  UPDATE_AND_CREATE_SUBSCRIPTIONGROUP:      ["json",      "noChange",               "tables",  "nothing"],
  GET_ALL_SUBSCRIPTIONGROUP_CONFIG:         ["none",      "handler",                "nothing", "nothing"],
  GET_TOPIC_STATS_INFO:                     ["none",      "handler",                "nothing", "nothing"],
  GET_CONSUMER_CONNECTION_LIST:             ["none",      "handler",                "nothing", "nothing"],
  GET_PRODUCER_CONNECTION_LIST:             ["none",      "handler",                "nothing", "nothing"],
  WIPE_WRITE_PERM_OF_BROKER:                ["none",      "handler",                "nothing", "nothing"],
  GET_ALL_TOPIC_LIST_FROM_NAMESERVER:       ["none",      "handler",                "nothing", "nothing"],
  DELETE_SUBSCRIPTIONGROUP:                 ["none",      "ignored",                "queues",  "rewinds"],
  GET_CONSUME_STATS:                        ["none",      "handler",                "nothing", "nothing"],
  DELETE_TOPIC_IN_BROKER:                   ["none",      "ignored",                "queues",  "offsets"],
  DELETE_TOPIC_IN_NAMESRV:                  ["none",      "handler",                "nothing", "nothing"],
  REGISTER_TOPIC_IN_NAMESRV:                ["jsonTable", "handler",                "nothing", "nothing"],
  GET_KVLIST_BY_NAMESPACE:                  ["none",      "handler",                "nothing", "nothing"],
  RESET_CONSUMER_CLIENT_OFFSET:             ["jsonTable", "handler",                "nothing", "nothing"],
  GET_CONSUMER_STATUS_FROM_CLIENT:          ["none",      "handler",                "nothing", "nothing"],
  INVOKE_BROKER_TO_RESET_OFFSET:            ["none",      "noReset",                "offsets", "rewinds"],
  INVOKE_BROKER_TO_GET_CONSUMER_STATUS:     ["none",      "handler",                "nothing", "nothing"],
  GET_TOPICS_BY_CLUSTER:                    ["none",      "handler",                "nothing", "nothing"],
  UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST: ["jsonTable", "noChange",               "tables",  "nothing"],
  QUERY_TOPIC_CONSUME_BY_WHO:               ["none",      "handler",                "nothing", "nothing"],
  QUERY_CONSUME_TIME_SPAN:                  ["none",      "handler",                "nothing", "nothing"],
  GET_SYSTEM_TOPIC_LIST_FROM_NS:            ["none",      "handler",                "nothing", "nothing"],
  GET_SYSTEM_TOPIC_LIST_FROM_BROKER:        ["none",      "handler",                "nothing", "nothing"],
  CLEAN_EXPIRED_CONSUMEQUEUE:               ["none",      "handler",                "nothing", "nothing"],
  GET_CONSUMER_RUNNING_INFO:                ["none",      "handler",                "nothing", "nothing"],
  QUERY_CORRECTION_OFFSET:                  ["none",      "handler",                "nothing", "nothing"],
  CONSUME_MESSAGE_DIRECTLY:                 ["messages",  "handler",                "nothing", "nothing"],
  SEND_MESSAGE_V2:                          ["messages",  "tryAnother",             "nothing", "nothing"],
  GET_UNIT_TOPIC_LIST:                      ["none",      "handler",                "nothing", "nothing"],
  GET_HAS_UNIT_SUB_TOPIC_LIST:              ["none",      "handler",                "nothing", "nothing"],
  GET_HAS_UNIT_SUB_UNUNIT_TOPIC_LIST:       ["none",      "handler",                "nothing", "nothing"],
  CLONE_GROUP_OFFSET:                       ["none",      "handler",                "offsets", "rewinds"],
  VIEW_BROKER_STATS_DATA:                   ["none",      "handler",                "nothing", "nothing"],
  CLEAN_UNUSED_TOPIC:                       ["none",      "handler",                "nothing", "offsets"],
  GET_BROKER_CONSUME_STATS:                 ["none",      "handler",                "nothing", "nothing"],
  UPDATE_NAMESRV_CONFIG:                    ["text",      "handler",                "nothing", "nothing"],
  GET_NAMESRV_CONFIG:                       ["none",      "handler",                "nothing", "nothing"],
  SEND_BATCH_MESSAGE:                       ["messages",  "tryAnother",             "nothing", "nothing"],
  QUERY_CONSUME_QUEUE:                      ["none",      "handler",                "nothing", "nothing"],
  QUERY_DATA_VERSION:                       ["json",      "handler",                "nothing", "nothing"],
  RESUME_CHECK_HALF_MESSAGE:                ["none",      "masterOnly",             "nothing", "nothing"],
  SEND_REPLY_MESSAGE:                       ["messages",  "tryAnother",             "nothing", "nothing"],
  SEND_REPLY_MESSAGE_V2:                    ["messages",  "tryAnother",             "nothing", "nothing"],
  PUSH_REPLY_MESSAGE_TO_CLIENT:             ["messages",  "handler",                "nothing", "nothing"],
  ADD_WRITE_PERM_OF_BROKER:                 ["none",      "handler",                "nothing", "nothing"],
  GET_ALL_PRODUCER_INFO:                    ["none",      "handler",                "nothing", "nothing"],
  DELETE_EXPIRED_COMMITLOG:                 ["none",      "handler",                "nothing", "nothing"],
  QUERY_TOPICS_BY_CONSUMER:                 ["none",      "handler",                "nothing", "nothing"],
  QUERY_SUBSCRIPTION_BY_CONSUMER:           ["none",      "handler",                "nothing", "nothing"],
  GET_TOPIC_CONFIG:                         ["none",      "handler",                "nothing", "nothing"],
  GET_SUBSCRIPTIONGROUP_CONFIG:             ["none",      "handler",                "nothing", "nothing"],
  UPDATE_AND_GET_GROUP_FORBIDDEN:           ["none",      "noChange",               "tables",  "nothing"],
  CHECK_ROCKSDB_CQ_WRITE_PROGRESS:          ["none",      "handler",                "nothing", "nothing"],
  EXPORT_ROCKSDB_CONFIG_TO_JSON:            ["none",      "handler",                "nothing", "nothing"],
  LITE_PULL_MESSAGE:                        ["none",      "handler",                "nothing", "nothing"],
  RECALL_MESSAGE:                           ["none",      "masterOnly",             "nothing", "nothing"],
  QUERY_ASSIGNMENT:                         ["json",      "handler",                "nothing", "nothing"],
  SET_MESSAGE_REQUEST_MODE:                 ["json",      "noChange",               "tables",  "nothing"],
  GET_ALL_MESSAGE_REQUEST_MODE:             ["none",      "handler",                "nothing", "nothing"],
  UPDATE_AND_CREATE_STATIC_TOPIC:           ["jsonTable", "noChange",               "tables",  "logAndRoutes"],
  GET_BROKER_MEMBER_GROUP:                  ["none",      "handler",                "nothing", "nothing"],
  BROKER_HEARTBEAT:                         ["none",      "handler",                "nothing", "nothing"],
  NOTIFY_MIN_BROKER_ID_CHANGE:              ["none",      "handler",                "nothing", "nothing"],
  EXCHANGE_BROKER_HA_INFO:                  ["none",      "handler",                "nothing", "nothing"],
  GET_BROKER_HA_STATUS:                     ["none",      "handler",                "nothing", "nothing"],
  RESET_MASTER_FLUSH_OFFSET:                ["none",      "handler",                "nothing", "nothing"],
  CONTROLLER_ALTER_SYNC_STATE_SET:          ["json",      "handler",                "nothing", "nothing"],
  CONTROLLER_ELECT_MASTER:                  ["none",      "handler",                "nothing", "nothing"],
  CONTROLLER_REGISTER_BROKER:               ["none",      "handler",                "nothing", "nothing"],
  CONTROLLER_GET_REPLICA_INFO:              ["none",      "handler",                "nothing", "nothing"],
  CONTROLLER_GET_METADATA_INFO:             ["none",      "handler",                "nothing", "nothing"],
  CONTROLLER_GET_SYNC_STATE_DATA:           ["json",      "handler",                "nothing", "nothing"],
  GET_BROKER_EPOCH_CACHE:                   ["none",      "handler",                "nothing", "nothing"],
  NOTIFY_BROKER_ROLE_CHANGED:               ["json",      "handler",                "nothing", "nothing"],
  UPDATE_CONTROLLER_CONFIG:                 ["text",      "handler",                "nothing", "nothing"],
  GET_CONTROLLER_CONFIG:                    ["none",      "handler",                "nothing", "nothing"],
  CLEAN_BROKER_DATA:                        ["none",      "handler",                "nothing", "nothing"],
  CONTROLLER_GET_NEXT_BROKER_ID:            ["none",      "handler",                "nothing", "nothing"],
  CONTROLLER_APPLY_BROKER_ID:               ["none",      "handler",                "nothing", "nothing"],
  UPDATE_COLD_DATA_FLOW_CTR_CONFIG:         ["text",      "handler",                "nothing", "nothing"],
  REMOVE_COLD_DATA_FLOW_CTR_CONFIG:         ["text",      "handler",                "nothing", "nothing"],
  GET_COLD_DATA_FLOW_CTR_INFO:              ["none",      "handler",                "nothing", "nothing"],
  SET_COMMITLOG_READ_MODE:                  ["none",      "handler",                "nothing", "nothing"],
  AUTH_CREATE_USER:                         ["json",      "handler",                "tables",  "nothing"],
  AUTH_UPDATE_USER:                         ["json",      "handler",                "tables",  "nothing"],
  AUTH_DELETE_USER:                         ["none",      "handler",                "tables",  "nothing"],
  AUTH_GET_USER:                            ["none",      "handler",                "nothing", "nothing"],
  AUTH_LIST_USERS:                          ["none",      "handler",                "nothing", "nothing"],
  AUTH_CREATE_ACL:                          ["jsonTable", "handler",                "tables",  "nothing"],
  AUTH_UPDATE_ACL:                          ["jsonTable", "handler",                "tables",  "nothing"],
  AUTH_DELETE_ACL:                          ["none",      "handler",                "tables",  "nothing"],
  AUTH_GET_ACL:                             ["none",      "handler",                "nothing", "nothing"],
  AUTH_LIST_ACL:                            ["none",      "handler",                "nothing", "nothing"],
  SWITCH_TIMER_ENGINE:                      ["none",      "handler",                "nothing", "nothing"],
  DELETE_TOPIC_IN_BROKER_LIST:              ["jsonTable", "ignored",                "queues",  "offsets"],
  DELETE_SUBSCRIPTION_GROUP_LIST:           ["jsonTable", "ignored",                "queues",  "rewinds"],
  LIST_MQTT_SESSIONS:                       ["none",      "handler",                "nothing", "nothing"],
  KICK_MQTT_SESSION:                        ["none",      "handler",                "nothing", "nothing"],
  MOVE_MQTT_SESSIONS:                       ["none",      "handler",                "nothing", "nothing"],
  GET_MQTT_COPIES:                          ["none",      "handler",                "nothing", "nothing"],
  ASK_MQTT_MASTER:                          ["jsonTexts", "handler",                "nothing", "nothing"],
  LIST_CLIENTS:                             ["none",      "handler",                "nothing", "nothing"],
  DISCONNECT_CLIENTS:                       ["none",      "handler",                "nothing", "nothing"],
  COMMIT_JMS_TRANSACTION:                   ["pieces",    "handler",                "nothing", "nothing"],
  FIND_JMS_CONSUMED:                        ["pieces",    "handler",                "nothing", "nothing"],
  AUTO_CREATE_TOPIC:                        ["none",      "handler",                "nothing", "nothing"],
  LIST_PENDING_MESSAGES:                    ["none",      "handler",                "nothing", "nothing"],
  GET_GROUP_STATUS:                         ["none",      "handler",                "nothing", "nothing"],
  SKIP_MESSAGE:                             ["none",      "masterOnly",             "offsets", "rewinds"],
  LIST_SETTLED_LETTERS:                     ["none",      "handler",                "nothing", "nothing"],
  SETTLE_DEAD_LETTERS:                      ["none",      "masterOnly",             "nothing", "nothing"],
  GET_TOPIC_STORAGE:                        ["none",      "handler",                "nothing", "nothing"],
  PURGE_TOPIC:                              ["none",      "masterOnly",             "tables",  "nothing"],
  DELETE_CONSUMER_OFFSETS:                  ["none",      "masterOnly",             "offsets", "rewinds"],
  SET_MIRROR_OFFSETS:                       ["none",      "masterOnly",             "nothing", "nothing"],
  GET_TOPIC_EXTRAS:                         ["none",      "handler",                "nothing", "nothing"],
  LOCATE_MESSAGES:                          ["none",      "handler",                "nothing", "nothing"],
  LIST_WAITING_MESSAGES:                    ["none",      "handler",                "nothing", "nothing"],
  FIND_JMS_HOLDERS:                         ["json",      "handler",                "nothing", "nothing"],
  FIND_TRACE_EVENTS:                        ["none",      "handler",                "nothing", "nothing"],
  GET_LOG_BYTES:                            ["none",      "handler",                "nothing", "nothing"],
  GET_TABLE_FILE:                           ["none",      "handler",                "nothing", "nothing"],
  GET_RETAINED_SEGMENTS:                    ["none",      "handler",                "nothing", "nothing"],
  DECIDE_ABANDONED:                         ["jsonTable", "masterOnly",             "nothing", "nothing"],
  GET_RESET_EFFECT:                         ["jsonTable", "handler",                "nothing", "nothing"],
  GET_MIRRORS:                              ["none",      "masterOnly",             "nothing", "nothing"],
  UPDATE_MIRROR:                            ["jsonTable", "masterOnly",             "nothing", "nothing"],
  APPEND_MIRRORED:                          ["messages",  "masterOnly",             "nothing", "nothing"],
  CUT_OVER_MIRROR:                          ["none",      "masterOnly",             "offsets", "offsets"],
  GET_QUOTAS:                               ["none",      "handler",                "nothing", "nothing"],
  UPDATE_QUOTA:                             ["json",      "handler",                "tables",  "nothing"],
  GET_BROKER_HEALTH:                        ["none",      "handler",                "nothing", "nothing"],
  FORGET_BROKER:                            ["none",      "handler",                "nothing", "nothing"],
  REPORT_REFUSED_SENDS:                     ["none",      "handler",                "nothing", "nothing"],
  ASK_CATALOG:                              ["jsonTable", "handler",                "nothing", "nothing"],
  GET_CATALOG_STATUS:                       ["none",      "handler",                "nothing", "nothing"],
  ADOPT_CATALOG:                            ["json",      "handler",                "tables",  "nothing"],
  REOPEN_TOPIC:                             ["none",      "handler",                "tables",  "nothing"],
  COMPARE_CATALOG:                          ["none",      "handler",                "nothing", "nothing"],
  DISMISS_LOST_CHANGES:                     ["none",      "handler",                "nothing", "nothing"],
  POP_MESSAGE:                              ["none",      "tryAnotherUnlessActing", "nothing", "nothing"],
  ACK_MESSAGE:                              ["none",      "tryAnotherUnlessActing", "nothing", "nothing"],
  PEEK_MESSAGE:                             ["none",      "handler",                "nothing", "nothing"],
  CHANGE_MESSAGE_INVISIBLETIME:             ["none",      "tryAnotherUnlessActing", "nothing", "nothing"],
  NOTIFICATION:                             ["none",      "handler",                "nothing", "nothing"],
  POLLING_INFO:                             ["none",      "handler",                "nothing", "nothing"],
  POP_ROLLBACK:                             ["none",      "tryAnother",             "nothing", "nothing"],
  POP_LITE_MESSAGE:                         ["none",      "tryAnother",             "nothing", "nothing"],
  LITE_SUBSCRIPTION_CTL:                    ["jsonTable", "tryAnother",             "nothing", "nothing"],
  NOTIFY_UNSUBSCRIBE_LITE:                  ["none",      "handler",                "nothing", "nothing"],
  GET_BROKER_LITE_INFO:                     ["none",      "handler",                "nothing", "nothing"],
  GET_PARENT_TOPIC_INFO:                    ["none",      "handler",                "nothing", "nothing"],
  GET_LITE_TOPIC_INFO:                      ["none",      "handler",                "nothing", "nothing"],
  GET_LITE_CLIENT_INFO:                     ["none",      "handler",                "nothing", "nothing"],
  GET_LITE_GROUP_INFO:                      ["none",      "handler",                "nothing", "nothing"],
  TRIGGER_LITE_DISPATCH:                    ["none",      "handler",                "nothing", "nothing"],
  BATCH_ACK_MESSAGE:                        ["json",      "tryAnotherUnlessActing", "nothing", "nothing"],
};

export const REQUEST_TRAITS: ReadonlyMap<number, RequestTraits> = new Map(
  Object.entries(ROWS).map(([name, [body, onSlave, changes, savedFirst]]) => [
    RequestCode[name as RequestName],
    { body, onSlave, changes, savedFirst },
  ]),
);

/** The codes whose `trait` has one of `values`. */
export function codesWith<Trait extends keyof RequestTraits>(
  trait: Trait,
  ...values: RequestTraits[Trait][]
): number[] {
  return [...REQUEST_TRAITS].filter(([, traits]) => values.includes(traits[trait])).map(([code]) => code);
}

/** Whether a request only asks what its change would do, so that slaves have nothing to copy. */
export function isPreview(code: number, dryRun: string | undefined): boolean {
  return (code === RequestCode.PURGE_TOPIC || code === RequestCode.SKIP_MESSAGE) &&
    bool.read(dryRun, "dryRun");
}
