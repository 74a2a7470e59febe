// SPDX-License-Identifier: Apache-2.0
import type { MessageStore } from "../../store/message_store.ts";
import type { Ground } from "../ground.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import { PullHold } from "./pull_hold.ts";
import { ReadRules } from "./read_rules.ts";

export function openPull(
  ground: Ground,
  { store, offsets }: { store: MessageStore; offsets: ConsumerOffsets },
  replicaSet: { readonly masterServes: boolean; readonly showsUnconfirmed?: boolean },
): { hold: PullHold; rules: ReadRules } {
  const hold = new PullHold(store, ground.clock);
  ground.onStop(() => hold.stop());
  const rules = new ReadRules({
    ...ground,
    masterServes: () => replicaSet.masterServes,
    showsUnconfirmed: () => replicaSet.showsUnconfirmed ?? false,
    isResetAtMaster: (...queue) => offsets.isResetAtMaster(...queue),
    isHot: (topic, queueId, queueOffset) => store.isHot(topic, queueId, queueOffset),
  });
  return { hold, rules };
}
