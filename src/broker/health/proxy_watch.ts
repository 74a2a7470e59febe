// SPDX-License-Identifier: Apache-2.0
/** Finds proxies that are connected and answer nothing. Their clients' sends and receives never reach a broker. */
import type { Clock } from "../../base/loop/clock.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import type { SilentProxy } from "../../protocol/bodies/broker_health.ts";
import { listClientsRequest } from "../../protocol/bodies/connected_clients.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Connection } from "../../remoting/connection.ts";
import type { Clients, ConnectionGroups } from "../clients/clients.ts";

/** By then, the proxy's clients have timed out. */
const SILENT_MS = 15_000;
/** A broker closes a silent connection. Its proxy stays reported for this long, unless one returns on its host. */
const REMEMBERED_MS = 3_600_000;

/** Selects no client. */
const QUESTION = {
  code: RequestCode.LIST_CLIENTS,
  fields: listClientsRequest.encode({
    client: "?",
    contains: undefined,
    user: undefined,
    protocol: undefined,
    limit: 1,
    sampleMs: 0,
  }),
};

export interface ProxyWatchOptions {
  readonly clock: Clock;
  readonly settings: () => Pick<BrokerSettings, "groupStallMs">;
  /** By their ids. Brokers that forward gRPC calls are among them. */
  readonly proxies: () => ReadonlyMap<string, Connection>;
  readonly clients: Pick<Clients, "groupsOn">;
}

export interface WatchedProxy extends SilentProxy {
  /** The groups of its clients when it last answered. */
  readonly groups: ConnectionGroups | undefined;
}

interface Asked {
  readonly connection: Connection;
  groups?: ConnectionGroups | undefined;
  /** Since when a question has been open; undefined if the last one was answered. */
  waitsSinceMs: number | undefined;
  /** A broker does not support the question. Other findings report one that is frozen. */
  isProxy: boolean;
}

export class ProxyWatch {
  readonly #options: ProxyWatchOptions;
  readonly #asked = new Map<string, Asked>();

  constructor(options: ProxyWatchOptions) {
    this.#options = options;
  }

  /** Asks every proxy, without waiting. @returns those that have left earlier questions unanswered for long */
  look(): WatchedProxy[] {
    const { clock, settings } = this.#options;
    const nowMs = clock.monotonicMs();
    const connected = this.#options.proxies();
    const silent: WatchedProxy[] = [];
    for (const [id, { connection, groups, waitsSinceMs = nowMs, isProxy }] of this.#asked) {
      const ageMs = Math.round(nowMs - waitsSinceMs);
      const isSilent = isProxy && ageMs >= Math.min(SILENT_MS, settings().groupStallMs);
      if (!connected.has(id) && (!isSilent || ageMs > REMEMBERED_MS)) this.#asked.delete(id);
      else if (isSilent) silent.push({ host: connection.remote.host, ageMs, groups });
    }
    for (const [id, connection] of connected) this.#ask(id, connection, nowMs);
    return silent;
  }

  #ask(id: string, connection: Connection, nowMs: number): void {
    const known = this.#asked.get(id);
    const asked: Asked = known?.connection === connection
      ? known
      : { connection, waitsSinceMs: undefined, isProxy: false };
    if (asked !== known) this.#forgetClosedOn(connection.remote.host);
    this.#asked.set(id, asked);
    asked.waitsSinceMs ??= nowMs;
    connection.request(QUESTION, SILENT_MS).then(({ code }) => {
      asked.waitsSinceMs = undefined;
      asked.groups = this.#options.clients.groupsOn(connection);
      asked.isProxy = code === ResponseCode.SUCCESS;
    }, () => {
      // A proxy that stops closes its connection while a question may be open.
      const hasStopped = connection.closed &&
        this.#options.clock.monotonicMs() - (asked.waitsSinceMs ?? nowMs) < SILENT_MS;
      if (hasStopped) asked.isProxy = false;
    });
  }

  #forgetClosedOn(host: string): void {
    for (const [id, { connection }] of this.#asked) {
      if (connection.closed && connection.remote.host === host) this.#asked.delete(id);
    }
  }
}
