// SPDX-License-Identifier: Apache-2.0
import { usableMemory } from "../../base/memory/memory.ts";
import { OwnFiles, ownPath } from "../../store/files/own_files.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { JsonFile } from "../state/json_file.ts";
import type { BrokerContext } from "../context.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import { ColdReads } from "./cold_reads.ts";
import { PullHold } from "./pull_hold.ts";
import { ReadRules } from "./read_rules.ts";
import { type SlowGroupsParts, watchSlowGroups } from "./slow_groups.ts";

export function openPull(
  context: BrokerContext,
  parts: SlowGroupsParts & { store: MessageStore; offsets: ConsumerOffsets },
  replicaSet: { readonly masterServes: boolean; readonly showsUnconfirmed?: boolean },
): { hold: PullHold; rules: ReadRules; coldReads: ColdReads } {
  const { files, clock, settings, onStop } = context;
  const { store, offsets } = parts;
  if (!context.isSlave) {
    onStop(
      watchSlowGroups({
        store,
        clients: parts.clients,
        groups: parts.groups,
        topics: parts.topics,
        offsets,
        clock,
        settings,
      }),
    );
  }
  const hold = new PullHold(store, clock);
  onStop(() => hold.stop());
  const rules = new ReadRules({
    isSlave: context.isSlave,
    settings,
    masterServes: () => replicaSet.masterServes,
    showsUnconfirmed: () => replicaSet.showsUnconfirmed ?? false,
    isResetAtMaster: (...queue) => offsets.isResetAtMaster(...queue),
    isHot: (topic, queueId, queueOffset) => store.isHot(topic, queueId, queueOffset),
  });
  const file = new JsonFile(files, clock, ownPath(settings().storeDirectory, OwnFiles.coldReadLimits));
  const coldReads = new ColdReads({ clock, settings, store, file, memoryBytes: usableMemory().totalBytes });
  onStop(() => coldReads.stop());
  return { hold, rules, coldReads };
}
