// SPDX-License-Identifier: Apache-2.0
/** POP checkpoints and acks are timed messages to the revive topic, whose name contains the cluster's. */
import type { MessageDraft } from "../../store/types.ts";

const PREFIX = "rmq_sys_REVIVE_LOG_";

export function reviveTopicOf(clusterName: string): string {
  return PREFIX + clusterName;
}

export function isReviveTopic(topic: string): boolean {
  return topic.startsWith(PREFIX);
}

/** Redirects checkpoints and acks that were written under an earlier cluster name. */
export function toReviveTopicOf(clusterName: string): (draft: MessageDraft) => MessageDraft {
  const topic = reviveTopicOf(clusterName);
  return (draft) => draft.topic !== topic && isReviveTopic(draft.topic) ? { ...draft, topic } : draft;
}
