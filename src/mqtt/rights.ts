// SPDX-License-Identifier: Apache-2.0
/** Applies the broker's access control to one connection. Every check uses the current users and rules. */
import { Buffer } from "node:buffer";
import {
  type Access,
  AccessDenied,
  AccessSuspended,
  ANY_TOPIC,
  type Caller,
  type Need,
  onGroup,
} from "../access/access.ts";
import { isSamePassword } from "../access/passwords.ts";
import type { HostAddress } from "../remoting/connection.ts";
import type { Broker } from "./broker_view.ts";
import { splitShare, type TopicMapping } from "./messages/topics.ts";
import type { Connect } from "./wire/connect.ts";
import { NO_BYTES } from "./wire/framer.ts";
import { MqttError } from "./wire/reasons.ts";

/** The user is unknown or disabled, the password is wrong, or access is suspended. It ends the connection. */
export class NotAuthenticated extends MqttError {}

const NO_NEEDS = () => [];

export class Rights implements Caller {
  readonly username: string | undefined;
  readonly source: HostAddress;
  readonly #access: Access;
  readonly #mapping: TopicMapping;
  readonly #clientId: string;
  readonly #password: Buffer;
  #provenSecret: string | undefined;

  constructor(
    { access, mapping }: { access: Access; mapping: TopicMapping },
    source: HostAddress,
    { clientId, username, password }: Pick<Connect, "clientId" | "username" | "password">,
  ) {
    this.#access = access;
    this.#mapping = mapping;
    this.source = source;
    this.username = username;
    this.#clientId = clientId;
    // A view would keep the whole received chunk in memory.
    this.#password = password === undefined ? NO_BYTES : Buffer.from(new Uint8Array(password).buffer);
  }

  get request(): string {
    return "mqtt";
  }

  isSignedWith(secret: string): boolean {
    if (secret === this.#provenSecret) return true;
    const isRight = isSamePassword(this.#password, secret);
    if (isRight) this.#provenSecret = secret;
    return isRight;
  }

  /** The user whose quotas apply, once a check has proven the password. */
  get provenUser(): string | undefined {
    return this.#provenSecret === undefined ? undefined : this.username;
  }

  /** @throws NotAuthenticated */
  requireUser(): void {
    const refusal = this.#check(NO_NEEDS);
    if (refusal?.reason === "server_unavailable") throw refusal;
    if (refusal !== undefined) throw new NotAuthenticated("bad_credentials", refusal.message);
  }

  /**
   * The user who owns the client id from now on. A user without a right on any topic owns none, and keeps no session.
   * @throws MqttError
   */
  requireOwner(keepsSession: boolean): string | undefined {
    const refusal = this.#access.isEnabled ? this.#check(() => [ANY_TOPIC]) : undefined;
    if (refusal !== undefined && keepsSession) throw refusal;
    return refusal === undefined ? this.provenUser : undefined;
  }

  /** The refusal, if the client may not publish to a topic, with the message in `storedTopic`. */
  refusalToPublish(topic: string, storedTopic: string): MqttError | undefined {
    return this.#access.isEnabled ? this.#check(() => [this.#need("Pub", storedTopic, topic)]) : undefined;
  }

  /** The topic that the first level names decides, also for a message in the default topic. */
  refusalToReceive(topic: string): MqttError | undefined {
    if (!this.#access.isEnabled) return undefined;
    return this.#check(() => [this.#need("Sub", this.#mapping.namedTopicOf(topic), topic)]);
  }

  /** Rules may deny a part of what the filter matches, so each message is checked too. */
  refusalOfFilter(text: string): MqttError | undefined {
    if (!this.#access.isEnabled) return undefined;
    const { group, filter } = splitShare(text);
    const namedTopic = this.#mapping.namedTopicOfFilter(filter) ?? "*";
    return this.#check(
      () => [this.#need("Sub", namedTopic, filter), ...group === undefined ? [] : [onGroup(group, "Sub")]],
    );
  }

  #need(action: "Pub" | "Sub", name: string, topic: string): Need {
    return { type: "Topic", name, actions: [action], mqtt: { topic, clientId: this.#clientId } };
  }

  #check(needs: () => readonly Need[]): MqttError | undefined {
    try {
      return void this.#access.check(this, needs);
    } catch (error) {
      if (!(error instanceof AccessDenied)) throw error;
      if (error instanceof AccessSuspended) return new NotAuthenticated("server_unavailable", error.message);
      return new (error.stage === "authentication" ? NotAuthenticated : MqttError)(
        "not_authorized",
        error.message,
      );
    }
  }
}

/** The rights of a user whose password was checked earlier: for a will, or a member on another master. */
export class PreauthenticatedRights extends Rights {
  override isSignedWith(): boolean {
    return true;
  }

  override get provenUser(): string | undefined {
    return this.username;
  }
}

/** Whether the broker refuses the clients that lack a right. */
export function isEnforcing({ access, settings }: Pick<Broker, "access" | "settings">): boolean {
  return access.isEnabled && !settings().accessDryRun;
}

/** Turns a refusal of `Quotas` into an MQTT error. */
export function quotaError(refusal: Error | undefined): MqttError | undefined {
  return refusal && new MqttError("quota_exceeded", refusal.message);
}
