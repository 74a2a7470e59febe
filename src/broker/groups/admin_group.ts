// SPDX-License-Identifier: Apache-2.0
/** Admin requests for consumer groups. [RMQ AdminBrokerProcessor] */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { decodeGroupDeletions } from "../../protocol/bodies/deletions.ts";
import {
  decodeGroupConfig,
  decodeGroupConfigList,
  encodeGroupConfig,
  type GroupConfig,
  groupTableToJson,
} from "../../protocol/bodies/subscription_group.ts";
import {
  allGroupConfigRequest,
  allGroupConfigResponse,
  deleteGroupRequest,
  earlyConsumerRequest,
  groupForbiddenRequest,
  groupRequest,
  receivedTopicRequest,
} from "../../protocol/headers/admin_group.ts";
import { tableChangesRequest } from "../../protocol/headers/member.ts";
import { encodeJson } from "../../protocol/java_json.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Response } from "../../remoting/command.ts";
import { formatAddress } from "../../remoting/connection.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { Request, ReturningHandler } from "../../remoting/request.ts";
import { metadataPage } from "../state/metadata_page.ts";
import { rowsNamed } from "../state/recent_changes.ts";
import { slicedJsonResponse } from "../state/text_parts.ts";
import { requireGroupName } from "../../protocol/topic_name.ts";
import { MAX_QUEUE_COUNT } from "../topics/admin_topic.ts";
import type { Groups } from "./groups.ts";

const logger = getLogger(["rmq", "broker"]);

/** The catalog's part in the changes of groups. Both reject with ResponseError. */
export interface SharedGroups {
  /** Changes the groups that all sets share. @returns the others */
  putGroups(request: Request, configs: readonly GroupConfig[]): Promise<GroupConfig[]>;
  dropGroups(request: Request, groups: readonly string[]): Promise<void>;
}

type Outcome = Response | Promise<Response>;

export interface AdminGroupOptions {
  clock: Clock;
  groups: Groups;
  shared?: SharedGroups | undefined;
  removeOffsets: (group: string) => void;
  beforeReceive?: (topic: string, group: string) => void;
  noteEarlyConsumer?: (group: string, pushClientId: string) => void;
  removeStatistics: (group: string) => void;
  /** Groups per page of a paged response; undefined disables paging. */
  metadataPageCount: () => number | undefined;
}

export function adminGroupHandlers(options: AdminGroupOptions): [number, ReturningHandler][] {
  return [
    [
      RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP,
      (request) => update(options, request, [decodeGroupConfig(request.body)]),
    ],
    [
      RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST,
      (request) => update(options, request, decodeGroupConfigList(request.body)),
    ],
    [RequestCode.GET_ALL_SUBSCRIPTIONGROUP_CONFIG, (request) => allGroupConfig(options, request)],
    [RequestCode.GET_SUBSCRIPTIONGROUP_CONFIG, (request) => getGroupConfig(options, request)],
    [RequestCode.DELETE_SUBSCRIPTIONGROUP, (request) => {
      const { groupName, cleanOffset } = deleteGroupRequest.decode(request.fields);
      return deleteGroups(options, request, { groupNames: [groupName], cleanOffset });
    }],
    [
      RequestCode.DELETE_SUBSCRIPTION_GROUP_LIST,
      (request) => deleteGroups(options, request, decodeGroupDeletions(request.body)),
    ],
    [RequestCode.UPDATE_AND_GET_GROUP_FORBIDDEN, (request) => forbid(options, request)],
  ];
}

const SUCCESS: Response = { code: ResponseCode.SUCCESS };

