// SPDX-License-Identifier: Apache-2.0
/** AckMessage. */
import type { Buffer } from "node:buffer";
import type { GrpcCall } from "../call.ts";
import { Code } from "../generated/definition_pb.ts";
import { AckMessageRequestSchema } from "../generated/service_pb.ts";
import { Reader } from "../wire/reader.ts";
import { BrokerCall, CallConnection } from "./broker_call.ts";
import { authorize, consumerNeeds } from "./caller.ts";
import type { Context } from "./context.ts";
import { asHandleError, parseLease, queuesOf, requireLive, targetOf } from "./lease.ts";
import { RESOURCE_NAME, validGroup, validTopic } from "./resources.ts";
import {
  commonStatus,
  OK,
  respond,
  startResponse,
  type Status,
  StatusError,
  statusOf,
  writeStatus,
} from "./status.ts";

const RequestField = { GROUP: 1, TOPIC: 2, ENTRIES: 3 } as const;
const EntryField = { MESSAGE_ID: 1, RECEIPT_HANDLE: 2, STATUS: 3 } as const;
const RESPONSE_ENTRIES = 2;
const MAX_ENTRIES = 4096;

interface Entry {
  readonly id: string;
  readonly handle: string;
  status: Status;
}

export function ackMessage({ broker, renewals }: Context, call: GrpcCall, bytes: Buffer): void {
  const { topic, group, entries } = decodeRequest(bytes);
  authorize(broker, call, AckMessageRequestSchema, () => consumerNeeds(topic, group));
  const connection = new CallConnection(call);
  let pendingCount = entries.length;
  const settle = () => {
    if (--pendingCount === 0) respondWithEntries(call, entries);
  };
  const ack = (entry: Entry, handle: string) => {
    const acked = new BrokerCall<void>(connection, settle, (error) => {
      entry.status = statusOf(call, asHandleError(error));
      settle();
    });
    try {
      const lease = requireLive(broker, parseLease(topic, group, handle));
      queuesOf(broker, lease).mergedAck(targetOf(lease), acked);
    } catch (error) {
      acked.fail(error);
    }
  };
  for (const entry of entries) {
    const newest = renewals.take(topic, group, entry.handle);
    if (typeof newest === "string") ack(entry, newest);
    else void newest.then((handle) => ack(entry, handle));
  }
}

function decodeRequest(bytes: Buffer) {
  let topic = "";
  let group = "";
  const entries: Entry[] = [];
  for (const reader = new Reader(bytes); reader.next() && entries.length <= MAX_ENTRIES;) {
    if (reader.field === RequestField.GROUP) group = reader.stringAt(RESOURCE_NAME, "name");
    else if (reader.field === RequestField.TOPIC) topic = reader.stringAt(RESOURCE_NAME, "name");
    else if (reader.field === RequestField.ENTRIES) {
      const id = reader.stringAt(EntryField.MESSAGE_ID);
      entries.push({ id, handle: reader.stringAt(EntryField.RECEIPT_HANDLE), status: OK });
    }
  }
  if (entries.length === 0 || entries.length > MAX_ENTRIES) {
    throw new StatusError(Code.BAD_REQUEST, `a call must acknowledge from 1 to ${MAX_ENTRIES} messages`);
  }
  return { topic: validTopic(topic), group: validGroup(group), entries };
}

function respondWithEntries(call: GrpcCall, entries: readonly Entry[]): void {
  const overall = commonStatus(entries);
  const writer = startResponse(overall);
  for (const { id, handle, status } of entries) {
    const start = writer.begin(RESPONSE_ENTRIES);
    writer.string(EntryField.MESSAGE_ID, id).string(EntryField.RECEIPT_HANDLE, handle);
    writeStatus(writer, EntryField.STATUS, status).end(start);
  }
  respond(call, overall, writer);
}
