// SPDX-License-Identifier: Apache-2.0
/** Completes "keep until consumed" with what the tables don't tell, or the tier can't keep. Also runs on slaves. */
import { getLogger } from "@logtape/logtape";
import { messageOf } from "../../base/message_of.ts";
import { isLightName } from "../../protocol/topic_name.ts";
import type { BrokerContext } from "../context.ts";
import { firstOpenLetter } from "./dead_letters.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { commitMqttOffsets } from "./service_readers.ts";

const logger = getLogger(["rmq", "broker"]);

export function startKeeping(
  diagnostics: Diagnostics,
  { onStop, mqttMaster }: Pick<BrokerContext, "onStop" | "mqttMaster">,
): void {
  const { clock, settings, store, keep, decisions, isSlave } = diagnostics;
  keep.firstOpenLetter = (topic, queueId) => firstOpenLetter(diagnostics, topic, queueId);
  let updating: Promise<void> | undefined;
  const timer = clock.every(settings().cleanIntervalMs, () => {
    if (!keep.keepsAny() && !store.tiers?.archive.holds.isActive) return;
    updating ??= decisions.update().then(() =>
      isSlave ? undefined : commitMqttOffsets(diagnostics, mqttMaster)
    )
      .catch((error) =>
        logger.debug("finished messages may stay for longer: {problem}", { problem: messageOf(error) })
      )
      .finally(() => {
        updating = undefined;
      });
  });
  onStop(() => {
    timer.cancel();
    return updating;
  });
  store.holders.add({
    name: "unconsumed messages of lite topics and light queues",
    isPerMember: true,
    firstNeededOffset: (isEarly) =>
      isEarly && settings().keepUntilConsumed ? firstLightOffset(diagnostics) : Infinity,
  });
}

/** Light queues are read only from the log. They keep their files until these expire, but no longer. */
function firstLightOffset({ store, keep }: Diagnostics): number {
  const oldestEnd = store.minPhysicalOffset + store.logFileBytes;
  const needsOldest = store.topics().some((topic) =>
    isLightName(topic) && store.logOffsetFrom(topic, 0, keep.firstUnconsumed(topic, 0)) < oldestEnd
  );
  return needsOldest ? store.minPhysicalOffset : oldestEnd;
}
