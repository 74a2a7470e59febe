// SPDX-License-Identifier: Apache-2.0
import type { Quotas } from "../../access/quotas/quotas.ts";
import type { Clock } from "../../base/loop/clock.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { Clients } from "../clients/clients.ts";
import type { Groups } from "../groups/groups.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import type { PopConsumption } from "../pop/consumption.ts";
import type { DeletedTopics } from "../topics/deleted_topics.ts";
import type { Topics } from "../topics/topics.ts";

/** The parts of the broker that lite topics use. */
export interface LiteOptions {
  readonly clock: Clock;
  readonly settings: () => BrokerSettings;
  readonly store: MessageStore;
  readonly topics: Topics;
  readonly groups: Groups;
  readonly offsets: ConsumerOffsets;
  readonly deletedTopics: DeletedTopics;
  readonly clients: Pick<Clients, "consumerGroup">;
  readonly pop: PopConsumption;
  readonly quotas?: Quotas;
}
