// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import {
  ALWAYS_SUPER_USER,
  type Need,
  onGroup,
  onTopic,
  OWN_ENTRY,
  SUPER_USER,
} from "../../../src/access/access.ts";
import { brokerNeeds, type MessageAt } from "../../../src/access/gate/broker_needs.ts";
import { nameServerNeeds, type NeedsTable } from "../../../src/access/gate/needs.ts";
import { KNOWN_VERSION_FIELD } from "../../../src/access/quotas/copy.ts";
import type { Fields } from "../../../src/protocol/header.ts";
import { CONFIG_BUNDLES_NAMESPACE } from "../../../src/protocol/headers/name_server.ts";
import { mqttGroupOf } from "../../../src/protocol/mqtt_groups.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { PARTIAL_FIELD } from "../../../src/protocol/visibility.ts";

test("a retry topic stands for its group, and sending to it is part of consuming", () => {
  assert.deepEqual(onTopic("%RETRY%G", "Pub", "Get"), onGroup("G", "Sub", "Get"));
});

test("a group's dead letters are open to who may inspect it, but sending to them is not", () => {
  const name = "%DLQ%G";
  assert.deepEqual(onTopic(name, "Pub"), { type: "Topic", name, actions: ["Pub"] });
  assert.deepEqual(onTopic(name, "Sub").otherwise, onGroup("G", "Get"));
  assert.deepEqual(onTopic(name, "Delete").otherwise, onGroup("G", "Delete"));
  assert.deepEqual(onTopic(name, "Pub", "Sub", "Update").otherwise, onGroup("G", "Get", "Update"));
});

const NAMED = new Map([[SUPER_USER, "super"], [ALWAYS_SUPER_USER, "always super"], [OWN_ENTRY, "own"]]);
const BROKER = brokerNeeds("c", () => undefined, (group, topic) => group === "g" && topic === "t");

function textOf(need: Need): string {
  const otherwise = need.otherwise ? ` or ${textOf(need.otherwise)}` : "";
  return NAMED.get(need) ??
    `${need.actions.join("|")} ${need.type}:${need.name}${need.onlyNarrows ? "?" : ""}${otherwise}`;
}

/** @param names of requests, which must all need the same @param body a text, or an object for JSON */
function needed(table: NeedsTable, names: string, fields: Fields = {}, body?: string | object): string {
  const bytes = body === undefined
    ? null
    : Buffer.from(typeof body === "string" ? body : JSON.stringify(body));
  const texts = names.split(" ").map((name) =>
    table.get(RequestCode[name])!(fields, bytes).map(textOf).join(", ")
  );
  assert.equal(new Set(texts).size, 1, `${names}: ${texts.join("; ")}`);
  return texts[0];
}

test("a name server's changes need a right on their topic or on all clusters, and registrations a super user", () => {
  const cases = {
    "GET_ROUTEINFO_BY_TOPIC CONTROLLER_GET_REPLICA_INFO": "",
    "GET_ALL_TOPIC_LIST_FROM_NAMESERVER GET_TOPICS_BY_CLUSTER": "Get Cluster:*?",
    "REGISTER_BROKER BROKER_HEARTBEAT CONTROLLER_ALTER_SYNC_STATE_SET": "super",
    "FORGET_BROKER PUT_KV_CONFIG CONTROLLER_ELECT_MASTER CLEAN_BROKER_DATA": "Update Cluster:*",
    "REGISTER_TOPIC_IN_NAMESRV": "Create Topic:t",
    "DELETE_TOPIC_IN_NAMESRV": "Delete Topic:t",
    "GET_NAMESRV_CONFIG GET_CONTROLLER_CONFIG AUTH_LIST_USERS AUTH_LIST_ACL": "Get Cluster:*",
    "UPDATE_NAMESRV_CONFIG UPDATE_CONTROLLER_CONFIG ADOPT_CATALOG": "always super",
    "COMPARE_CATALOG DISMISS_LOST_CHANGES": "always super",
  };
  for (const [names, text] of Object.entries(cases)) {
    assert.equal(needed(nameServerNeeds(), names, { topic: "t" }), text, names);
  }
});

test("a user reads only its own entry and rules without a right", () => {
  const readBy = (AccessKey: string) =>
    needed(BROKER, "AUTH_GET_USER AUTH_GET_ACL", { username: "a", subject: "User:a", AccessKey });
  assert.deepEqual([readBy("a"), readBy("b")], ["own", "Get Cluster:c"]);
});

