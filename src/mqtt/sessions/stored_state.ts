// SPDX-License-Identifier: Apache-2.0
/** Writes MQTT's state again while MQTT is off. No session is restored, so none expires and no will is published. */
import { type Broker, isDeleted } from "../broker_view.ts";
import { storedTopicOf } from "../messages/retained.ts";
import { TopicMapping } from "../messages/topics.ts";
import type { Change } from "./changes.ts";
import { Journal } from "./journal.ts";
import { readJournal } from "./read_journal.ts";
import type { Replay } from "./replay.ts";

/** Rejects with read errors, and if the store refuses the snapshot. */
export async function snapshotStored(broker: Broker): Promise<void> {
  const recovered = await readJournal(broker);
  const source = { changes: () => changesOf(broker, recovered.replay), routedOffset: () => undefined };
  await new Journal(broker, source, recovered).carryForward();
}

function* changesOf(broker: Broker, replay: Replay): Generator<Change> {
  for (const clientId of replay.clientIds(false)) {
    const row = replay.take(clientId);
    if (row !== undefined) yield ["session", row];
  }
  const mapping = new TopicMapping(broker.settings().mqttDefaultTopic, broker.isSystemTopic);
  for (const row of replay.retained.values()) {
    const [, , , , logOffset] = row;
    // The broker forgets a deletion when its log file expires.
    if (!isDeleted(broker, storedTopicOf(mapping, row), logOffset)) yield ["retain", row];
  }
  for (const topic of replay.createdTopics) yield ["created", topic];
  for (const [name, peer] of replay.peers) yield ["peer", name, peer];
}
