// SPDX-License-Identifier: Apache-2.0
/** The `Settings` that the server gives a client, which does not start without them. [RMQ GrpcClientSettingsManager] */
import type { MessageInitShape } from "@bufbuild/protobuf";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { asArray, asInteger, asNumber, asObject } from "../../protocol/bodies/json_fields.ts";
import { type GroupConfig, groupConfig } from "../../protocol/bodies/subscription_group.ts";
import type { Settings, SettingsSchema } from "../generated/definition_pb.ts";

const MAX_INT32 = 0x7fffffff;
/** [RMQ CustomizedRetryPolicy] */
const RETRY_DELAYS_MS = [
  1,
  5,
  10,
  30,
  60,
  120,
  180,
  240,
  300,
  360,
  420,
  480,
  540,
  600,
  1200,
  1800,
  3600,
  7200,
]
  .map((seconds) => seconds * 1000);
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
      receiveBatchSize: settings.grpcReceiveBatchSize,
      longPollingTimeout: durationFromMs(settings.grpcMaxPollingMs),
    };
    const maxAttempts = Math.min(Math.max(0, group.retryMaxTimes) + 1, MAX_INT32);
    const backoffPolicy = { maxAttempts, strategy: retryStrategyOf(group) };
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

function retryStrategyOf({ groupRetryPolicy: policy }: GroupConfig) {
  if (policy.type === "EXPONENTIAL") {
    const { initial, max, multiplier } = asObject(policy.exponentialRetryPolicy);
    return exponential(
      asInteger(initial, EXPONENTIAL.initialMs),
      asInteger(max, EXPONENTIAL.maxMs),
      asNumber(multiplier, EXPONENTIAL.multiplier),
    );
  }
  const ownMs = asArray(asObject(policy.customizedRetryPolicy).next).map((ms) => asInteger(ms, 0));
  const next = (ownMs.length > 0 ? ownMs : RETRY_DELAYS_MS).map(durationFromMs);
  return { case: "customizedBackoff" as const, value: { next } };
}

function exponential(initialMs: number, maxMs: number, multiplier: number) {
  const value = { initial: durationFromMs(initialMs), max: durationFromMs(maxMs), multiplier };
  return { case: "exponentialBackoff" as const, value };
}
