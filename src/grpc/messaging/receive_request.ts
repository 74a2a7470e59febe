// SPDX-License-Identifier: Apache-2.0
/** Decodes a `ReceiveMessageRequest`. */
import type { Buffer } from "node:buffer";
import { FilterType } from "../generated/definition_pb.ts";
import { Reader } from "../wire/reader.ts";
import { RESOURCE_NAME, RESOURCE_NAMESPACE } from "./resources.ts";

const RequestField = {
  GROUP: 1,
  MESSAGE_QUEUE: 2,
  FILTER: 3,
  BATCH_SIZE: 4,
  INVISIBLE_DURATION: 5,
  AUTO_RENEW: 6,
  LONG_POLLING_TIMEOUT: 7,
  ATTEMPT_ID: 8,
} as const;
const QueueField = { TOPIC: 1, BROKER: 4 } as const;
const FilterField = { TYPE: 1, EXPRESSION: 2 } as const;
const BROKER_NAME = 1;

/** Empty strings stand for absent fields. */
export class ReceiveRequest {
  group = "";
  topic = "";
  namespace = "";
  brokerName = "";
  readonly filter = { type: FilterType.FILTER_TYPE_UNSPECIFIED, expression: "" };
  batchSize = 0;
  invisibleMs: number | undefined;
  autoRenew = false;
  pollingMs: number | undefined;
  attemptId = "";

  /** @throws GrpcError */
  constructor(bytes: Buffer) {
    for (const reader = new Reader(bytes); reader.next();) {
      const { field } = reader;
      if (field === RequestField.GROUP) this.#readGroup(reader.message());
      else if (field === RequestField.MESSAGE_QUEUE) this.#readQueue(reader.message());
      else if (field === RequestField.FILTER) this.#readFilter(reader.message());
      else if (field === RequestField.BATCH_SIZE) this.batchSize = reader.int();
      else if (field === RequestField.INVISIBLE_DURATION) this.invisibleMs = reader.milliseconds();
      else if (field === RequestField.AUTO_RENEW) this.autoRenew = reader.int() !== 0;
      else if (field === RequestField.LONG_POLLING_TIMEOUT) this.pollingMs = reader.milliseconds();
      else if (field === RequestField.ATTEMPT_ID) this.attemptId = reader.string();
    }
  }

  #readGroup(reader: Reader): void {
    while (reader.next()) {
      if (reader.field === RESOURCE_NAME) this.group = reader.name();
      else if (reader.field === RESOURCE_NAMESPACE) this.namespace = reader.name();
    }
  }

  #readQueue(reader: Reader): void {
    while (reader.next()) {
      if (reader.field === QueueField.TOPIC) this.topic = reader.stringAt(RESOURCE_NAME, "name");
      else if (reader.field === QueueField.BROKER) this.brokerName = reader.stringAt(BROKER_NAME, "name");
    }
  }

  #readFilter(reader: Reader): void {
    while (reader.next()) {
      if (reader.field === FilterField.TYPE) this.filter.type = reader.int();
      else if (reader.field === FilterField.EXPRESSION) this.filter.expression = reader.name();
    }
  }
}
