// SPDX-License-Identifier: Apache-2.0
import type { ServiceStore } from "../../durability/service_store.ts";
import type { MessageStore } from "../../../store/message_store.ts";
import type { EscapeLog } from "./escape_log.ts";

/** The store of an acting master's services: reads are local, appends and watermarks use the `EscapeLog`. */
export function actingStore(store: MessageStore, log: EscapeLog): ServiceStore {
  return {
    get minPhysicalOffset() {
      return store.minPhysicalOffset;
    },
    get maxPhysicalOffset() {
      return store.maxPhysicalOffset;
    },
    get writtenOffset() {
      return log.writtenOffset;
    },
    get flushedOffset() {
      return log.flushedOffset;
    },
    flush: async () => void await Promise.all([log.flush(), store.flush()]),
    append: (draft) => log.append(draft),
    onWatermark: (listener) => log.onWatermark(listener),
    onLoss: (listener) => log.onLoss(listener as () => void),
    onArrival: (listener) => store.onArrival(listener),
    getMessages: (...read) => store.getMessages(...read),
    minOffset: (topic, queueId) => store.minOffset(topic, queueId),
    maxOffset: (topic, queueId) => store.maxOffset(topic, queueId),
    placeInOrder: (topic, queueId, queueOffset) => store.placeInOrder(topic, queueId, queueOffset),
    queueEntry: (topic, queueId, queueOffset) => store.queueEntry(topic, queueId, queueOffset),
    logOffsetFrom: (...queue) => store.logOffsetFrom(...queue),
    queueIdsOf: (topic) => store.queueIdsOf(topic),
    isHot: (topic, queueId, queueOffset) => store.isHot(topic, queueId, queueOffset),
    readMessage: (physicalOffset) => store.readMessage(physicalOffset),
    storeTimestampOf: (...queue) => store.storeTimestampOf(...queue),
    fetchMessage: (physicalOffset, bytes) => store.fetchMessage(physicalOffset, bytes),
  };
}
