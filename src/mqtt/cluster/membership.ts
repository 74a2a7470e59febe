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
import type { Guest, Key } from "./questions.ts";
import { Refusal, RemoteShareClient } from "./remote_share_client.ts";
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

export interface MembershipContext extends Pick<Broker, "clock" | "settings"> {
  readonly homes: {
    find(
      key: Key,
      use: (found: { home?: Peer | undefined; awaited?: Peer | undefined }) => void,
    ): Promise<void>;
    dismiss(clientId: string): void;
  };
  readonly peers: Peers;
  readonly tickets: Tickets;
  readonly counts: Counts;
}

export interface MqttMaster {
  readonly clientId: string;
  readonly username: string | undefined;
  readonly expirySeconds: number;
}

export function isStandIn(clientId: string): boolean {
  return clientId.startsWith(STAND_IN_PREFIX);
}

/** @param master the one that has the member's session */
export function standInIdOf(master: string, clientId: string, text: string): string {
  const hash = createHash("sha256").update(JSON.stringify([master, clientId, text])).digest("hex");
  return `${STAND_IN_PREFIX}${[...clientId].slice(0, MAX_NAMED_LENGTH).join("")}/${hash.slice(0, 16)}`;
}

/** One connection of the session. */
interface Visit {
  readonly outbox: Outbox;
  readonly guest: Guest;
  readonly tried: PromiseWithResolvers<void>;
  refusal?: MqttError | undefined;
  standIn?: RemoteShareClient;
}

export class Membership {
  readonly #context: MembershipContext;
  readonly #member: MqttMaster;
  readonly #onHere: () => void;
  readonly #packetIds = new Map<number, number>();
  #visit: Visit | undefined;

  /** @param onHere makes it an ordinary subscription, because the share is here or is new */
  constructor(
    context: MembershipContext,
    member: MqttMaster,
    readonly text: string,
    public options: SubscriptionOptions,
    onHere: () => void,
  ) {
    this.#context = context;
    this.#member = member;
    this.#onHere = onHere;
  }

  get #standInId(): string {
    return standInIdOf(this.#context.settings().brokerName, this.#member.clientId, this.text);
  }

  /** Resolves once a new member has joined, or an earlier one has tried to, or else with the refusal. */
  get refusal(): Promise<MqttError | undefined> | undefined {
    const visit = this.#visit;
    return visit?.tried.promise.then(() => this.#visit === visit ? visit.refusal : undefined);
  }

  /** @param isNew whether it rather begins the share anew than waits for an absent master */
  attach(outbox: Outbox, from: Omit<Guest, "member">, isNew: boolean): void {
    this.detach();
    const { clientId, username } = this.#member;
    const guest = { ...from, member: { clientId, username } };
    this.#visit = { outbox, guest, tried: Promise.withResolvers() };
    void this.#keepJoined(this.#visit, isNew);
  }

  detach(): void {
    this.#visit?.standIn?.close();
    this.#visit = undefined;
  }

  /** A stand-in on an absent master stays until it expires. */
  leave(): void {
    this.detach();
    this.#context.homes.dismiss(this.#standInId);
    for (const peer of this.#context.peers.all) {
      if (peer.hasPort) peer.ask("dismiss", { clientId: this.#standInId }).catch(() => {});
    }
  }

  async #keepJoined(visit: Visit, isNew: boolean): Promise<void> {
    const { clock, counts } = this.#context;
    let loggedProblem: string | undefined;
    let isMember = !isNew;
    const onJoined = () => {
      isMember = true;
      visit.refusal = undefined;
      loggedProblem = undefined;
      visit.tried.resolve();
    };
    for (let attempt = 1; this.#visit === visit; attempt++) {
      try {
        await this.#join(visit, isMember, onJoined);
      } catch (error) {
        visit.refusal = error instanceof Refusal ? error : undefined;
        const problem = visit.refusal ?? new MqttError("server_unavailable", messageOf(error));
        if (problem.message !== loggedProblem) {
          counts.refuse(`${this.#member.clientId} can't receive from ${this.text} now`, problem);
        }
        loggedProblem = problem.message;
      }
      if (!isMember && attempt >= MAX_FIRST_ATTEMPTS) {
        visit.refusal ??= new MqttError("unspecified", "the master that has the share can't be reached");
      }
      if (isMember || visit.refusal !== undefined) visit.tried.resolve();
      if (this.#visit === visit) await sleep(clock, RETRY_MS);
    }
    visit.tried.resolve();
  }

  /** Resolves when the connection to the share's home has ended, or none is needed. */
  async #join(visit: Visit, mayWait: boolean, onJoined: () => void): Promise<void> {
    const { homes, tickets, clock } = this.#context;
    let home: Peer | undefined;
    await homes.find(`share ${this.text}`, (found) => {
      if (this.#visit !== visit || (mayWait && found.awaited)) return;
      ({ home } = found);
      if (home !== undefined) return;
      this.#onHere();
      // It has one here if the share has moved here.
      homes.dismiss(this.#standInId);
    });
    if (home === undefined) return;
    const socket = await tickets.visit(home, visit.guest);
    if (this.#visit !== visit) return void socket.destroy();
    const { text, options } = this;
    const wanted = {
      clientId: this.#standInId,
      expirySeconds: Math.max(this.#member.expirySeconds, MIN_STAND_IN_SECONDS),
      text,
      options,
      packetIds: this.#packetIds,
    };
    visit.standIn = new RemoteShareClient(clock, socket, visit.outbox, wanted, onJoined);
    await visit.standIn.ended;
  }
}
