// SPDX-License-Identifier: Apache-2.0
import type { NameServerSettings } from "../../config/name_server_settings.ts";
import { hasUnit, hasUnitSub } from "../../protocol/bodies/topic_config.ts";
import { encodeTopicList } from "../../protocol/bodies/topic_list.ts";
import { decodeTopicRoute } from "../../protocol/bodies/topic_route.ts";
import {
  deleteTopicRequest,
  registerTopicRequest,
  topicsByClusterRequest,
} from "../../protocol/headers/name_server.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Response } from "../../remoting/command.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { Handler, HandlerTable, Request } from "../../remoting/request.ts";
import type { RouteTable } from "../route_table.ts";
import type { ChangeQueue } from "../change_queue.ts";

type TopicListSettings = Pick<NameServerSettings, "allTopicList" | "topicLists">;

const DONE: Response = { code: ResponseCode.SUCCESS };

/** Lists, registers and deletes topics. */
export function topicHandlers(
  routes: RouteTable,
  changes: ChangeQueue,
  settings: () => TopicListSettings,
): HandlerTable {
  function handleAllTopics(request: Request): Response {
    if (!settings().allTopicList) throw disabled();
    return shownOf(routes.topics(), request);
  }

  function handleTopicsByCluster(request: Request): Response {
    if (!settings().topicLists) throw disabled();
    const { cluster } = topicsByClusterRequest.decode(request.fields);
    return shownOf(routes.topicsOfCluster(cluster), request);
  }

  /** Returns the reserved topic names, and a broker that can list more. */
  function handleSystemTopics(): Response {
    const { brokerAddrTable, clusterAddrTable } = routes.clusterInfo();
    const [group] = brokerAddrTable.values();
    const [brokerAddr] = group?.brokerAddrs.values() ?? [];
    return listOf(new Set([...clusterAddrTable.keys(), ...brokerAddrTable.keys()]), brokerAddr);
  }

  function handleTopicsByFlags(predicate: (topicSysFlag: number) => boolean): Handler {
    return (request) => {
      if (!settings().topicLists) throw disabled();
      return shownOf(routes.topicsByFlags(predicate), request);
    };
  }

  /** Succeeds even if the topic is rejected, since the broker's next full registration includes it. */
  function handleRegisterTopic(request: Request): Response {
    const { topic } = registerTopicRequest.decode(request.fields);
    routes.addTopic(topic, decodeTopicRoute(request.body).queueDatas);
    return DONE;
  }

  function handleDeleteTopic(request: Request): Response {
    const { topic, clusterName } = deleteTopicRequest.decode(request.fields);
    routes.removeTopic(topic, clusterName || undefined);
    return DONE;
  }

  return new Map<number, Handler>([
    [RequestCode.GET_ALL_TOPIC_LIST_FROM_NAMESERVER, handleAllTopics],
    [RequestCode.GET_TOPICS_BY_CLUSTER, handleTopicsByCluster],
    [RequestCode.GET_SYSTEM_TOPIC_LIST_FROM_NS, handleSystemTopics],
    [RequestCode.GET_UNIT_TOPIC_LIST, handleTopicsByFlags(hasUnit)],
    [RequestCode.GET_HAS_UNIT_SUB_TOPIC_LIST, handleTopicsByFlags(hasUnitSub)],
    [
      RequestCode.GET_HAS_UNIT_SUB_UNUNIT_TOPIC_LIST,
      handleTopicsByFlags((flag) => hasUnitSub(flag) && !hasUnit(flag)),
    ],
    [RequestCode.REGISTER_TOPIC_IN_NAMESRV, changes.inOrder(handleRegisterTopic)],
    [RequestCode.DELETE_TOPIC_IN_NAMESRV, changes.inOrder(handleDeleteTopic)],
  ]);
}

function shownOf(topics: Iterable<string>, { visibility }: Request): Response {
  return listOf([...topics].filter(visibility.showsTopic));
}

function listOf(topicList: Iterable<string>, brokerAddr?: string): Response {
  return { code: ResponseCode.SUCCESS, body: encodeTopicList({ topicList, brokerAddr }) };
}

function disabled(): ResponseError {
  return new ResponseError(ResponseCode.SYSTEM_ERROR, "disable");
}
