// SPDX-License-Identifier: Apache-2.0
/** QueryRoute and QueryAssignment. They list masters only, because clients use no others. [RMQ RouteActivity] */
import { isIPv4, isIPv6 } from "node:net";
import { onTopic } from "../../access/access.ts";
import { isReadable, isWritable } from "../../protocol/bodies/topic_config.ts";
import { ALL_QUEUES } from "../../protocol/headers/pop.ts";
import { isLiteParent } from "../../protocol/lite.ts";
import { MAX_NAMESPACE_LENGTH, requireNamespace } from "../../protocol/namespace.ts";
import { readableQueueCount } from "../../protocol/topic_rules.ts";
import type { Backend } from "../backend.ts";
import type { GrpcCall } from "../call.ts";
import {
  AddressScheme,
  Code,
  type Endpoints,
  Permission,
  type Resource,
} from "../generated/definition_pb.ts";
import {
  QueryAssignmentRequestSchema,
  QueryAssignmentResponseSchema,
  QueryRouteRequestSchema,
  QueryRouteResponseSchema,
} from "../generated/service_pb.ts";
import { decode, encode } from "../wire/codec.ts";
import { authorize, consumerNeeds } from "./caller.ts";
import type { Master } from "./cluster.ts";
import type { Context } from "./context.ts";
import { receivesLite, withOneWriter } from "./lite.ts";
import { acceptedTypes, nameOf, validGroup, validTopic } from "./resources.ts";
import { OK, StatusError } from "./status.ts";

const MAX_ENDPOINTS_LENGTH = 1024;

export async function queryRoute(
  { broker, cluster }: Context,
  call: GrpcCall,
  bytes: Uint8Array,
): Promise<void> {
  const request = decode(QueryRouteRequestSchema, bytes);
  const topic = echoedTopic(request.topic);
  authorize(broker, call, QueryRouteRequestSchema, () => [onTopic(topic.name, "Pub", "Sub")]);
  const [masters, config] = await Promise.all([cluster.mastersOf(topic.name), cluster.configOf(topic.name)]);
  requireNamespace(topic.resourceNamespace, config);
  if (topic.resourceNamespace !== "") cluster.noteNamespace(topic.name, topic.resourceNamespace);
  const acceptMessageTypes = acceptedTypes(broker, config);
  const asked = askedEndpoints(broker, request.endpoints);
  // A proxy chooses the broker of each lite topic itself.
  const listed = isLiteParent(config) && broker.local ? withOneWriter(topic.name, masters) : masters;
  const messageQueues = listed.flatMap((master) =>
    queueIds(Math.max(1, master.readQueueNums, master.writeQueueNums))
      .map((id) => ({ ...queueOf(topic, master, id, asked), acceptMessageTypes }))
  );
  call.end(encode(QueryRouteResponseSchema, { status: OK, messageQueues }));
}

/** Every consumer gets all queues; POP shares out the messages. */
export async function queryAssignment(
  { broker, cluster }: Context,
  call: GrpcCall,
  bytes: Uint8Array,
): Promise<void> {
  const request = decode(QueryAssignmentRequestSchema, bytes);
  const topic = echoedTopic(request.topic);
  const group = validGroup(nameOf(request.group));
  authorize(broker, call, QueryAssignmentRequestSchema, () => consumerNeeds(topic.name, group));
  await broker.load(topic.name, group);
  const asked = askedEndpoints(broker, request.endpoints);
  // A FIFO consumer works through each assignment serially, so it gets one per queue.
  const config = broker.groups.get(group);
  const isFifo = config?.consumeMessageOrderly && !receivesLite(config, topic.name);
  const assignments = (await cluster.mastersOf(topic.name, { relays: true }))
    .filter((queues) => readableQueueCount(queues) > 0)
    .flatMap((master) =>
      (isFifo ? queueIds(master.readQueueNums) : [ALL_QUEUES]).map((id) => queueOf(topic, master, id, asked))
    )
    .map((messageQueue) => ({ messageQueue }));
  if (assignments.length === 0) throw new StatusError(Code.FORBIDDEN, "no readable queue");
  call.end(encode(QueryAssignmentResponseSchema, { status: OK, assignments }));
}

/** The response repeats the topic for each queue, so its size is limited. */
function echoedTopic(topic: Resource | undefined): Resource {
  validTopic(nameOf(topic));
  if (topic!.resourceNamespace.length <= MAX_NAMESPACE_LENGTH) return topic!;
  throw new StatusError(
    Code.ILLEGAL_TOPIC,
    `the namespace is longer than ${MAX_NAMESPACE_LENGTH} characters`,
  );
}

function queueIds(count: number): number[] {
  return Array.from({ length: count }, (_, id) => id);
}

/**
 * A proxy tells clients to stay with the endpoints that they have used, which also holds behind NAT and load
 * balancers. Undefined for a broker, or if the proxy's address is configured.
 */
function askedEndpoints({ local, settings }: Backend, asked: Endpoints | undefined): Endpoints | undefined {
  const { grpcAdvertisedHost, grpcAdvertisedPort } = settings();
  if (local !== undefined || (grpcAdvertisedHost ?? grpcAdvertisedPort) !== undefined) return undefined;
  if (asked === undefined || asked.addresses.length === 0) return undefined;
  if (asked.addresses.reduce((sum, { host }) => sum + host.length + 1, 0) <= MAX_ENDPOINTS_LENGTH) {
    return asked;
  }
  throw new StatusError(Code.ILLEGAL_ACCESS_POINT, `the endpoints exceed ${MAX_ENDPOINTS_LENGTH} characters`);
}

function queueOf(topic: Resource, master: Master, id: number, asked: Endpoints | undefined) {
  const { brokerName: name, endpoint } = master;
  const endpoints = asked ?? { scheme: schemeOf(endpoint.host), addresses: [endpoint] };
  return { topic, id, permission: permissionOf(master, id), broker: { name, endpoints } };
}

function schemeOf(host: string): AddressScheme {
  if (isIPv4(host)) return AddressScheme.IPv4;
  return isIPv6(host) ? AddressScheme.IPv6 : AddressScheme.DOMAIN_NAME;
}

function permissionOf({ perm, readQueueNums, writeQueueNums }: Master, id: number): Permission {
  const canWrite = isWritable(perm) && id < writeQueueNums;
  if (isReadable(perm) && id < readQueueNums) return canWrite ? Permission.READ_WRITE : Permission.READ;
  return canWrite ? Permission.WRITE : Permission.NONE;
}