test("each request to a broker needs the rights on all that it names", () => {
  const ofGroup = { consumerGroup: "g", group: "g", groupName: "g", topic: "%RETRY%g+t" };
  const queue = { topic: "t", brokerName: "b", queueId: 0 };
  const cases: [names: string, needs: string, fields?: Fields, body?: string | object][] = [
    ["SEND_MESSAGE SEND_REPLY_MESSAGE RECALL_MESSAGE", "Pub Topic:t", { topic: "t" }],
    [
      "SEND_MESSAGE_V2 SEND_BATCH_MESSAGE SEND_REPLY_MESSAGE_V2",
      "Pub Topic:t, Pub Topic:%LMQ%a, Pub Topic:%LMQ%b",
      { b: "t", i: "INNER_MULTI_DISPATCH\x01%LMQ%a,%LMQ%b\x02" },
    ],
    ["SEND_REPLY_MESSAGE", "", { topic: "c_REPLY_TOPIC" }],
    [
      "PULL_MESSAGE LITE_PULL_MESSAGE PEEK_MESSAGE NOTIFICATION ACK_MESSAGE",
      "Sub Topic:t, Sub Group:g",
      ofGroup,
    ],
    ["PULL_MESSAGE", "Sub Topic:t", { consumerGroup: "TOOLS_CONSUMER", topic: "t", sysFlag: "4" }],
    ["PULL_MESSAGE", "Sub Topic:t, Sub Group:TOOLS_CONSUMER", {
      consumerGroup: "TOOLS_CONSUMER",
      topic: "t",
      sysFlag: "5",
    }],
    ["POP_MESSAGE", "Sub Group:g_t, Sub Group:g_t, Sub Topic:t", {
      consumerGroup: "g_t",
      topic: "%RETRY%g_t",
    }],
    ["LOCK_BATCH_MQ UNLOCK_BATCH_MQ", "Sub Group:g, Sub Topic:t", {}, {
      consumerGroup: "g",
      clientId: "i",
      mqSet: [queue],
    }],
    ["QUERY_ASSIGNMENT", "Sub Group:g, Sub Topic:t", {}, {
      consumerGroup: "g",
      topic: "t",
      clientId: "i",
      messageModel: "CLUSTERING",
    }],
    ["UNREGISTER_CLIENT", "Sub Group:g", ofGroup],
    ["UNREGISTER_CLIENT", "", { producerGroup: "p" }],
    ["UPDATE_CONSUMER_OFFSET", "Sub|Update Topic:t, Sub|Update Group:g", ofGroup],
    [
      "GET_CONSUME_STATS QUERY_CONSUME_QUEUE QUERY_CONSUME_TIME_SPAN",
      "Get Group:g, Get Topic:t, Get Topic:u, Get Topic:v",
      { ...ofGroup, topicList: "u;v" },
    ],
    ["GET_CONSUME_STATS", "Get Group:g", { consumerGroup: "g" }],
    ["QUERY_CONSUME_QUEUE GET_TOPIC_CONFIG", "Get Topic:t", { topic: "t" }],
    ["QUERY_TOPIC_CONSUME_BY_WHO GET_PARENT_TOPIC_INFO GET_LITE_TOPIC_INFO", "Get Topic:t, Get Cluster:c?", {
      topic: "t",
      parentTopic: "t",
    }],
    ["UPDATE_AND_CREATE_TOPIC_LIST", "Create Topic:t, Create Topic:u", {}, {
      topicConfigList: [{ topicName: "t" }, { topicName: "u" }],
    }],
    ["UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST", "Create Group:g, Create Group:h", {}, {
      groupConfigList: [{ groupName: "g" }, { groupName: "h" }],
    }],
    ["DELETE_SUBSCRIPTIONGROUP", "Delete Group:g", ofGroup],
    [
      "SET_MESSAGE_REQUEST_MODE",
      "Update Group:g or Update Cluster:c, Sub|Update Topic:t or Update Cluster:c",
      {},
      { consumerGroup: "g", topic: "t", mode: "POP" },
    ],
    ["UPDATE_BROKER_CONFIG", "Update Cluster:c", {}, "brokerPermission=4\n"],
    ["UPDATE_BROKER_CONFIG", "always super", {}, "brokerPermission=4\naccessDryRun=true"],
    ["UPDATE_BROKER_CONFIG", "always super", {}, "accessDryRun=true\nbrokerPermission=4"],
    ["UPDATE_BROKER_CONFIG UPDATE_QUOTA ASK_CATALOG", "always super"],
    [
      "REPORT_REFUSED_SENDS GET_RETAINED_SEGMENTS GET_LOG_BYTES GET_TABLE_FILE ASK_MQTT_MASTER COMMIT_JMS_TRANSACTION FIND_JMS_CONSUMED AUTO_CREATE_TOPIC",
      "super",
    ],
    ["MOVE_MQTT_SESSIONS", "Update Cluster:c"],
    ["GET_MQTT_COPIES", "Get Cluster:c"],
    ["EXCHANGE_BROKER_HA_INFO DISCONNECT_CLIENTS CUT_OVER_MIRROR", "Update Cluster:c"],
    ["GET_QUOTAS GET_ALL_CONSUMER_OFFSET GET_MIRRORS", "Get Cluster:c"],
    ["GET_QUOTAS GET_ALL_TOPIC_CONFIG", "Get Cluster:c, Get Cluster:c?", { [PARTIAL_FIELD]: "true" }],
    ["GET_QUOTAS", "Get Cluster:c", { [PARTIAL_FIELD]: "true", [KNOWN_VERSION_FIELD]: "1" }],
  ];
  for (const [names, text, fields, body] of cases) {
    assert.equal(needed(BROKER, names, fields, body), text, names);
  }
});

