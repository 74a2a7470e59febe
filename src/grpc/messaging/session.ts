// SPDX-License-Identifier: Apache-2.0
/** A client with an open telemetry stream. It is a member of its groups for as long as the stream lasts. */
import { Buffer } from "node:buffer";
import type { Need } from "../../access/access.ts";
import { sleep } from "../../base/loop/clock.ts";
import type { SubscriptionData } from "../../protocol/bodies/subscription_data.ts";
import type { GroupConfig } from "../../protocol/bodies/subscription_group.ts";
import { LANGUAGES } from "../../protocol/language.ts";
import { CURRENT_VERSION } from "../../protocol/version.ts";
import type { Backend } from "../backend.ts";
import type { GrpcCall } from "../call.ts";
import { ClientType, Language, type Settings } from "../generated/definition_pb.ts";
import { TelemetryCommandSchema } from "../generated/service_pb.ts";
import { languageIn } from "../client_headers.ts";
import { decode } from "../wire/codec.ts";
import { clientIdOf, clientKeyOf } from "./caller.ts";
import { ClientChannel } from "./client_channel.ts";
import { writeServerSettings } from "./client_settings.ts";
import type { Link } from "./renewals.ts";
import { nameOf, subscriptionOf } from "./resources.ts";
import { OK, startResponse } from "./status.ts";

/** The field of a `TelemetryCommand`. */
const SETTINGS = 2;
const MAX_SESSIONS_PER_CLIENT = 16;
const PUSH_TYPES = [ClientType.PUSH_CONSUMER, ClientType.LITE_PUSH_CONSUMER];

/** A producer's groups are the topics that it declares. One without any is in this group, so that a drain sees it. */
export const TOPICLESS_PRODUCERS = "GRPC_PRODUCERS";

/**
 * The Node.js client misses settings that arrive while it still fetches the routes of further topics, and then
 * waits five minutes. It gets them again after each of these pauses.
 */
const REPEAT_PAUSES_MS = [100, 200, 700, 2000, 7000];

export class Session implements Link {
  lastHeartbeatMs = 0;
  /** Clients choose once whether to keep the order, and the group may become orderly later. */
  isToldUnordered = false;
  readonly channel: ClientChannel;
  /** The client's long polls. */
  readonly polls = new Set<{ stopWaiting(): void }>();
  readonly #broker: Backend;
  /** The group's configuration as the client was last told. */
  #toldGroup: GroupConfig | undefined;

  /** The rights that the client's settings need. */
  needs: readonly Need[] = [];
  /** The command with those settings, as Latin-1 text: decoded, they would be a tenth of an idle client's memory. */
  #command = "";
  #language = "";
  #isTerminated = false;

  constructor(broker: Backend, call: GrpcCall) {
    this.#broker = broker;
    this.channel = new ClientChannel(call);
  }

  /**
   * Registers the client with validated settings, and sends it the server's.
   * @param command the encoded command that holds them
   */
  configure(settings: Settings, command: string, needs: readonly Need[]): void {
    const { pubSub, clientType } = settings;
    const isFirst = this.#command === "";
    this.needs = needs;
    this.#command = command;
    this.#language = languageOf(settings, this.channel.call);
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
    this.#sendSettings(settings);
    const topics = pubSub.case === "subscription" ? pubSub.value.subscriptions : pubSub.value?.topics ?? [];
    if (isFirst && this.#language === "NODE_JS" && topics.length > 1) void this.#repeatSettings();
  }

  get isClosed(): boolean {
    return this.channel.closed;
  }

  /** Lets a producer be asked about its transactions in a topic that it did not declare. */
  addTopic(topic: string): void {
    if (!this.channel.producesTo(topic)) this.#register([topic]);
  }

  /** A client reports a changed filter only minutes later. Until then, its group would keep messages for the old one. */
  onReceive(group: string, used: SubscriptionData): void {
    const { consumer } = this.channel;
    if (consumer?.groupName !== group || this.#isTerminated) return;
    const known = consumer.subscriptionDataSet.find(({ topic }) => topic === used.topic);
    if (known?.subString === used.subString) return;
    const others = consumer.subscriptionDataSet.filter((one) => one !== known);
    this.channel.consumer = { ...consumer, subscriptionDataSet: [...others, used] };
    this.#register([]);
  }

  onHeartbeat(): void {
    this.lastHeartbeatMs = this.#broker.clock.nowMs();
    this.#register([]);
    if (this.#group() !== this.#toldGroup) this.#sendSettingsAgain();
  }

  /** Clients wait for their long polls before they exit, and would drop any messages that those bring. */
  terminate(): void {
    this.#isTerminated = true;
    this.channel.leave();
    for (const poll of this.polls) poll.stopWaiting();
  }

  #register(moreTopics: readonly string[]): void {
    const { channel: connection } = this;
    const clientId = clientIdOf(connection.call);
    const topics = [...new Set([...connection.topics, ...moreTopics])];
    const consumers = connection.consumer === undefined ? [] : [connection.consumer];
    const producerGroups = topics.length + consumers.length > 0 ? topics : [TOPICLESS_PRODUCERS];
    this.#broker.heartbeat(
      { connection, clientId, language: this.#language, version: CURRENT_VERSION },
      { clientId, producerGroups, consumers, fingerprint: 0, withoutSubscriptions: false },
    );
    connection.topics = topics;
  }

  #group(): GroupConfig | undefined {
    return this.channel.consumer && this.#broker.groups.get(this.channel.consumer.groupName);
  }

  async #repeatSettings(): Promise<void> {
    for (const pauseMs of REPEAT_PAUSES_MS) {
      await sleep(this.#broker.clock, pauseMs);
      if (this.isClosed) return;
      this.#sendSettingsAgain();
    }
  }

  #sendSettingsAgain(): void {
    const { command } = decode(TelemetryCommandSchema, Buffer.from(this.#command, "latin1"));
    if (command.case === "settings") this.#sendSettings(command.value);
  }

  #sendSettings(asked: Settings): void {
    this.#toldGroup = this.#group();
    this.isToldUnordered ||= !this.#toldGroup?.consumeMessageOrderly;
    const writer = startResponse(OK);
    const start = writer.begin(SETTINGS);
    writeServerSettings(writer, asked, this.#broker.settings(), this.#toldGroup);
    this.channel.call.send(writer.end(start));
  }
}

/** One of the names that Apache's tools can read. */
function languageOf({ userAgent }: Settings, { head }: GrpcCall): string {
  const names = [Language[userAgent?.language ?? 0], languageIn(head)];
  return names.find((name) => LANGUAGES.some((known) => known === name)) ?? "OTHER";
}

/** A client can have several streams: one for each name of this broker, or a dead one beside its successor. */
export class Sessions {
  readonly #byClient = new Map<string, Session[]>();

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
    session.isToldUnordered = this.of(call)?.isToldUnordered ?? false;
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
