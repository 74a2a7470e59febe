// SPDX-License-Identifier: Apache-2.0
/**
 * Members of one group that have the same client id, as containers with one address and process id do. They take the
 * same queues and locks. Each queue is served to one of them, and the others stand by, unless they want other messages
 * of it. Brokers need not agree on which.
 *
 * A client that has reconnected looks the same while its old connection is open, so the served one is probed.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { consumerClientRequest } from "../../protocol/headers/admin_clients.ts";
import { parseProperties } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { type Connection, formatAddress } from "../../remoting/connection.ts";
import type { GroupSubscriptions } from "./group_subscriptions.ts";

const logger = getLogger(["rmq", "broker"]);

const PROBE_TIMEOUT_MS = 3000;
/** Longer than a long poll. A client may also keep a connection that it has stopped using, as to a second proxy. */
const INACTIVE_MS = 35_000;

export interface Standby {
  /** The served member has answered, so the two are different processes. */
  isConfirmed: boolean;
}

interface Member {
  readonly clientId: string;
  readonly connection: Connection;
}

/** A member's pulls and commits in one queue, since it was last inactive there. */
interface Reading {
  /** The lowest has begun first. */
  readonly rank: number;
  activeMs: number;
}

/** A member that has pulled or committed. */
interface Reader extends Member {
  /** All readers with its id, oldest first. They share the array. */
  readonly rivals: Reader[];
  /** By topic and queue id. */
  readonly readings: Map<string, Map<number, Reading>>;
  /** By the rival that is served instead. */
  readonly standbys: WeakMap<Reader, Standby & { activeMs: number }>;
  /** Once is enough, however often the roles change. */
  isLogged?: true;
}

export class SharedIds {
  readonly #group: string;
  readonly #subscriptions: GroupSubscriptions;
  readonly #clock: Clock;
  /** By the connection's id. */
  readonly #readers = new Map<number, Reader>();
  readonly #byClientId = new Map<string, Reader[]>();
  #nextRank = 0;

  constructor(group: string, subscriptions: GroupSubscriptions, clock: Clock) {
    this.#group = group;
    this.#subscriptions = subscriptions;
    this.#clock = clock;
  }

  /** Notes a pull or a commit. @returns whether another reader has the member's id */
  noteRead(member: Member, topic: string, queueId: number): boolean {
    const reader = this.#readers.get(member.connection.id) ?? this.#add(member);
    const activeMs = this.#clock.monotonicMs();
    const queues = reader.readings.get(topic) ?? new Map<number, Reading>();
    const reading = queues.get(queueId);
    if (reading !== undefined && activeMs - reading.activeMs < INACTIVE_MS) reading.activeMs = activeMs;
    else reader.readings.set(topic, queues.set(queueId, { rank: this.#nextRank++, activeMs }));
    return reader.rivals.length > 1;
  }

  remove(connectionId: number): void {
    const reader = this.#readers.get(connectionId);
    if (reader === undefined) return;
    this.#readers.delete(connectionId);
    reader.rivals.splice(reader.rivals.indexOf(reader), 1);
    if (reader.rivals.length === 0) this.#byClientId.delete(reader.clientId);
  }

  /** Undefined if the member is served in this queue. Call it after `noteRead`. */
  standbyOf(connectionId: number, topic: string, queueId: number): Standby | undefined {
    const reader = this.#readers.get(connectionId)!;
    const served = this.#servedFor(reader, topic, queueId);
    if (served === reader) return undefined;
    const standby = reader.standbys.get(served) ?? { isConfirmed: false, activeMs: 0 };
    if (!reader.standbys.has(served)) void this.#probe(reader, served, standby);
    reader.standbys.set(served, standby);
    standby.activeMs = this.#clock.monotonicMs();
    return standby;
  }

  /** Whether the member is known to stand by for another process. Of two that do so for each other, the later one. */
  isDuplicate(connectionId: number): boolean {
    const reader = this.#readers.get(connectionId);
    if (reader === undefined) return false;
    const standsBy = (one: Reader, served: Reader) => {
      const standby = one.standbys.get(served);
      return standby?.isConfirmed === true && this.#isActive(standby);
    };
    const place = reader.rivals.indexOf(reader);
    return reader.rivals.some((rival, at) =>
      standsBy(reader, rival) && (at < place || !standsBy(rival, reader))
    );
  }

  /** Whether a process with the member's id reads the message's queue, and wants the message. */
  reachesRival(connectionId: number, { topic, queueId, properties }: MessageRecord): boolean {
    const { rivals = [] } = this.#readers.get(connectionId) ?? {};
    return rivals.some(({ connection, readings }) => {
      const reading = readings.get(topic)?.get(queueId);
      return connection.id !== connectionId && reading !== undefined && this.#isActive(reading) &&
        this.#subscriptions.of(connection.id)?.selects(topic, parseProperties(properties));
    });
  }

  /** Whether the member still reads a queue, too long after `sinceMs` for that to be the end of an earlier pull. */
  readsLongAfter(connectionId: number, sinceMs: number): boolean {
    const byTopic = [...this.#readers.get(connectionId)?.readings.values() ?? []];
    return byTopic.flatMap((queues) => [...queues.values()])
      .some((reading) => this.#isActive(reading) && reading.activeMs - sinceMs >= INACTIVE_MS);
  }

  /** Of the queue's readers that want all that this one does: the widest, and then the first. */
  #servedFor(reader: Reader, topic: string, queueId: number): Reader {
    const own = this.#subscriptions.of(reader.connection.id);
    if (!own?.byTopic.has(topic)) return reader;
    const candidates = reader.rivals.flatMap((rival) => {
      const set = this.#subscriptions.of(rival.connection.id);
      const reading = rival.readings.get(topic)?.get(queueId);
      const isReading = reading !== undefined && this.#isActive(reading);
      return isReading && set?.coversIn(topic, own) ? [{ rival, set, rank: reading.rank }] : [];
    });
    let [best] = candidates.sort((one, other) => one.rank - other.rank);
    for (const one of candidates) {
      const wantsMore = one.set.coversIn(topic, best.set) && !best.set.coversIn(topic, one.set);
      if (wantsMore || one.set.isWiderThan(best.set)) best = one;
    }
    return best?.rival ?? reader;
  }

  #add({ clientId, connection }: Member): Reader {
    const rivals = this.#byClientId.get(clientId) ?? [];
    const reader: Reader = { clientId, connection, rivals, readings: new Map(), standbys: new WeakMap() };
    rivals.push(reader);
    this.#byClientId.set(clientId, rivals);
    this.#readers.set(connection.id, reader);
    return reader;
  }

  #isActive({ activeMs }: { activeMs: number }): boolean {
    return this.#clock.monotonicMs() - activeMs < INACTIVE_MS;
  }

  async #probe(reader: Reader, served: Reader, standby: Standby): Promise<void> {
    const { clientId, connection } = reader;
    const fields = consumerClientRequest.encode({ consumerGroup: this.#group, clientId });
    try {
      await served.connection.request(
        { code: RequestCode.GET_CONSUMER_RUNNING_INFO, fields },
        PROBE_TIMEOUT_MS,
      );
    } catch {
      // If it reads again, it is the last in line.
      return this.remove(served.connection.id);
    }
    standby.isConfirmed = true;
    if (reader.isLogged) return;
    reader.isLogged = true;
    logger.warn(
      "two members of {group} have the client id {clientId}: {idle} gets no messages while {served} runs",
      {
        group: this.#group,
        clientId,
        idle: formatAddress(connection.remote),
        served: formatAddress(served.connection.remote),
      },
    );
  }
}
