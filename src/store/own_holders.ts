// SPDX-License-Identifier: Apache-2.0
/** The store's own needs for old log files: the topics that outlast the log must be copied first. */
import type { LogHolder } from "./cleaning/holders.ts";
import type { CompactedTopics } from "./compaction/compacted_topics.ts";
import type { Retention } from "./retention/retention.ts";
import type { StoreOptions } from "./store_options.ts";
import { logRetentionMsOf } from "./tier_choice.ts";
import type { Tiers } from "./tiers/open.ts";

interface HoldingParts {
  readonly options: StoreOptions;
  readonly compacted: CompactedTopics;
  readonly retention: Retention;
  readonly tiers: Tiers | undefined;
  openLocalTier(): Promise<Tiers>;
}

export function ownHolders(parts: HoldingParts): LogHolder[] {
  const { options, compacted, retention } = parts;
  const needsLocalTier = () =>
    parts.tiers?.isLocal ??
      (retention.keep.keepsAny() || retention.rules.longestMs() > logRetentionMsOf(options));
  return [{
    name: "messages of compacted topics",
    isPerMember: true,
    firstNeededOffset: () => compacted.keepFrom(),
  }, {
    name: "messages that are not in tiered storage yet",
    isPerMember: true,
    firstNeededOffset: () => (options.tiers && parts.tiers?.uploadedOffset) ?? Infinity,
  }, {
    name: "messages that are unconsumed or have a long retention",
    isPerMember: true,
    firstNeededOffset: () => needsLocalTier() ? 0 : Infinity,
    carryForward: async () => await (await parts.openLocalTier()).archive.keepOldestFile(),
  }];
}
