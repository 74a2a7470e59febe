// SPDX-License-Identifier: Apache-2.0
/** The `Settings` that the server gives a client, which does not start without them. [RMQ GrpcClientSettingsManager] */
import type { MessageInitShape } from "@bufbuild/protobuf";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { asArray, asInteger, asNumber, asObject } from "../../protocol/bodies/json_fields.ts";
import { type GroupConfig, groupConfig } from "../../protocol/bodies/subscription_group.ts";
import { clientQuotaOf } from "../../protocol/lite.ts";
import { Language, type Settings, type SettingsSchema } from "../generated/definition_pb.ts";

const MAX_INT32 = 0x7fffffff;
/** [RMQ CustomizedRetryPolicy] */
const RETRY_DELAYS_MS = [
  ...[1, 5, 10, 30].map((seconds) => seconds * 1000),
  ...[1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 20, 30, 60, 120].map((minutes) => minutes * 60_000),
];
/** This Node.js client waits one millisecond for each second of a retry delay. */
const NODE_VERSION_WITH_SHORT_DELAYS = "1.0.8";
/** [RMQ ExponentialRetryPolicy] */
const EXPONENTIAL = { initialMs: 5000, maxMs: 7_200_000, multiplier: 2 };

/** @param group a consumer's group, if it exists */
export function serverSettings(
  asked: Settings,
  settings: BrokerSettings,
  group: GroupConfig = groupConfig(""),
): MessageInitShape<typeof SettingsSchema> {
  const { $typeName: _, pubSub, ...echoed } = asked;
  if (pubSub.case === "subscription") {
    const value = {
      ...pubSub.value,
      fifo: group.consumeMessageOrderly,
      liteSubscriptionQuota: Math.min(clientQuotaOf(group), MAX_INT32),
      maxLiteTopicSize: settings.maxLiteTopicLength,
      receiveBatchSize: settings.grpcReceiveBatchSize,
      longPollingTimeout: durationFromMs(settings.grpcMaxPollingMs),
    };
    const maxAttempts = Math.min(Math.max(0, group.retryMaxTimes) + 1, MAX_INT32);
    const backoffPolicy = { maxAttempts, strategy: retryStrategyOf(group, asked) };
    return { ...echoed, metric: {}, backoffPolicy, pubSub: { case: "subscription", value } };
  }
  const value = {
    topics: pubSub.value?.topics ?? [],
    maxBodySize: settings.maxMessageBytes,
    validateMessageType: settings.grpcChecksMessageType,
  };
  // Producers accept no other strategy.
  const strategy = exponential(
    settings.grpcSendBackoffMs,
    settings.grpcMaxSendBackoffMs,
    settings.grpcSendBackoffMultiplier,
  );
  const backoffPolicy = { maxAttempts: settings.grpcSendAttempts, strategy };
  return { ...echoed, metric: {}, backoffPolicy, pubSub: { case: "publishing", value } };
}

function retryStrategyOf({ groupRetryPolicy: policy, retryMaxTimes }: GroupConfig, { userAgent }: Settings) {
  const isNode = userAgent?.language === Language.NODE_JS;
  const scale = isNode && userAgent.version === NODE_VERSION_WITH_SHORT_DELAYS ? 1000 : 1;
  if (policy.type === "EXPONENTIAL") {
    const { initial, max, multiplier } = asObject(policy.exponentialRetryPolicy);
    return exponential(
      asInteger(initial, EXPONENTIAL.initialMs) * scale,
      asInteger(max, EXPONENTIAL.maxMs) * scale,
      asNumber(multiplier, EXPONENTIAL.multiplier),
    );
  }
  const ownMs = asArray(asObject(policy.customizedRetryPolicy).next).map((ms) => asInteger(ms, 0));
  const delaysMs = ownMs.length > 0 ? ownMs : RETRY_DELAYS_MS;
  if (!isNode) return { case: "customizedBackoff" as const, value: { next: delaysMs.map(durationFromMs) } };
  // Given a list, the Node.js client never pauses, and makes a dead letter of a FIFO message that fails once.
  const maxMs = doublingLimitMs(delaysMs.slice(0, Math.max(1, retryMaxTimes)));
  return exponential(delaysMs[0] * scale, maxMs * scale, EXPONENTIAL.multiplier);
}

/** The limit at which doubling delays last about as long in total as the listed ones: twice their mean. */
function doublingLimitMs(delaysMs: readonly number[]): number {
  const meanMs = delaysMs.reduce((sum, ms) => sum + ms) / delaysMs.length;
  return Math.min(Math.round(2 * meanMs), delaysMs.reduce((max, ms) => Math.max(max, ms)));
}

function exponential(initialMs: number, maxMs: number, multiplier: number) {
  const value = { initial: durationFromMs(initialMs), max: durationFromMs(maxMs), multiplier };
  return { case: "exponentialBackoff" as const, value };
}
