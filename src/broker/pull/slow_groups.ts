// SPDX-License-Identifier: Apache-2.0
/** Disables online groups that read too far behind the end of the log. [RMQ BrokerController.protectBroker] */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { eachSliced } from "../../base/loop/slices.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { isSystemGroup } from "../../protocol/topic_name.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { Clients } from "../clients/clients.ts";
import type { Groups } from "../groups/groups.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import type { Topics } from "../topics/topics.ts";

const logger = getLogger(["rmq", "broker"]);

const INTERVAL_MS = 180_000;

export interface SlowGroupsParts {
  store: Pick<MessageStore, "queueEntry" | "minOffset" | "maxOffset" | "writtenOffset" | "minPhysicalOffset">;
  clients: Pick<Clients, "consumerGroups">;
  groups: Pick<Groups, "table" | "update">;
  topics: Pick<Topics, "get">;
  offsets: Pick<ConsumerOffsets, "query" | "pulled">;
}

export interface SlowGroupsOptions extends SlowGroupsParts {
  clock: Clock;
  settings: () => Pick<BrokerSettings, "disablesSlowGroups" | "maxFallBehindBytes">;
}

/** @returns a function that stops the checks */
export function watchSlowGroups(options: SlowGroupsOptions): () => void {
  const { clock, clients, settings } = options;
  let isStopped = false;
  const timer = clock.every(INTERVAL_MS, () => {
    if (!settings().disablesSlowGroups) return;
    const subscribed = [...clients.consumerGroups()].flatMap(({ name, subscriptions }) =>
      isSystemGroup(name) ? [] : [...subscriptions.keys()].map((topic) => [name, topic])
    );
    void eachSliced(clock, subscribed, ([group, topic]) => {
      try {
        if (!isStopped) disableIfSlow(options, group, topic);
      } catch (error) {
        logger.error("can't check how far {group} is behind in {topic}: {error}", { group, topic, error });
      }
    });
  });
  return () => {
    isStopped = true;
    timer.cancel();
  };
}

function disableIfSlow(options: SlowGroupsOptions, group: string, topic: string): void {
  const { groups, topics, settings } = options;
  const config = groups.table.groups.get(group);
  if (!config?.consumeEnable) return;
  const queueCount = topics.get(topic)?.readQueueNums ?? 0;
  for (let queueId = 0; queueId < queueCount; queueId++) {
    const bytes = bytesBehind(options, group, topic, queueId);
    if (bytes <= settings().maxFallBehindBytes) continue;
    groups.update({ ...config, consumeEnable: false, attributes: new Map() });
    return logger.warn(
      "the group {group} is disabled: it reads {topic} {bytes} bytes behind the end of the log, which is more " +
        "than consumerFallbehindThreshold. Reset its offsets or raise the threshold, then enable it again",
      { group, topic, bytes },
    );
  }
}

/** The distance from the next message that the group will read to the end of the log. */
function bytesBehind(
  { store, offsets }: SlowGroupsParts,
  group: string,
  topic: string,
  queueId: number,
): number {
  const reached = Math.max(offsets.pulled(group, topic, queueId), offsets.query(group, topic, queueId));
  const next = Math.max(reached, store.minOffset(topic, queueId));
  if (reached < 0 || next >= store.maxOffset(topic, queueId)) return 0;
  // Tiered and compacted messages have no entry.
  return store.writtenOffset -
    (store.queueEntry(topic, queueId, next)?.physicalOffset ?? store.minPhysicalOffset);
}
