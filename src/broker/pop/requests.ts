// SPDX-License-Identifier: Apache-2.0
/** The operations and remoting handlers of POP consumption. */
import type { Clock } from "../../base/loop/clock.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import type { LateAck } from "../../protocol/bodies/batch_ack.ts";
import type { ChangeInvisibleTimeRequest, PopRequest } from "../../protocol/headers/pop.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import type { Handler } from "../../remoting/request.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { type Operation, operationOf } from "../call.ts";
import type { Clients } from "../clients/clients.ts";
import { requestModeHandlers } from "../clients/request_mode_requests.ts";
import type { ConsumerFilters } from "../filter/consumer_filters.ts";
import type { Groups } from "../groups/groups.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import type { Topics } from "../topics/topics.ts";
import { ack, type AckRequest, batchAck, type BatchAcks, popAckHandlers } from "./ack_message.ts";
import {
  changeInvisibleTime,
  type InvisibleTimeResult,
  popInvisibleTimeHandlers,
} from "./change_invisible_time.ts";
import type { PopConsumption } from "./consumption.ts";
import { exportPending } from "./export_pending.ts";
import { listPending } from "./list_pending.ts";
import { popLookHandlers } from "./peek_and_notify.ts";
import { popHandlers, popOperation, type PopResult } from "./pop_message.ts";

export interface PopParts {
  pop: PopConsumption;
  clock: Clock;
  store: MessageStore;
  topics: Topics;
  groups: Groups;
  offsets: ConsumerOffsets;
  clients: Clients;
  filters: Pick<ConsumerFilters, "filterOf">;
  settings: () => BrokerSettings;
}

/** Like pulls, these are not served on the VIP port, which is for sends and administration. */
export const POPS_NOT_ON_VIP_PORT: readonly number[] = [
  RequestCode.POP_MESSAGE,
  RequestCode.PEEK_MESSAGE,
  RequestCode.NOTIFICATION,
  RequestCode.POLLING_INFO,
];

export interface PopOperations {
  readonly pop: Operation<PopRequest, PopResult>;
  readonly ack: Operation<AckRequest, void>;
  readonly batchAck: Operation<BatchAcks, readonly LateAck[]>;
  readonly changeInvisibleTime: Operation<ChangeInvisibleTimeRequest, InvisibleTimeResult>;
}

export function popOperations(parts: PopParts): PopOperations {
  const { reader, hold, cursors, starts, definitions, members, modes } = parts.pop;
  const isPaused = () => parts.pop.isPaused;
  return {
    pop: popOperation({
      groups: parts.groups,
      clients: parts.clients,
      filters: parts.filters,
      settings: parts.settings,
      topics: parts.topics,
      store: parts.store,
      clock: parts.clock,
      offsets: parts.offsets,
      reader,
      lone: parts.pop.lone,
      hold,
      cursors,
      starts,
      definitions,
      members,
      modes,
      isPaused,
    }),
    ack: operationOf(parts, ack),
    batchAck: operationOf(parts, batchAck),
    changeInvisibleTime: operationOf(parts, changeInvisibleTime),
  };
}

export function popConsumptionHandlers(
  parts: PopParts,
  operations = popOperations(parts),
): [number, Handler][] {
  const { reader, cursors, hold, notifications, modes, members } = parts.pop;
  return [
    ...popHandlers(operations.pop),
    ...popAckHandlers(operations.ack, operations.batchAck),
    ...popInvisibleTimeHandlers(operations.changeInvisibleTime),
    ...popLookHandlers({
      groups: parts.groups,
      store: parts.store,
      filters: parts.filters,
      settings: parts.settings,
      topics: parts.topics,
      clock: parts.clock,
      offsets: parts.offsets,
      reader,
      cursors,
      members,
      pops: hold,
      notifications,
    }),
    ...requestModeHandlers({ topics: parts.topics, groups: parts.groups, modes }),
    [
      RequestCode.LIST_PENDING_MESSAGES,
      (request) =>
        listPending(
          { clock: parts.clock, store: parts.store, offsets: parts.offsets, cursors, members },
          request,
        ),
    ],
    [RequestCode.POP_ROLLBACK, () => exportPending(parts)],
  ];
}
