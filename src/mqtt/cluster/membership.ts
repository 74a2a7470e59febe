// SPDX-License-Identifier: Apache-2.0
/**
 * A session's subscription to a share that lives on another master. A stand-in session there is the member: this
 * master is its MQTT client while the session is connected, and passes messages and acknowledgements on. So the
 * share's turns, backlog, rights and redeliveries are those of any other.
 */
import { createHash } from "node:crypto";
import { sleep } from "../../base/loop/clock.ts";
import { messageOf } from "../../base/message_of.ts";
import type { Broker } from "../broker_view.ts";
import type { Counts } from "../counts.ts";
import type { Outbox } from "../delivery/outbox.ts";
import type { SubscriptionOptions } from "../delivery/subscription.ts";
import { MqttError } from "../wire/reasons.ts";
import type { Peer } from "./peer.ts";
import type { Peers } from "./peers.ts";
import type { ForwardedClient, OwnedKey } from "./questions.ts";
import { RemoteShareClient, ShareRefusal } from "./remote_share_client.ts";
import type { Tickets } from "./tickets.ts";

export const STAND_IN_PREFIX = "$member/";
/**
 * A stand-in is a kept session also if its member's is not, so that the share outlives a restart of its master. The
 * end of the member's session dismisses it; the expiry is for a member whose master has crashed.
 */
export const MIN_STAND_IN_SECONDS = 60;
/** A new member's SUBSCRIBE fails after this many attempts to join. */
const MAX_FIRST_ATTEMPTS = 3;
const MAX_NAMED_LENGTH = 200;
const RETRY_MS = 500;

export interface RemoteMembershipContext extends Pick<Broker, "clock" | "settings"> {
  readonly owners: {
    find(
      key: OwnedKey,
      use: (found: { owner?: Peer | undefined; awaited?: Peer | undefined }) => void,
    ): Promise<void>;
    dismiss(clientId: string): void;
  };
  readonly peers: Peers;
  readonly tickets: Tickets;
  readonly counts: Counts;
}

export interface MemberSession {
  readonly clientId: string;
  readonly username: string | undefined;
  readonly expirySeconds: number;
}

export function isStandIn(clientId: string): boolean {
  return clientId.startsWith(STAND_IN_PREFIX);
}

/** @param master the master that has the member's session */
export function standInIdOf(master: string, clientId: string, text: string): string {
  const hash = createHash("sha256").update(JSON.stringify([master, clientId, text])).digest("hex");
  return `${STAND_IN_PREFIX}${[...clientId].slice(0, MAX_NAMED_LENGTH).join("")}/${hash.slice(0, 16)}`;
}

/** One connection of the session. */
interface MemberConnection {
  readonly outbox: Outbox;
  readonly guest: ForwardedClient;
  readonly tried: PromiseWithResolvers<void>;
  refusal?: MqttError | undefined;
  standIn?: RemoteShareClient;
}

export class RemoteMembership {
  /** Set once the session moves: the master after which its stand-in is named. */
  firstMaster: string | undefined;
  readonly #context: RemoteMembershipContext;
  readonly #member: MemberSession;
  readonly #onHere: () => void;
  readonly #packetIds = new Map<number, number>();
  #connection: MemberConnection | undefined;

  /** @param onHere makes it an ordinary subscription, because the share is here or is new */
  constructor(
    context: RemoteMembershipContext,
    member: MemberSession,
    readonly text: string,
    public options: SubscriptionOptions,
    onHere: () => void,
  ) {
    this.#context = context;
    this.#member = member;
    this.#onHere = onHere;
  }

  get #standInId(): string {
    return standInIdOf(
      this.firstMaster ?? this.#context.settings().brokerName,
      this.#member.clientId,
      this.text,
    );
  }

  get #standInSeconds(): number {
    return Math.max(this.#member.expirySeconds, MIN_STAND_IN_SECONDS);
  }

  /** Resolves once a new member has joined, or an earlier one has tried to, or else with the refusal. */
  get refusal(): Promise<MqttError | undefined> | undefined {
    const connection = this.#connection;
    return connection?.tried.promise.then(() =>
      this.#connection === connection ? connection.refusal : undefined
    );
  }

  /** @param isNew whether it rather begins the share anew than waits for an absent master */
  attach(outbox: Outbox, from: Omit<ForwardedClient, "member">, isNew: boolean): void {
    this.detach();
    const { clientId, username } = this.#member;
    const guest = { ...from, member: { clientId, username } };
    this.#connection = { outbox, guest, tried: Promise.withResolvers() };
    void this.#keepJoined(this.#connection, isNew);
  }

  detach(): void {
    this.#connection?.standIn?.disconnect(this.#standInSeconds);
    this.#connection = undefined;
  }

  /** A stand-in on an absent master stays until it expires. */
  leave(): void {
    this.detach();
    this.#context.owners.dismiss(this.#standInId);
    for (const peer of this.#context.peers.all) {
      if (peer.hasPort) peer.ask("dismiss", { clientId: this.#standInId }).catch(() => {});
    }
  }

  async #keepJoined(connection: MemberConnection, isNew: boolean): Promise<void> {
    const { clock, counts } = this.#context;
    let loggedProblem: string | undefined;
    let isMember = !isNew;
    const onJoined = () => {
      isMember = true;
      connection.refusal = undefined;
      loggedProblem = undefined;
      connection.tried.resolve();
    };
    for (let attempt = 1; this.#connection === connection; attempt++) {
      try {
        await this.#join(connection, isMember, onJoined);
      } catch (error) {
        connection.refusal = error instanceof ShareRefusal ? error : undefined;
        const problem = connection.refusal ?? new MqttError("server_unavailable", messageOf(error));
        if (problem.message !== loggedProblem) {
          counts.refuse(`${this.#member.clientId} can't receive from ${this.text} now`, problem);
        }
        loggedProblem = problem.message;
      }
      if (!isMember && attempt >= MAX_FIRST_ATTEMPTS) {
        connection.refusal ??= new MqttError("unspecified", "the master that has the share can't be reached");
      }
      if (isMember || connection.refusal !== undefined) connection.tried.resolve();
      if (this.#connection === connection) await sleep(clock, RETRY_MS);
    }
    connection.tried.resolve();
  }

  /** Resolves when the connection to the share's master has ended, or none is needed. */
  async #join(connection: MemberConnection, mayWait: boolean, onJoined: () => void): Promise<void> {
    const { owners, tickets, clock } = this.#context;
    let owner: Peer | undefined;
    await owners.find(`share ${this.text}`, (found) => {
      if (this.#connection !== connection || (mayWait && found.awaited)) return;
      ({ owner } = found);
      if (owner !== undefined) return;
      this.#onHere();
      // The member has a stand-in here if the share has moved here.
      owners.dismiss(this.#standInId);
    });
    if (owner === undefined) return;
    const socket = await tickets.connectTo(owner, connection.guest);
    if (this.#connection !== connection) return void socket.destroy();
    const { text, options } = this;
    const wanted = {
      clientId: this.#standInId,
      expirySeconds: this.#standInSeconds,
      text,
      options,
      packetIds: this.#packetIds,
    };
    connection.standIn = new RemoteShareClient(clock, socket, connection.outbox, wanted, onJoined);
    await connection.standIn.ended;
  }
}
