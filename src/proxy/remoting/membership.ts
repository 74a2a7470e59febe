// SPDX-License-Identifier: Apache-2.0
/**
 * A client's heartbeats. They name no broker, so each goes to every set that the client needs. The last one is
 * repeated on each new connection, so that a restarted or newly elected master knows the client at once.
 */
import { Buffer } from "node:buffer";
import type { Clock } from "../../base/loop/clock.ts";
import { checkHeartbeatSize } from "../../broker/clients/heartbeat.ts";
import { INNER_PRODUCER } from "../../requests/heartbeats.ts";
import { type ConsumeType, decodeHeartbeat } from "../../protocol/bodies/heartbeat.ts";
import { unregisterClientRequest } from "../../protocol/headers/client.ts";
import { LANGUAGES } from "../../protocol/language.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { OutgoingRequest, Response } from "../../remoting/command.ts";
import type { Connection } from "../../remoting/connection.ts";
import type { Request } from "../../remoting/request.ts";
import type { Directory } from "./directory.ts";
import { noBroker, type RelayedRequest, RelayError } from "./link.ts";
import { lengthOf, unchanged } from "./unchanged.ts";

/** Clients send the same heartbeat once for each broker in their routes. */
const SAME_ROUND_MS = 1000;
/** Two periods of a client with default settings. A client that has fallen silent is not registered again. */
const LIVE_MS = 60_000;
/** A larger heartbeat is passed on, but not kept. */
const MAX_KEPT_BYTES = 262_144;
/** A client with more topics joins every set, which takes no lookups. */
const MAX_LOOKUPS = 256;
const MAX_UNANSWERED = 16;
const GREETING_TIMEOUT_MS = 30_000;
const OK: Response = { code: ResponseCode.SUCCESS };

/** What a heartbeat says. */
export interface HeartbeatGroups {
  readonly clientId: string;
  readonly language: string;
  readonly version: number;
  readonly producerGroups: Set<string>;
  readonly consumers: Map<string, { readonly consumeType: ConsumeType; readonly topics: readonly string[] }>;
}

interface Beat {
  readonly request: OutgoingRequest;
  readonly heardMs: number;
  readonly outcome: Promise<Response>;
}

interface Links {
  readonly linkedNames: string[];
  ask(brokerName: string, relayed: RelayedRequest): Promise<Response>;
}

export class Membership {
  introduced: HeartbeatGroups | undefined;
  readonly #clock: Clock;
  readonly #directory: Directory;
  readonly #links: Links;
  /** The counts of unanswered requests, by broker name. */
  readonly #unanswered = new Map<string, number>();
  /** Accepted by a broker, or not refused yet. Its signature covers its body, so it can only be repeated whole. */
  #last: Beat | undefined;
  /** Keeps heartbeats and unregistrations in order while routes are looked up. */
  #turn: Promise<unknown> = Promise.resolve();

  constructor(clock: Clock, directory: Directory, links: Links) {
    this.#clock = clock;
    this.#directory = directory;
    this.#links = links;
  }

  get isLive(): boolean {
    return this.#last !== undefined && this.#clock.monotonicMs() - this.#last.heardMs < LIVE_MS;
  }

  /** The sets that have the topics of a consumer group. Every member of the group registers with them. */
  async homesOf(group: string): Promise<string[]> {
    return await this.#setsOf(this.introduced?.consumers.get(group)?.topics ?? []);
  }

