// SPDX-License-Identifier: Apache-2.0
import type { MessageStore } from "../../store/message_store.ts";

/** The part of the store that a master's services use. */
export type ServiceStore = Pick<
  MessageStore,
  | "append"
  | "fetchMessage"
  | "flush"
  | "flushedOffset"
  | "getMessages"
  | "isHot"
  | "logOffsetFrom"
  | "maxOffset"
  | "maxPhysicalOffset"
  | "minOffset"
  | "minPhysicalOffset"
  | "onArrival"
  | "onLoss"
  | "onWatermark"
  | "placeInOrder"
  | "queueEntry"
  | "queueIdsOf"
  | "readMessage"
  | "storeTimestampOf"
  | "writtenOffset"
>;
