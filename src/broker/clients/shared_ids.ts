// SPDX-License-Identifier: Apache-2.0
/**
 * Members of one group that have the same client id, as containers with one address and process id do. They take the
 * same queues and locks. A broker serves the pulls of one of them, and the others stand by. Brokers need not agree
 * on which.
 *
 * A client that has reconnected looks the same while its old connection is open, so the served one is probed.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { consumerClientRequest } from "../../protocol/headers/admin_clients.ts";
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

/** A member that has pulled or committed. */
interface Reader extends Member {
  /** All readers with its id, in the order of preference. They share the array. */
  readonly rivals: Reader[];
  activeMs: number;
  standby?: Standby & { readonly served: Reader };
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

  constructor(group: string, subscriptions: GroupSubscriptions, clock: Clock) {
    this.#group = group;
    this.#subscriptions = subscriptions;
    this.#clock = clock;
  }

  /** Notes a pull or a commit. @returns whether another reader has the member's id */
  noteRead(member: Member): boolean {
    const reader = this.#readers.get(member.connection.id) ?? this.#add(member);
    reader.activeMs = this.#clock.monotonicMs();
    return reader.rivals.length > 1;
  }

  remove(connectionId: number): void {
    const reader = this.#readers.get(connectionId);
    if (reader === undefined) return;
    this.#readers.delete(connectionId);
    reader.activeMs = -Infinity;
    reader.rivals.splice(reader.rivals.indexOf(reader), 1);
    if (reader.rivals.length === 0) this.#byClientId.delete(reader.clientId);
  }

  /** Undefined if the member is served in this topic. Call it after `noteRead`. */
  standbyOf(connectionId: number, topic: string): Standby | undefined {
    const reader = this.#readers.get(connectionId)!;
    const setOf = ({ connection }: Reader) => this.#subscriptions.of(connection.id);
    const rivals = reader.rivals.filter((one) => this.#isActive(one) && setOf(one)?.byTopic.has(topic));
    if (!rivals.includes(reader)) return undefined;
    const served = rivals.reduce((best, one) => setOf(one)!.isWiderThan(setOf(best)!) ? one : best);
    if (served === reader) return undefined;
    if (reader.standby?.served !== served) void this.#probe(reader, served);
    return reader.standby;
  }

  /** Whether the member is known to stand by for another process. */
  isDuplicate(connectionId: number): boolean {
    const standby = this.#readers.get(connectionId)?.standby;
    return standby?.isConfirmed === true && this.#isActive(standby.served);
  }

  #add({ clientId, connection }: Member): Reader {
    const rivals = this.#byClientId.get(clientId) ?? [];
    const reader = { clientId, connection, rivals, activeMs: 0 };
    rivals.push(reader);
    this.#byClientId.set(clientId, rivals);
    this.#readers.set(connection.id, reader);
    return reader;
  }

  #isActive({ activeMs }: Reader): boolean {
    return this.#clock.monotonicMs() - activeMs < INACTIVE_MS;
  }

  async #probe(reader: Reader, served: Reader): Promise<void> {
    const { clientId, connection } = reader;
    const standby = { served, isConfirmed: false };
    reader.standby = standby;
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
