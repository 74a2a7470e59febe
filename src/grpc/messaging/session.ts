// SPDX-License-Identifier: Apache-2.0
/** A client with an open telemetry stream. It is a member of its groups for as long as the stream lasts. */
import type { GroupConfig } from "../../protocol/bodies/subscription_group.ts";
import { LANGUAGES } from "../../protocol/language.ts";
import { CURRENT_VERSION } from "../../protocol/version.ts";
import type { Backend } from "../backend.ts";
import type { GrpcCall } from "../call.ts";
import { ClientType, Language, type Settings } from "../generated/definition_pb.ts";
import { TelemetryCommandSchema } from "../generated/service_pb.ts";
import { encode } from "../wire/codec.ts";
import { clientIdOf, clientKeyOf } from "./caller.ts";
import { ClientChannel } from "./client_channel.ts";
import { serverSettings } from "./client_settings.ts";
import { nameOf, subscriptionOf } from "./resources.ts";
import { OK } from "./status.ts";

const MAX_SESSIONS_PER_CLIENT = 16;
const PUSH_TYPES = [ClientType.PUSH_CONSUMER, ClientType.LITE_PUSH_CONSUMER];

export class Session {
  readonly channel: ClientChannel;
  /** The client's long polls. */
  readonly polls = new Set<{ stopWaiting(): void }>();
  readonly #broker: Backend;
  /** The group's configuration as the client was last told. */
  #toldGroup: GroupConfig | undefined;

  constructor(broker: Backend, call: GrpcCall, public settings: Settings) {
    this.#broker = broker;
    this.channel = new ClientChannel(call);
  }

  /** Registers the client with validated settings, and sends it the server's. */
  configure(settings: Settings): void {
    const { pubSub, clientType } = this.settings = settings;
    if (pubSub.case === "subscription") {
      this.channel.consumer = {
        groupName: nameOf(pubSub.value.group),
        consumeType: PUSH_TYPES.includes(clientType!) ? "CONSUME_PASSIVELY" : "CONSUME_ACTIVELY",
        messageModel: "CLUSTERING",
        consumeFromWhere: "CONSUME_FROM_LAST_OFFSET",
        unitMode: false,
        subscriptionDataSet: pubSub.value.subscriptions.map(({ topic, expression }) =>
          subscriptionOf(this.#broker, nameOf(topic), expression)
        ),
      };
    }
    this.#register(pubSub.case === "publishing" ? pubSub.value.topics.map(nameOf) : []);
    this.#sendSettings();
  }

  /** Lets a producer be asked about its transactions in a topic that it did not declare. */
  addTopic(topic: string): void {
    if (!this.channel.producesTo(topic)) this.#register([topic]);
  }

  onHeartbeat(): void {
    this.#register([]);
    if (this.#group() !== this.#toldGroup) this.#sendSettings();
  }

  /** Clients wait for their long polls before they exit, and would drop any messages that those bring. */
  terminate(): void {
    this.channel.leave();
    for (const poll of this.polls) poll.stopWaiting();
  }

  #register(moreTopics: readonly string[]): void {
    const { channel: connection } = this;
    const clientId = clientIdOf(connection.call);
    const producerGroups = [...new Set([...connection.topics, ...moreTopics])];
    const consumers = connection.consumer === undefined ? [] : [connection.consumer];
    this.#broker.heartbeat(
      { connection, clientId, language: this.#language(), version: CURRENT_VERSION },
      { clientId, producerGroups, consumers, fingerprint: 0, withoutSubscriptions: false },
    );
    connection.topics = producerGroups;
  }

  /** The Node.js client's header says HTTP, so the user agent comes first. */
  #language(): string {
    const names = [
      Language[this.settings.userAgent?.language ?? 0],
      this.channel.call.head.get("x-mq-language"),
    ];
    return names.find((name) => LANGUAGES.some((known) => known === name)) ?? "OTHER";
  }

  #group(): GroupConfig | undefined {
    return this.channel.consumer && this.#broker.groups.get(this.channel.consumer.groupName);
  }

  #sendSettings(): void {
    this.#toldGroup = this.#group();
    const value = serverSettings(this.settings, this.#broker.settings(), this.#toldGroup);
    this.channel.call.send(
      encode(TelemetryCommandSchema, { status: OK, command: { case: "settings", value } }),
    );
  }
}

/** A client can have several streams: one for each name of this broker, or a dead one beside its successor. */
export class Sessions {
  readonly #byClient = new Map<string, Session[]>();

  has(clientKey: string): boolean {
    return this.#byClient.has(clientKey);
  }

  /** The sessions of the client that makes a call, oldest first. */
  allOf(call: GrpcCall): readonly Session[] {
    return this.#byClient.get(clientKeyOf(call)) ?? [];
  }

  /** The newest session of the client. Only it gets heartbeats, so that the others expire. */
  of(call: GrpcCall): Session | undefined {
    return this.allOf(call).at(-1);
  }

  add(session: Session): Session {
    const { call } = session.channel;
    this.allOf(call).at(-MAX_SESSIONS_PER_CLIENT)?.channel.close();
    this.#byClient.set(clientKeyOf(call), [...this.allOf(call), session]);
    session.channel.onClose(() => {
      const rest = this.allOf(call).filter((other) => other !== session);
      if (rest.length > 0) this.#byClient.set(clientKeyOf(call), rest);
      else this.#byClient.delete(clientKeyOf(call));
    });
    return session;
  }
}
