// SPDX-License-Identifier: Apache-2.0
/** What a listing may show its caller. `access/gate/visibility.ts` decides; handlers only apply the result. */
import type { Fields } from "./header.ts";

/**
 * Only in rmq. In a request: the caller accepts a listing of what its rights cover. Without it, a listing of a broker
 * is whole or refused, so that no slave and no other tool takes a part for the whole. In a response: it is such a part.
 */
export const PARTIAL_FIELD = "partial";
export const ACCEPTS_PARTIAL = { [PARTIAL_FIELD]: "true" } as const;

export function isPartial({ fields }: { fields?: Fields | null }): boolean {
  return fields?.[PARTIAL_FIELD] !== undefined;
}

export interface Visibility {
  readonly isWhole: boolean;
  readonly showsTopic: (topic: string) => boolean;
  readonly showsGroup: (group: string) => boolean;
  /** Whether it shows the connections and quotas of a user. */
  readonly showsUser: (username: string | undefined) => boolean;
}

export const FULL_VISIBILITY: Visibility = {
  isWhole: true,
  showsTopic: () => true,
  showsGroup: () => true,
  showsUser: () => true,
};
