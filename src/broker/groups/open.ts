// SPDX-License-Identifier: Apache-2.0
import type { BrokerContext } from "../context.ts";
import { Groups } from "./groups.ts";

export function openGroups(context: BrokerContext): Groups {
  const groups = Groups.open({
    lightQueues: context.settings().lightQueues,
    files: context.files,
    directory: context.directory,
    clock: context.clock,
    settings: context.settings,
  });
  context.onStop(() => groups.close());
  return groups;
}