test("a place in the log needs the rights on the message there, and a super user if no queue has it", () => {
  const at = (message: ReturnType<MessageAt>) =>
    brokerNeeds("c", (offset) => offset === 7 ? message : undefined, () => false);
  const fields = {
    offset: "7",
    commitLogOffset: "7",
    group: "g",
    consumerGroup: "g",
    msgId: "7F00000100002A9F0000000000000007",
  };
  const names = [
    "VIEW_MESSAGE_BY_ID",
    "END_TRANSACTION",
    "RESUME_CHECK_HALF_MESSAGE",
    "CONSUME_MESSAGE_DIRECTLY",
    "CONSUMER_SEND_MSG_BACK",
  ];
  const all = (message: ReturnType<MessageAt>) => names.map((name) => needed(at(message), name, fields));
  assert.deepEqual(all({ topic: "SCHEDULE_TOPIC_XXXX", properties: "REAL_TOPIC\x01t\x02" }), [
    "Sub|Get Topic:t",
    "Pub Topic:t",
    "Update Topic:t",
    "Sub Group:g, Sub Topic:t",
    "Sub Group:g, Sub Topic:SCHEDULE_TOPIC_XXXX, Sub Topic:t",
  ]);
  assert.deepEqual(all("UNQUEUED"), ["super", "super", "super", "Sub Group:g, super", "super"]);
  assert.deepEqual(all(undefined), ["", "", "", "Sub Group:g", "Sub Group:g"]);
});

test("a mirror needs the right to send to each topic that it opens, and to move each group", () => {
  const beyondUpdate = (name: string, fields: Fields, body?: string | object) => {
    const [first, ...rest] = needed(BROKER, name, fields, body).split(", ");
    assert.equal(first, "Update Cluster:c");
    return rest;
  };
  const changing = (change: string | object) => beyondUpdate("UPDATE_MIRROR", {}, change);
  const streams = ["a", "a", "SCHEDULE_TOPIC_XXXX", "%RETRY%g_t"].map((topic) => ({
    topic,
    queueId: 0,
    from: 0,
    end: 0,
  }));
  assert.deepEqual(
    changing({ action: "open", streams, timeMs: 0, progress: { timerOffset: 0, timerReadMs: 0 } }),
    ["Pub Topic:a", "Sub Group:g_t", "Pub Topic:t"],
  );
  const groups = ["a", "%RETRY%g+b", "%RETRY%g"].map((topic) => ({ group: "g", topic }));
  assert.deepEqual(changing({ action: "introduce", groups }), [
    "Update Group:g",
    "Pub Topic:a",
    "Update Group:g",
    "Pub Topic:b",
    "Update Group:g",
  ]);
  assert.deepEqual([changing({ action: "leave" }), changing("not JSON")], [[], []]);
  for (const body of [undefined, "INNER_MQTT_TOPIC in no record"]) {
    assert.deepEqual(beyondUpdate("APPEND_MIRRORED", { topic: "a" }, body), ["Pub Topic:a"]);
  }
});

