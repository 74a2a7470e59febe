// SPDX-License-Identifier: Apache-2.0
import type { Clock } from "../../base/loop/clock.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { decodeRecords } from "../../protocol/message/records.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { StoredHost } from "../../store/types.ts";
import type { Clients } from "../clients/clients.ts";
import type { Durability } from "../durability/durability.ts";
import type { Groups } from "../groups/groups.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import type { PopConsumption } from "../pop/consumption.ts";
import type { Statistics } from "../stats/statistics.ts";
import type { Topics } from "../topics/topics.ts";
import { type MirrorRows, notYet } from "./rows.ts";

export interface MirrorParts {
  readonly settings: () => BrokerSettings;
  readonly clock: Clock;
  readonly storeHost: StoredHost;
  readonly store: MessageStore;
  readonly durability: Durability;
  readonly requireMembers: (() => void) | undefined;
  readonly topics: Topics;
  readonly groups: Groups;
  readonly offsets: ConsumerOffsets;
  readonly clients: Clients;
  readonly pop: PopConsumption;
  readonly statistics: Statistics;
  readonly rows: MirrorRows;
}

/** The records of a queue from `from` to `end`, without expired ones. @throws ResponseError if some can't be read yet */
export async function* recordsOf(
  { store }: MirrorParts,
  { topic, queueId }: { topic: string; queueId: number },
  from: number,
  end: number,
  maxCount = 32,
): AsyncGenerator<MessageRecord> {
  for (let offset = Math.max(from, store.minOffset(topic, queueId)); offset < end;) {
    const { records, nextBeginOffset } = await store.getMessages(topic, queueId, offset, { maxCount });
    if (nextBeginOffset <= offset) throw notYet();
    yield* decodeRecords(records).filter(({ queueOffset }) => queueOffset < end);
    offset = nextBeginOffset;
  }
}