  /** The response leaves out the broker's offer of short heartbeats, which a new master could not use. */
  heartbeat(given: Request): Promise<Response> {
    const heardMs = this.#clock.monotonicMs();
    const last = this.#last;
    if (last !== undefined && heardMs - last.heardMs < SAME_ROUND_MS && isSame(last.request, given)) {
      return last.outcome;
    }
    const introduced = introducedBy(given);
    // A copy, because a view would keep the whole received buffer.
    const request = { ...unchanged(given), body: Uint8Array.from(given.body!) };
    const outcome = this.#tell(request, () => this.#setsFor(introduced)).then(({ code, remark }) => {
      if (code !== ResponseCode.SUCCESS) this.#forget(request);
      return { code, remark };
    });
    const isKept = sizeOf(request) <= MAX_KEPT_BYTES;
    this.introduced = isKept ? introduced : undefined;
    this.#last = isKept ? { request, heardMs, outcome } : undefined;
    return outcome;
  }

  unregister(request: Request): Promise<Response> {
    const { producerGroup, consumerGroup } = unregisterClientRequest.decode(request.fields);
    this.#last = undefined;
    this.introduced?.producerGroups.delete(producerGroup ?? "");
    this.introduced?.consumers.delete(consumerGroup ?? "");
    // A broker without a connection has dropped the client already.
    return this.#tell(unchanged(request), () => this.#links.linkedNames).catch(() => OK);
  }

  /** The broker checks the heartbeat again. Once it is refused, as after a revocation, it is not repeated. */
  greet(broker: Connection): void {
    if (!this.isLive) return;
    const { request } = this.#last!;
    broker.request(request, GREETING_TIMEOUT_MS).then(({ code }) => {
      const isRefused = code !== ResponseCode.SUCCESS && code !== ResponseCode.SERVICE_NOT_AVAILABLE;
      if (isRefused && this.#last?.request === request) this.#last = undefined;
    }, () => {});
  }

  #forget(request: OutgoingRequest): void {
    if (this.#last?.request !== request) return;
    this.#last = undefined;
    this.introduced = undefined;
  }

  /** Resolves with the first success, so that a broker that is away delays nobody. */
  async #tell(request: OutgoingRequest, namesOf: () => string[] | Promise<string[]>): Promise<Response> {
    const asking = this.#turn.then(namesOf).then((names) =>
      names.map((name) => this.#tellOne(name, request))
    );
    this.#turn = asking;
    const answers = await asking;
    const settled = Promise.allSettled(answers);
    const successes = answers.map(async (answer) =>
      (await answer).code === ResponseCode.SUCCESS ? await answer : Promise.reject()
    );
    return await Promise.any(successes).catch(async () => {
      const outcomes = await settled;
      const refusal = outcomes.find((one) => one.status === "fulfilled");
      if (refusal !== undefined) return refusal.value;
      throw outcomes.find((one) => one.status === "rejected")?.reason ?? noBroker();
    });
  }

  /** These requests outlive the client's, which ends with the first success, so they need a bound of their own. */
  async #tellOne(name: string, request: OutgoingRequest): Promise<Response> {
    const count = this.#unanswered.get(name) ?? 0;
    if (count >= MAX_UNANSWERED) {
      throw new RelayError(ResponseCode.SYSTEM_BUSY, `${name} has not answered the last heartbeats`);
    }
    this.#unanswered.set(name, count + 1);
    try {
      return await this.#links.ask(name, { request });
    } finally {
      this.#unanswered.set(name, this.#unanswered.get(name)! - 1);
    }
  }

  /** Any master may have an open transaction or a reply for a producer. */
  async #setsFor({ producerGroups, consumers }: HeartbeatGroups): Promise<string[]> {
    const produces = producerGroups.values().some((group) => group !== INNER_PRODUCER);
    const topics = produces ? [] : [...consumers.values()].flatMap(({ topics }) => topics);
    return [...new Set([...await this.#setsOf(topics), ...this.#links.linkedNames])];
  }

  /** All sets, if none is known to have the topics. */
  async #setsOf(topics: readonly string[]): Promise<string[]> {
    const names = topics.length > MAX_LOOKUPS ? [] : await this.#directory.namesOf(topics);
    return names.length > 0 ? names : await this.#directory.allNames();
  }
}

function introducedBy({ body, command: { language, version } }: Request): HeartbeatGroups {
  const heartbeat = decodeHeartbeat(body, 0);
  checkHeartbeatSize(heartbeat);
  const consumers = heartbeat.consumers.map(({ groupName, consumeType, subscriptionDataSet }) =>
    [groupName, { consumeType, topics: subscriptionDataSet.map(({ topic }) => topic) }] as const
  );
  return {
    clientId: heartbeat.clientId,
    language: LANGUAGES[language] ?? "OTHER",
    version,
    producerGroups: new Set(heartbeat.producerGroups),
    consumers: new Map(consumers),
  };
}

function isSame(kept: OutgoingRequest, { fields, body }: Request): boolean {
  return body !== null && Buffer.compare(kept.body!, body) === 0 &&
    kept.fields?.Signature === fields?.Signature;
}

function sizeOf({ fields, body }: OutgoingRequest): number {
  return body!.length + lengthOf(fields);
}
