// SPDX-License-Identifier: Apache-2.0
import { isJmsGroup } from "./jms_groups.ts";
import { mqttNameOf } from "./mqtt_groups.ts";
import { BENCH_GROUP_PREFIX, isLightName, isSystemGroup, PROBE_TOPIC } from "./topic_name.ts";

/** Whether a group belongs in the catalog. Those of JMS, MQTT, tools and the brokers themselves belong to each set. */
export function isSharedGroup(group: string): boolean {
  if (group.startsWith(`${PROBE_TOPIC}_`) || group.startsWith(BENCH_GROUP_PREFIX)) return false;
  return !isSystemGroup(group) && !isLightName(group) && !isJmsGroup(group) &&
    mqttNameOf(group) === undefined;
}
