// SPDX-License-Identifier: Apache-2.0
/** The `Settings` that the server gives a client, which does not start without them. [RMQ GrpcClientSettingsManager] */
import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { maxAttemptsOf } from "../../protocol/attempts.ts";
import { DEFAULT_EXPONENTIAL, retryPolicyOf } from "../../protocol/bodies/retry_policy.ts";
import { type GroupConfig, groupConfig } from "../../protocol/bodies/subscription_group.ts";
import { clientQuotaOf } from "../../protocol/lite.ts";
import { Language, RetryPolicySchema, type Settings, SettingsSchema } from "../generated/definition_pb.ts";
import type { Writer } from "../wire/writer.ts";

const MAX_INT32 = 0x7fffffff;
/** [RMQ CustomizedRetryPolicy] */
const RETRY_DELAYS_MS = [
  ...[1, 5, 10, 30].map((seconds) => seconds * 1000),
  ...[1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 20, 30, 60, 120].map((minutes) => minutes * 60_000),
];
/** This Node.js client waits one millisecond for each second of a retry delay. */
const NODE_VERSION_WITH_SHORT_DELAYS = "1.0.8";

const BACKOFF_POLICY = 3;
const NO_GROUP = groupConfig("");
/** Encoded policies by group and kind of client. Encoding one allocates more than all else that a client needs. */
const policies = new WeakMap<GroupConfig, Partial<Record<ClientKind, Uint8Array>>>();

type ClientKind = "usual" | "node" | "node with short delays";

/** Writes the fields of the `Settings`. @param group a consumer's group, if it exists */
export function writeServerSettings(
  writer: Writer,
  asked: Settings,
  settings: BrokerSettings,
  group: GroupConfig = NO_GROUP,
): Writer {
  const pubSub = pubSubOf(asked, settings, group);
  const { $typeName: _, backoffPolicy: _asked, ...echoed } = asked;
  const policy = pubSub.case === "subscription"
    ? consumerPolicy(group, kindOf(asked))
    : producerPolicy(settings);
  return writer.encoded(toBinary(SettingsSchema, create(SettingsSchema, { ...echoed, metric: {}, pubSub })))
    .bytes(BACKOFF_POLICY, policy);
}

function pubSubOf({ pubSub, userAgent }: Settings, settings: BrokerSettings, group: GroupConfig) {
  if (pubSub.case === "subscription") {
    // The Go client goes on with its batch while a FIFO message that failed waits for its retry.
    const needsSingles = group.consumeMessageOrderly && userAgent?.language === Language.GOLANG;
    const value = {
      ...pubSub.value,
      fifo: group.consumeMessageOrderly,
      liteSubscriptionQuota: Math.min(clientQuotaOf(group), MAX_INT32),
      maxLiteTopicSize: settings.maxLiteTopicLength,
      receiveBatchSize: needsSingles ? 1 : settings.grpcReceiveBatchSize,
      longPollingTimeout: durationFromMs(settings.grpcMaxPollingMs),
    };
    return { case: "subscription" as const, value };
  }
  const value = {
    topics: pubSub.value?.topics ?? [],
    maxBodySize: settings.maxMessageBytes,
    validateMessageType: settings.grpcChecksMessageType,
  };
  return { case: "publishing" as const, value };
}

function producerPolicy(settings: BrokerSettings): Uint8Array {
  // Producers accept no other strategy.
  const strategy = exponential(
    settings.grpcSendBackoffMs,
    settings.grpcMaxSendBackoffMs,
    settings.grpcSendBackoffMultiplier,
  );
  return encodePolicy({ maxAttempts: settings.grpcSendAttempts, strategy });
}

function consumerPolicy(group: GroupConfig, kind: ClientKind): Uint8Array {
  let byKind = policies.get(group);
  if (byKind === undefined) {
    byKind = {};
    policies.set(group, byKind);
  }
  const maxAttempts = Math.min(maxAttemptsOf(group), MAX_INT32);
  byKind[kind] ??= encodePolicy({ maxAttempts, strategy: retryStrategyOf(group, kind) });
  return byKind[kind];
}

function encodePolicy(policy: MessageInitShape<typeof RetryPolicySchema>): Uint8Array {
  return toBinary(RetryPolicySchema, create(RetryPolicySchema, policy));
}

function kindOf({ userAgent }: Settings): ClientKind {
  if (userAgent?.language !== Language.NODE_JS) return "usual";
  return userAgent.version === NODE_VERSION_WITH_SHORT_DELAYS ? "node with short delays" : "node";
}

function retryStrategyOf(group: GroupConfig, kind: ClientKind) {
  const scale = kind === "node with short delays" ? 1000 : 1;
  const policy = retryPolicyOf(group);
  if (policy?.kind === "exponential") {
    return exponential(policy.initialMs * scale, policy.maxMs * scale, policy.multiplier);
  }
  const delaysMs = policy?.delaysMs ?? RETRY_DELAYS_MS;
  if (kind === "usual") {
    return { case: "customizedBackoff" as const, value: { next: delaysMs.map(durationFromMs) } };
  }
  // Given a list, the Node.js client never pauses, and makes a dead letter of a FIFO message that fails once.
  const maxMs = doublingLimitMs(delaysMs.slice(0, Math.max(1, group.retryMaxTimes)));
  return exponential(delaysMs[0] * scale, maxMs * scale, DEFAULT_EXPONENTIAL.multiplier);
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
