// SPDX-License-Identifier: Apache-2.0
/** The rights to ask about groups and messages, and to decide about single messages. */
import type { Action } from "../../protocol/bodies/users.ts";
import type { Fields } from "../../protocol/header.ts";
import { mirrorReaderOf } from "../../protocol/keep.ts";
import { encodeProperties, Property } from "../../protocol/message/properties.ts";
import { dlqTopicOf, normalTopicOf } from "../../protocol/message/retry_topic.ts";
import { ANY_TOPIC, onGroup, onTopic } from "../access.ts";
import { type ConsumesTopic, onMessage, onMessagesOf } from "../copies.ts";
import type { NeedsByName } from "./needs.ts";
import { listing, narrowing } from "./visibility.ts";

export function diagnosticsNeeds(cluster: string, consumes: ConsumesTopic): NeedsByName {
  const list = listing(cluster);
  const likeReset = ({ consumerGroup = "", topic = "" }: Partial<Fields>) => [
    onGroup(consumerGroup, "Update"),
    onTopic(normalTopicOf(topic, consumerGroup), "Update"),
  ];
  return {
    GET_GROUP_STATUS: (fields) => {
      const { consumerGroup, topic } = fields;
      if (!consumerGroup) return list(fields);
      return [
        onGroup(consumerGroup, "Get"),
        ...topic ? [onTopic(normalTopicOf(topic, consumerGroup), "Get")] : [],
      ];
    },
    FIND_JMS_HOLDERS: ({ consumerGroup = "" }) => [onGroup(consumerGroup, "Get")],
    GET_TOPIC_EXTRAS: (fields) => fields.topic ? [onTopic(fields.topic, "Get")] : list(fields),
    GET_TOPIC_STORAGE: ({ topic = "" }) => [onTopic(topic, "Get")],
    PURGE_TOPIC: ({ topic = "" }) => [onTopic(topic, "Delete"), narrowing(cluster)],
    // Like a consumer's commit.
    SET_MIRROR_OFFSETS: (
      { target = "", topic = "" },
    ) => [onGroup(mirrorReaderOf(target), "Sub"), onTopic(topic, "Sub")],
    SKIP_MESSAGE: likeReset,
    DELETE_CONSUMER_OFFSETS: likeReset,
    LIST_SETTLED_LETTERS: ({ consumerGroup = "" }) => [onTopic(dlqTopicOf(consumerGroup), "Sub", "Get")],
    // A consumer could send the copy itself. The handler checks that the letters come from `topic`.
    SETTLE_DEAD_LETTERS({ consumerGroup = "", topic, action }) {
      if (action === "drop") return [onGroup(consumerGroup, "Update")];
      const actions: Action[] = ["Sub", "Update"];
      const properties = topic ? encodeProperties(new Map([[Property.RETRY_TOPIC, topic]])) : "";
      const letter = { topic: dlqTopicOf(consumerGroup), properties };
      return [onGroup(consumerGroup, ...actions), ...onMessage(letter, actions, consumes)];
    },
    DECIDE_ABANDONED: (
      { topic = "", action },
    ) => [onTopic(topic, "Update"), ...action === "commit" ? [onTopic(topic, "Pub")] : []],
    // These two handlers leave out the messages and groups that the user may not see.
    LOCATE_MESSAGES: ({ topic }) => topic ? [onMessagesOf(topic, ["Sub", "Get"])] : [],
    FIND_TRACE_EVENTS: () => [{ ...ANY_TOPIC, actions: ["Sub", "Get"], isAnyResource: true }],
    LIST_WAITING_MESSAGES: ({ topic = "" }) => [onMessagesOf(topic, ["Sub", "Get"])],
  };
}
