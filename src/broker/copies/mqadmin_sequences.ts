// SPDX-License-Identifier: Apache-2.0
/**
 * Two commands of Apache's mqadmin know nothing of copies, and consist of plain requests. Their sequence on one
 * connection shows what is meant:
 *
 * - `deleteSubGroup` deletes a group `a_b` and then `%RETRY%a_b`, which may hold the POP retries of a group `a`.
 * - `cloneGroupOffset` reads all offsets of one group and commits them for another, even those of its retry topics.
 */
import { type Need, onTopic } from "../../access/access.ts";
import { deleteGroupRequest } from "../../protocol/headers/admin_group.ts";
import { consumeStatsRequest } from "../../protocol/headers/admin_offset.ts";
import { isRetryTopicOf, isSharedRetryTopic } from "../../protocol/message/copies.ts";
import { retryTopicOf } from "../../protocol/message/retry_topic.ts";
import { broadcasts } from "../../protocol/broadcast.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Connection } from "../../remoting/connection.ts";
import type { Handler, Request } from "../../remoting/request.ts";
import { cloneCopies } from "./clone.ts";
import type { CopyParts } from "./parts.ts";

type Handlers = Map<number, Handler>;
/** See `Gate.allows`. */
type Allows = (request: Request, needs: readonly Need[]) => boolean;

/** Replaces the handlers of these requests with ones that follow the sequences. */
export function followMqadmin(parts: CopyParts, handlers: Handlers, allows: Allows): void {
  followGroupDeletions(parts, handlers);
  followClones(parts, handlers, allows);
}

function followGroupDeletions({ groups, offsets }: CopyParts, handlers: Handlers): void {
  const known = {
    hasGroup: (name: string) => groups.has(name),
    groupsOf: (topic: string) => offsets.groupsOf(topic),
  };
  const lastDeleted = new WeakMap<Connection, string>();
  wrap(handlers, RequestCode.DELETE_SUBSCRIPTIONGROUP, (request, serve) => {
    lastDeleted.set(request.connection, deleteGroupRequest.decode(request.fields).groupName);
    return serve(request);
  });
  wrap(handlers, RequestCode.DELETE_TOPIC_IN_BROKER, (request, serve) => {
    const group = lastDeleted.get(request.connection);
    if (group === undefined || request.fields?.topic !== retryTopicOf(group)) return serve(request);
    lastDeleted.delete(request.connection);
    if (!isSharedRetryTopic(retryTopicOf(group), group, known)) return serve(request);
    return {
      code: ResponseCode.SUCCESS,
      remark: "the topic stays, because it holds another group's retries",
    };
  });
}

function followClones(parts: CopyParts, handlers: Handlers, allows: Allows): void {
  const { groups, offsets, clients } = parts;
  const lastRead = new WeakMap<Connection, { readonly from: string; readonly clones: Set<string> }>();
  wrap(handlers, RequestCode.GET_CONSUME_STATS, (request, serve) => {
    const { consumerGroup, topic } = consumeStatsRequest.decode(request.fields);
    if (topic === "") lastRead.set(request.connection, { from: consumerGroup, clones: new Set() });
    return serve(request);
  });
  wrap(handlers, RequestCode.UPDATE_CONSUMER_OFFSET, (request, serve) => {
    const read = lastRead.get(request.connection);
    if (read === undefined) return serve(request);
    const { from, clones } = read;
    const { consumerGroup: to = "", topic = "" } = request.fields ?? {};
    const isClone = isRetryTopicOf(topic, from) && !isRetryTopicOf(topic, to) && groups.has(to) &&
      !broadcasts(groups.get(to)) && !clients.consumerGroup(to)?.hasConnection(request.connection.id);
    if (!isClone) return serve(request);
    // The offset itself would only show as lag that never ends.
    const done = { code: ResponseCode.SUCCESS };
    if (clones.has(to)) return done;
    clones.add(to);
    const topics = offsets.topicsOf(from).filter((name) =>
      !isRetryTopicOf(name, from) && allows(request, [onTopic(name, "Sub", "Update")])
    );
    return cloneCopies(parts, from, to, new Set(topics)).then(() => done);
  });
}

function wrap(
  handlers: Handlers,
  code: number,
  handler: (request: Request, serve: Handler) => ReturnType<Handler>,
): void {
  const serve = handlers.get(code)!;
  handlers.set(code, (request) => handler(request, serve));
}
