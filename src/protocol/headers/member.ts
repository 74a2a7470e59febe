// SPDX-License-Identifier: Apache-2.0
/** rmq's extensions of EXCHANGE_BROKER_HA_INFO between the members of a controlled set. Apache ignores them. */
import { header, int, long, optional } from "../header.ts";

/** A slave states which version of the master's tables it has copied. Versions restart with each epoch. */
export const tablesCopied = header({ memberId: long, tablesEpoch: int, tablesVersion: long });

/** `offsetsVersion` is the last version that also changed consumer offsets. */
export const tablesOffered = header({
  tablesEpoch: optional(int),
  tablesVersion: optional(long),
  offsetsVersion: optional(long),
});
