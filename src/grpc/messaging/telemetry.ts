// SPDX-License-Identifier: Apache-2.0
/** Telemetry, Heartbeat and NotifyClientTermination: a client's life cycle. [RMQ ClientActivity] */
import type { Buffer } from "node:buffer";
import { type Need, onGroup, onTopic } from "../../access/access.ts";
import { requireNamespace } from "../../protocol/namespace.ts";
import type { GrpcCall } from "../call.ts";
import { ClientType, Code, type Resource, type Settings } from "../generated/definition_pb.ts";
import {
  HeartbeatRequestSchema,
  NotifyClientTerminationRequestSchema,
  TelemetryCommandSchema,
} from "../generated/service_pb.ts";
import { GrpcError } from "../grpc_error.ts";
import { decode } from "../wire/codec.ts";
import { authorize, clientIdOf, clientKeyOf } from "./caller.ts";
import type { Context } from "./context.ts";
import { requireMatchingGroup, unsubscribeAll } from "./lite.ts";
import { nameOf, validGroup, validTopic } from "./resources.ts";
import { Session } from "./session.ts";
import { OK, respond, startResponse, StatusError, statusOf } from "./status.ts";

export function telemetry(context: Context, call: GrpcCall, bytes: Buffer): void | Promise<void> {
  const reject = (error: unknown) => {
    throw reported(call, error);
  };
  try {
    return serveCommand(context, call, bytes)?.catch(reject);
  } catch (error) {
    reject(error);
  }
}

/** Some clients report the status, and others only the end of the stream. @returns the error that ends it */
function reported(call: GrpcCall, error: unknown): GrpcError {
  if (error instanceof GrpcError) return error;
  const status = statusOf(call, error);
  call.send(startResponse(status));
  return new GrpcError(
    status.code === Code.UNAUTHORIZED ? "UNAUTHENTICATED" : "INVALID_ARGUMENT",
    status.message,
  );
}

function openSession({ broker, sessions, openCalls }: Context, call: GrpcCall): Session {
  const session = sessions.add(new Session(broker, call));
  openCalls.watch(call, {
    request: TelemetryCommandSchema,
    needs: () => [...session.needs, ...checkNeeds(session)],
    onRefused: (error) => call.fail(reported(call, error)),
  });
  return session;
}

function serveCommand(
  context: Context,
  call: GrpcCall,
  bytes: Buffer,
): void | Promise<void> {
  const { broker, sessions } = context;
  const request = decode(TelemetryCommandSchema, bytes);
  const { command } = request;
  const needs = command.case === "settings" ? needsOf(command.value) : [];
  const session = () => sessions.allOf(call).find(({ channel }) => channel.call === call);
  authorize(broker, call, TelemetryCommandSchema, () => [...needs, ...checkNeeds(session())]);
  if (command.case === "threadStackTrace" || command.case === "verifyMessageResult") {
    session()?.channel.onReply(command.value.nonce, request);
  }
  if (command.case !== "settings") return;
  const text = bytes.toString("latin1");
  const configure = () => {
    requireMatchingGroup(context, command.value);
    if (consumer?.group) {
      requireNamespace(consumer.group.resourceNamespace, broker.groups.get(consumer.group.name));
    }
    (session() ?? openSession(context, call)).configure(command.value, text, needs);
  };
  const { pubSub } = command.value;
  const consumer = pubSub.case === "subscription" ? pubSub.value : undefined;
  const loading = consumer?.subscriptions[0] &&
    broker.load(nameOf(consumer.subscriptions[0].topic), nameOf(consumer.group));
  const go = () => {
    const noting = noteIfEarly(context, call, command.value);
    return noting ? noting.then(configure) : configure();
  };
  return loading ? loading.then(go) : go();
}

/** See `NewTopics.noteEarlyConsumer`. Undefined unless a consumer starts before one of its topics. */
function noteIfEarly(
  { broker, cluster }: Context,
  call: GrpcCall,
  { clientType, pubSub }: Settings,
): Promise<unknown> | undefined {
  if (pubSub.case !== "subscription") return undefined;
  const group = nameOf(pubSub.value.group);
  if (!broker.settings().autoCreateTopic || broker.groups.get(group)?.consumeMessageOrderly) return undefined;
  const topics = pubSub.value.subscriptions.map(({ topic }) => nameOf(topic));
  const missing = topics.filter((topic) => broker.topics.get(topic) === undefined);
  if (missing.length === 0) return undefined;
  const pushClientId = clientType === ClientType.PUSH_CONSUMER ? clientIdOf(call) : "";
  return cluster.newTopics.noteEarlyConsumer(missing, group, pushClientId);
}

/** The rights that the settings need. Also validates the settings. */
function needsOf({ pubSub }: Settings): Need[] {
  if (pubSub.case === undefined) {
    throw new StatusError(Code.BAD_REQUEST, "the settings have neither publishing nor subscription");
  }
  if (pubSub.case === "publishing") {
    return pubSub.value.topics.map((topic) => onTopic(validTopic(nameOf(topic)), "Pub"));
  }
  const topics = pubSub.value.subscriptions.map(({ topic }) => onTopic(validTopic(nameOf(topic)), "Sub"));
  return [onGroup(validGroup(nameOf(pubSub.value.group)), "Sub"), ...topics];
}

/** Transaction checks show a producer the messages of every topic that its session has ever used. */
function checkNeeds(session: Session | undefined): Need[] {
  return session?.channel.topics.map((topic) => onTopic(topic, "Pub")) ?? [];
}

export function heartbeat({ broker, sessions, renewals }: Context, call: GrpcCall, bytes: Uint8Array): void {
  const { group } = decode(HeartbeatRequestSchema, bytes);
  const session = sessions.of(call);
  // A client that has lost the rights for its settings can't keep its session alive.
  authorize(
    broker,
    call,
    HeartbeatRequestSchema,
    () => session ? [...session.needs, ...checkNeeds(session)] : groupNeeds(group),
  );
  call.peer.lastHeartbeatMs = broker.clock.nowMs();
  renewals.onHeard(clientKeyOf(call));
  if (session === undefined) {
    throw new StatusError(Code.UNRECOGNIZED_CLIENT_TYPE, "the client has no telemetry stream with settings");
  }
  session.onHeartbeat();
  respond(call, OK);
}

export function notifyClientTermination(
  context: Context,
  call: GrpcCall,
  bytes: Uint8Array,
): void {
  const { broker, sessions, renewals } = context;
  const { group } = decode(NotifyClientTerminationRequestSchema, bytes);
  authorize(broker, call, NotifyClientTerminationRequestSchema, () => groupNeeds(group));
  for (const session of sessions.allOf(call)) session.terminate();
  if (nameOf(group) !== "") renewals.release(clientKeyOf(call));
  unsubscribeAll(context, call, nameOf(group));
  respond(call, OK);
}

function groupNeeds(group: Resource | undefined): Need[] {
  return nameOf(group) === "" ? [] : [onGroup(nameOf(group), "Sub")];
}