function update(
  { groups, shared }: AdminGroupOptions,
  request: Request,
  configs: readonly GroupConfig[],
): Outcome {
  for (const { groupName, retryQueueNums } of configs) {
    requireGroupName(groupName);
    if (retryQueueNums > MAX_QUEUE_COUNT) {
      throw new ResponseError(
        ResponseCode.INVALID_PARAMETER,
        `The group ${groupName} can't have ${retryQueueNums} retry queues, at most ${MAX_QUEUE_COUNT}.`,
      );
    }
  }
  const changeHere = (own: readonly GroupConfig[]) => {
    groups.update(...own);
    logger.info("groups {names} updated by {peer}", {
      names: configs.map(({ groupName }) => groupName),
      peer: formatAddress(request.connection.remote),
    });
    return SUCCESS;
  };
  return shared?.putGroups(request, configs).then(changeHere) ?? changeHere(configs);
}

async function allGroupConfig(
  { clock, groups, metadataPageCount }: AdminGroupOptions,
  request: Request,
): Promise<Response> {
  const { groupSeq, dataVersion, maxGroupNum } = allGroupConfigRequest.decode(request.fields);
  const { table } = groups;
  const asked = { from: groupSeq, dataVersion, maxCount: maxGroupNum };
  const { isWhole, showsGroup } = request.visibility;
  const shows = isWhole ? undefined : showsGroup;
  const changes = tableChangesRequest.decode(request.fields);
  const changedNames = isWhole ? groups.recentChanges.askedBy(changes) : undefined;
  const { page, totalCount } = changedNames
    ? { page: rowsNamed(table.groups, changedNames), totalCount: table.groups.size }
    : metadataPage(table.groups, table.dataVersion, asked, metadataPageCount(), shows);
  const forbidden = page === table.groups
    ? table.forbidden
    : rowsNamed(table.forbidden, changedNames ?? [...page.keys()]);
  return {
    code: ResponseCode.SUCCESS,
    fields: allGroupConfigResponse.encode({ totalGroupNum: totalCount }),
    body: await slicedJsonResponse(clock, {
      ...isWhole && changes.changeCursor !== undefined &&
        { changeCursor: groups.recentChanges.cursor, changedNames },
      ...groupTableToJson({ dataVersion: table.dataVersion, groups: page, forbidden }),
    }),
  };
}

function getGroupConfig(options: AdminGroupOptions, request: Request): Response {
  const { groups, beforeReceive, noteEarlyConsumer } = options;
  const { group } = groupRequest.decode(request.fields);
  const { receivedTopic } = receivedTopicRequest.decode(request.fields);
  if (receivedTopic !== undefined) beforeReceive?.(receivedTopic, group);
  const config = groups.find(group);
  if (config === undefined) {
    throw new ResponseError(
      ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST,
      `No group in this broker. group: ${group}`,
    );
  }
  const { isEarly, pushClientId } = earlyConsumerRequest.decode(request.fields);
  if (isEarly) noteEarlyConsumer?.(group, pushClientId);
  return { code: ResponseCode.SUCCESS, body: encodeGroupConfig(config) };
}

/** Succeeds for an unknown group too, and removes the offsets that an earlier attempt left. */
function deleteGroups(
  options: AdminGroupOptions,
  request: Request,
  { groupNames, cleanOffset }: ReturnType<typeof decodeGroupDeletions>,
): Outcome {
  const deleteHere = () => {
    for (const group of groupNames) {
      options.groups.delete(group);
      if (cleanOffset) options.removeOffsets(group);
      options.removeStatistics(group);
      logger.info("group {group} deleted by {peer}", {
        group,
        peer: formatAddress(request.connection.remote),
      });
    }
    return SUCCESS;
  };
  return options.shared?.dropGroups(request, groupNames).then(deleteHere) ?? deleteHere();
}

function forbid({ groups }: AdminGroupOptions, request: Request): Response {
  const { group, topic, readable } = groupForbiddenRequest.decode(request.fields);
  if (readable !== undefined) {
    requireGroupName(group);
    groups.setReadForbidden(group, topic, !readable);
  }
  return {
    code: ResponseCode.SUCCESS,
    body: encodeJson({ group, readable: !groups.isReadForbidden(group, topic), topic }),
  };
}
