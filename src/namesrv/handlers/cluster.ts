// SPDX-License-Identifier: Apache-2.0
import { OWN_BUILD } from "../../base/own_build.ts";
import { ABSENT_FIELD, forgetBrokerRequest } from "../../protocol/bodies/absent_brokers.ts";
import { encodeBrokerMemberGroup } from "../../protocol/bodies/broker_member_group.ts";
import { CATALOG_SET_FIELD } from "../../protocol/bodies/catalog.ts";
import { encodeClusterInfo } from "../../protocol/bodies/cluster_info.ts";
import { memberGroupRequest } from "../../protocol/headers/name_server.ts";
import { encodeJson } from "../../protocol/java_json.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Response } from "../../remoting/command.ts";
import type { Handler, HandlerTable, Request } from "../../remoting/request.ts";
import type { Roster } from "../roster.ts";
import type { RouteTable } from "../route_table.ts";

/** Cluster membership. Every 5.x broker requests it every five seconds. */
export function clusterHandlers(routes: RouteTable, roster: Roster, catalogSet?: string): HandlerTable {
  function handleClusterInfo(request: Request): Response {
    if (request.fields?.[ABSENT_FIELD] === "true") {
      const { version, commit } = OWN_BUILD;
      const fields = {
        rmqVersion: version,
        ...commit !== undefined && { rmqCommit: commit },
        ...catalogSet !== undefined && { [CATALOG_SET_FIELD]: catalogSet },
      };
      return { code: ResponseCode.SUCCESS, fields, body: encodeJson({ brokers: roster.absent() }) };
    }
    return { code: ResponseCode.SUCCESS, body: encodeClusterInfo(routes.clusterInfo()) };
  }

  function handleMemberGroup(request: Request): Response {
    const { clusterName: cluster, brokerName } = memberGroupRequest.decode(request.fields);
    const brokerAddrs = routes.members(brokerName);
    return {
      code: ResponseCode.SUCCESS,
      body: encodeBrokerMemberGroup({ cluster, brokerName, brokerAddrs }),
    };
  }

  function handleForget(request: Request): Response {
    const { brokerName, brokerAddr } = forgetBrokerRequest.decode(request.fields);
    roster.forget(brokerName, brokerAddr);
    return { code: ResponseCode.SUCCESS };
  }

  return new Map<number, Handler>([
    [RequestCode.GET_BROKER_CLUSTER_INFO, handleClusterInfo],
    [RequestCode.GET_BROKER_MEMBER_GROUP, handleMemberGroup],
    [RequestCode.FORGET_BROKER, handleForget],
  ]);
}
