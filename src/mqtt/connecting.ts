// SPDX-License-Identifier: Apache-2.0
/** CONNECT: admits a client and opens its session. */
import { Buffer } from "node:buffer";
import { randomUUID } from "node:crypto";
import { ASSIGNED_ID_PREFIX } from "./cluster/known_clients.ts";
import { isStandIn, STAND_IN_PREFIX } from "./cluster/membership.ts";
import type { ForwardedClient } from "./cluster/questions.ts";
import { MAX_TOPIC_ALIASES, Outbox } from "./delivery/outbox.ts";
import { Inbox, type InboxConnection } from "./inbox.ts";
import { draftOf } from "./messages/publisher.ts";
import { isStorable, requireTopic } from "./messages/topics.ts";
import { PreauthenticatedRights, quotaError, Rights } from "./rights.ts";
import { willRowOf } from "./sessions/wills.ts";
import type { State } from "./state.ts";
import type { Reply, Subscriber } from "./subscribing.ts";
import { connack, type Connect } from "./wire/connect.ts";
import { MqttError } from "./wire/reasons.ts";

const MAX_NAME_BYTES = 1024;

/** A connection with its session. */
export interface ConnectedClient extends Subscriber {
  readonly inbox: Inbox;
  readonly outbox: Outbox;
  /** The limit that the CONNACK has stated. */
  readonly maxPacketBytes: number;
}

export interface Admission {
  /** @param isTakeover whether it replaces a connection @throws MqttError if the server takes no client now */
  admit(isTakeover: boolean): void;
}

/** Whether another master may have the session. Only a proven user makes this one ask. @throws MqttError */
export function mayBeElsewhere(state: State, { remote, version }: InboxConnection, given: Connect): boolean {
  if (state.peers.isAlone || given.clientId === "") return false;
  const clientId = clientIdOf(given, version);
  new Rights(state, remote, given).requireUser();
  // Opening the session would publish its will, which is wrong if the client has connected elsewhere since.
  return !state.owners.isHere(`session ${clientId}`) ||
    state.sessions.table.get(clientId)?.will !== undefined;
}

/** @param member whom the session stands for @throws MqttError */
export function connect(
  state: State,
  admission: Admission,
  connection: InboxConnection,
  given: Connect,
  member?: ForwardedClient["member"],
): { connected: ConnectedClient; reply: Reply } {
  const { version, output, remote } = connection;
  const settings = state.settings();
  const { will, username, password, isCleanStart, maxPacketBytes, maxTopicAlias } = given;
  const clientId = clientIdOf(given, version);
  if (member === undefined && isStandIn(clientId)) {
    throw new MqttError("client_id_invalid", `client ids that start with ${STAND_IN_PREFIX} are reserved`);
  }
  const rights = member === undefined
    ? new Rights(state, remote, { clientId, username, password })
    : new PreauthenticatedRights(state, remote, { ...member, password });
  rights.requireUser();
  state.restoration.restore(clientId);
  const replaced = state.sessions.table.get(clientId)?.client;
  admission.admit(replaced !== undefined);
  const isReturning = replaced !== undefined && replaced.user === rights.provenUser;
  const refusal = isReturning
    ? undefined
    : quotaError(state.quotas.refusal(rights.provenUser, "connections"));
  if (refusal !== undefined) throw refusal;
  if (will !== undefined) requireTopic(will.topic);
  const willRow = will &&
    willRowOf(draftOf(will, clientId, state.mapping, rights), remote.host, will.properties?.willDelaySeconds);
  const sessionExpirySeconds = Math.min(given.sessionExpirySeconds, settings.mqttMaxSessionExpirySeconds);
  const keepAliveSeconds = keepAliveOf(given, version, settings.mqttMaxKeepAliveSeconds);
  const request = {
    clientId,
    username: rights.requireOwner(sessionExpirySeconds > 0),
    isCleanStart,
    keepAliveSeconds,
    sessionExpirySeconds,
    connectedMs: connection.connectedMs,
  };
  const { session, isResumed, needsConfirmation } = state.sessions.open(request, willRow);
  const receiveMaximum = Math.min(given.receiveMaximum, settings.mqttMaxInflight);
  const options = { version, output, rights, connection, receiveMaximum, maxPacketBytes, maxTopicAlias };
  const outbox = new Outbox(state, session, { ...options, quotas: state.quotas });
  session.outbox = outbox;
  session.client = connection;
  session.source = remote;
  for (const subscription of session.subscriptions.values()) {
    outbox.add(subscription);
    // This follows the attachment, so a session that is no longer kept still gets what it has collected.
    subscription.update();
  }
  session.memberships?.forEach((membership) => session.attach(membership, false));
  const packet = connack(version, isResumed, {
    receiveMaximum: settings.mqttReceiveMaximum,
    maxPacketBytes: settings.mqttMaxPacketBytes,
    maxTopicAlias: MAX_TOPIC_ALIASES,
    keepAliveSeconds: keepAliveSeconds === given.keepAliveSeconds ? undefined : keepAliveSeconds,
    clientId: clientId === given.clientId ? undefined : clientId,
    sessionExpirySeconds: sessionExpirySeconds === given.sessionExpirySeconds
      ? undefined
      : sessionExpirySeconds,
  });
  const inbox = new Inbox(state, connection, session, rights, settings.mqttReceiveMaximum);
  const connected = {
    state,
    session,
    rights,
    connection,
    inbox,
    outbox,
    maxPacketBytes: settings.mqttMaxPacketBytes,
  };
  return { connected, reply: { packet, needsConfirmation } };
}

/** A client of MQTT 3 can't be told to ping more often. A keep-alive of 0 means none. */
function keepAliveOf({ keepAliveSeconds }: Connect, version: number, maxSeconds: number): number {
  return version === 5 && (keepAliveSeconds || Infinity) > maxSeconds ? maxSeconds : keepAliveSeconds;
}

function clientIdOf({ clientId, username = "", isCleanStart }: Connect, version: number): string {
  if (Buffer.byteLength(username) > MAX_NAME_BYTES) {
    throw new MqttError("bad_credentials", `the user name is longer than ${MAX_NAME_BYTES} bytes`);
  }
  if (clientId === "" && (isCleanStart || version === 5)) return ASSIGNED_ID_PREFIX + randomUUID();
  if (isStorable(clientId) && Buffer.byteLength(clientId) <= MAX_NAME_BYTES) return clientId;
  throw new MqttError(
    "client_id_invalid",
    `the client id is empty, is longer than ${MAX_NAME_BYTES} bytes, or contains U+0001, U+0002 or U+FFFD`,
  );
}
