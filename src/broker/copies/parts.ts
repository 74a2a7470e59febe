// SPDX-License-Identifier: Apache-2.0
/**
 * This folder keeps a group's unfinished copies (`protocol/message/copies.ts`) through what operators and
 * applications do to the group. A copy is never changed in place: it is stored again, and then passed.
 */
import type { Clock } from "../../base/loop/clock.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { StoredHost } from "../../store/types.ts";
import type { Clients } from "../clients/clients.ts";
import type { Groups } from "../groups/groups.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import type { PopConsumption } from "../pop/consumption.ts";
import type { DelayDelivery } from "../schedule/delay_delivery.ts";
import type { Timers } from "../schedule/timers.ts";
import type { Statistics } from "../stats/statistics.ts";
import type { DeletedTopics } from "../topics/deleted_topics.ts";
import type { Topics } from "../topics/topics.ts";

export interface CopyParts {
  readonly clock: Clock;
  readonly store: MessageStore;
  readonly storeHost: StoredHost;
  readonly topics: Topics;
  readonly deletedTopics: Pick<DeletedTopics, "ends">;
  readonly groups: Groups;
  readonly offsets: ConsumerOffsets;
  readonly clients: Clients;
  readonly statistics: Statistics;
  readonly delay: Pick<DelayDelivery, "progress">;
  readonly timers: Pick<Timers, "unitsInWheel">;
  readonly pop: PopConsumption;
  readonly settings: () => BrokerSettings;
}
