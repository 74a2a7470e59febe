// SPDX-License-Identifier: Apache-2.0
/**
 * Decides what a listing shows. `Get` on the cluster shows everything. Without it, a user sees the topics and groups
 * on which it has `Get`, and its own connections and quotas.
 */
import type { Fields } from "../../protocol/header.ts";
import { FULL_VISIBILITY, PARTIAL_FIELD, type Visibility } from "../../protocol/visibility.ts";
import { type Admitted, type Need, onCluster, onGroup, onTopic } from "../access.ts";
import type { AccessControl } from "../control.ts";

/** Admits every user, and narrows the response to what the user may see. */
export function narrowing(cluster: string): Need {
  return { ...onCluster(cluster, "Get"), onlyNarrows: true };
}

/** For a listing of a whole broker. A user who may see nothing at all is refused, and gets no empty list. */
export function listing(cluster: string): (fields: Partial<Fields>) => Need[] {
  const whole = onCluster(cluster, "Get");
  return (fields) =>
    fields[PARTIAL_FIELD] === undefined ? [whole] : [{ ...whole, isAnyResource: true }, narrowing(cluster)];
}

/** @param needs of a request that has passed its check */
export function visibilityOf(control: AccessControl, caller: Admitted, needs: readonly Need[]): Visibility {
  const narrows = needs.find(({ onlyNarrows }) => onlyNarrows);
  // Only a white list or a dry run admits a caller that is no proven user.
  if (narrows === undefined || control.isDryRun() || control.provenUser(caller) === undefined) {
    return FULL_VISIBILITY;
  }
  if (control.wouldAllow(caller, onCluster(narrows.name, "Get"))) return FULL_VISIBILITY;
  return {
    isWhole: false,
    showsTopic: (topic) => control.wouldAllow(caller, onTopic(topic, "Get")),
    showsGroup: (group) => control.wouldAllow(caller, onGroup(group, "Get")),
    showsUser: (username) => username === caller.username,
  };
}
