// SPDX-License-Identifier: Apache-2.0
import type { MasterApi } from "../../requests/master_api.ts";

/** How a slave copies one table from its master. */
export interface CopyStep {
  /** The table's name in log lines. */
  readonly what: string;
  /**
   * In a controlled set, a `table` is copied at each change, before the change is acknowledged. `progress` is
   * copied periodically. `bulk` takes long or blocks, and no client waits for it.
   * The slaves of a quiet master pause the first two kinds, so state that changes without a record in the log or an
   * announcement needs a version in `TableFeedOptions.versions`.
   */
  readonly kind: "table" | "progress" | "bulk";
  /** Whether a member stays out of the in-sync set until it has this table. */
  readonly isRequired?: boolean;
  /** An error is logged and does not affect the other steps. */
  copy(master: MasterApi): Promise<void>;
  /** Drops deferred state when the master is lost; it would not apply to the next master. */
  forget?(): void;
}