test("a question about a group or a message needs the rights on both, and one about all a listing's", () => {
  const ofGroup = { consumerGroup: "g", topic: "%RETRY%g+t" };
  const cases: [names: string, fields: Fields, needs: string][] = [
    ["GET_GROUP_STATUS GET_TOPIC_EXTRAS", {}, "Get Cluster:c"],
    ["GET_GROUP_STATUS FIND_JMS_HOLDERS", { consumerGroup: "g" }, "Get Group:g"],
    ["GET_GROUP_STATUS", ofGroup, "Get Group:g, Get Topic:t"],
    ["GET_TOPIC_EXTRAS GET_TOPIC_STORAGE", { topic: "t" }, "Get Topic:t"],
    ["PURGE_TOPIC", { topic: "t" }, "Delete Topic:t, Get Cluster:c?"],
    ["SET_MIRROR_OFFSETS", { topic: "t", target: "w" }, "Sub Group:CID_RMQ_SYS_READER_MIRROR_w, Sub Topic:t"],
    ["SKIP_MESSAGE DELETE_CONSUMER_OFFSETS", ofGroup, "Update Group:g, Update Topic:t"],
    ["LIST_SETTLED_LETTERS", ofGroup, "Sub|Get Topic:%DLQ%g or Get|Get Group:g"],
    ["DECIDE_ABANDONED", { topic: "t", action: "drop" }, "Update Topic:t"],
    ["DECIDE_ABANDONED", { topic: "t", action: "commit" }, "Update Topic:t, Pub Topic:t"],
    ["SETTLE_DEAD_LETTERS", { ...ofGroup, action: "drop" }, "Update Group:g"],
    [
      "SETTLE_DEAD_LETTERS",
      { ...ofGroup, action: "resend" },
      "Sub|Update Group:g, Sub|Update Topic:%DLQ%g or Get|Update Group:g, Sub|Update Topic:t",
    ],
    ["LOCATE_MESSAGES", {}, ""],
    ["LOCATE_MESSAGES LIST_WAITING_MESSAGES QUERY_MESSAGE", { topic: "t" }, "Sub|Get Topic:t"],
    [
      "LOCATE_MESSAGES LIST_WAITING_MESSAGES QUERY_MESSAGE",
      { topic: "SCHEDULE_TOPIC_XXXX" },
      "Sub|Sub Topic:SCHEDULE_TOPIC_XXXX",
    ],
  ];
  for (const [names, fields, text] of cases) assert.equal(needed(BROKER, names, fields), text, names);
  assert.deepEqual(
    BROKER.get(RequestCode.FIND_TRACE_EVENTS)!({}, null).map((
      { actions, isAnyResource },
    ) => [actions, isAnyResource]),
    [[["Sub", "Get"], true]],
  );
});

test("lists in a body, and fields that change a request's kind, are all checked", () => {
  const ofGroup = { group: "g", topic: "t" };
  const cases: [names: string, needs: string, fields: Fields, body?: object][] = [
    ["HEART_BEAT", "Sub Group:g, Sub Topic:t", {}, {
      clientID: "c",
      consumerDataSet: [{ groupName: "g", subscriptionDataSet: [{ topic: "t", subString: "*" }] }],
    }],
    ["LITE_SUBSCRIPTION_CTL", "Sub Group:g, Sub Topic:t", {}, {
      subscriptionSet: [{ ...ofGroup, action: "PARTIAL_ADD" }],
    }],
    ["DELETE_TOPIC_IN_BROKER_LIST", "Delete Topic:t, Delete Topic:u", {}, { topicList: ["t", "u"] }],
    ["DELETE_SUBSCRIPTION_GROUP_LIST", "Delete Group:g, Delete Group:h", {}, { groupNameList: ["g", "h"] }],
    ["UPDATE_AND_CREATE_SUBSCRIPTIONGROUP", "Create Group:g", {}, { groupName: "g" }],
    ["KICK_MQTT_SESSION", `Update Group:${mqttGroupOf("i")} or Update Cluster:c`, { clientId: "i" }],
    ["EXCHANGE_BROKER_HA_INFO", "super", { masterHaAddress: "a:1" }],
    ["CONSUMER_SEND_MSG_BACK", "Sub Group:g_t, Pub|Sub Topic:t, Sub Topic:u", {
      group: "g_t",
      offset: "0",
      queueOffset: "0",
      originTopic: "u",
    }],
  ];
  for (const [names, text, fields, body] of cases) {
    assert.equal(needed(BROKER, names, fields, body), text, names);
  }
  assert.equal(needed(BROKER, "UPDATE_BROKER_CONFIG", {}, "brokerPermission=6"), "Update Cluster:c");
  assert.equal(
    needed(nameServerNeeds(), "GET_KV_CONFIG GET_KVLIST_BY_NAMESPACE PUT_KV_CONFIG DELETE_KV_CONFIG", {
      namespace: CONFIG_BUNDLES_NAMESPACE,
    }),
    "super",
  );
});
