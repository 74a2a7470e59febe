// SPDX-License-Identifier: Apache-2.0
/** Lists and closes the connections of all client ports. Rates are measured on request, and cost nothing before. */
import { type Clock, sleep } from "../base/loop/clock.ts";
import { eachSliced } from "../base/loop/slices.ts";
import {
  type ClientList,
  type ClientProtocol,
  type ClientSelection,
  type ConnectedClient,
  type Library,
  type ListClientsRequest,
  MAX_LISTED_CLIENTS,
  MAX_SAMPLE_MS,
} from "../protocol/bodies/connected_clients.ts";
import { refused } from "../protocol/response_error.ts";
import { formatAddress, type HostAddress } from "./connection.ts";

/** Clients choose these texts, and a list must fit into a frame. */
const MAX_ID_LENGTH = 255;
const MAX_NAME_LENGTH = 64;

export interface Traffic {
  readonly bytesRead: number;
  readonly bytesWritten: number;
}

/** One client on one connection, as its port knows it. */
export interface Connected {
  readonly protocol: ClientProtocol;
  readonly clientId: string | undefined;
  readonly user: string | undefined;
  readonly remote: HostAddress;
  readonly library: Library | undefined;
  readonly isSecure: boolean;
  /** Wall-clock time. */
  readonly connectedMs: number;
  /** Undefined if it counts the bytes of other clients too. */
  readonly traffic: Traffic | undefined;
  disconnect(): void;
}

export async function listConnected(
  clock: Clock,
  all: Iterable<Connected>,
  request: ListClientsRequest,
): Promise<ClientList> {
  const { limit, sampleMs } = request;
  if (limit < 1 || limit > MAX_LISTED_CLIENTS || sampleMs < 0 || sampleMs > MAX_SAMPLE_MS) {
    throw refused(`limit must be 1 to ${MAX_LISTED_CLIENTS}, and sampleMs at most ${MAX_SAMPLE_MS}`);
  }
  const samples: Sample[] = [];
  await eachSelected(clock, all, request, (one) => samples.push(new Sample(one, clock.monotonicMs())));
  if (sampleMs > 0) {
    await sleep(clock, sampleMs);
    await eachSliced(clock, samples, (sample) => sample.end(clock.monotonicMs()));
  }
  // Most connections of a large fleet are idle, and need no sorting.
  const busy = samples.filter(({ bytesPerSecond }) => bytesPerSecond > 0)
    .sort((a, b) => b.bytesPerSecond - a.bytesPerSecond);
  const idle = samples.filter(({ bytesPerSecond }) => bytesPerSecond === 0);
  return { total: samples.length, clients: busy.concat(idle).slice(0, limit).map(described) };
}

/** @returns the connections that were closed @throws ResponseError if the selection names nobody */
export async function disconnectSelected(
  clock: Clock,
  all: Iterable<Connected>,
  selection: ClientSelection,
): Promise<ClientList> {
  if (!selection.client && !selection.user) throw refused("name the client or the user to disconnect");
  const clients: ConnectedClient[] = [];
  let total = 0;
  await eachSelected(clock, all, selection, (one) => {
    if (total++ < MAX_LISTED_CLIENTS) clients.push(described(new Sample(one, 0)));
    one.disconnect();
  });
  return { total, clients };
}

async function eachSelected(
  clock: Clock,
  all: Iterable<Connected>,
  { client, contains, user, protocol }: ClientSelection,
  work: (one: Connected) => void,
): Promise<void> {
  const part = contains?.toLowerCase();
  const isNamed = ({ clientId, remote }: Connected) =>
    clientId === client || clientId?.slice(0, MAX_ID_LENGTH) === client || formatAddress(remote) === client;
  const hasPart = ({ clientId, user, remote, library }: Connected, part: string) =>
    [clientId, user, formatAddress(remote), library && `${library.name} ${library.version ?? ""}`]
      .some((text) => text?.toLowerCase().includes(part));
  await eachSliced(clock, all, (one) => {
    if ((protocol && one.protocol !== protocol) || (user && one.user !== user)) return;
    if ((client && !isNamed(one)) || (part && !hasPart(one, part))) return;
    work(one);
  });
}

class Sample {
  inBytesPerSecond: number | null = null;
  outBytesPerSecond: number | null = null;
  readonly #startMs: number;
  readonly #readBefore: number;
  readonly #writtenBefore: number;

  constructor(readonly connected: Connected, nowMs: number) {
    this.#startMs = nowMs;
    this.#readBefore = connected.traffic?.bytesRead ?? 0;
    this.#writtenBefore = connected.traffic?.bytesWritten ?? 0;
  }

  get bytesPerSecond(): number {
    return (this.inBytesPerSecond ?? 0) + (this.outBytesPerSecond ?? 0);
  }

  end(nowMs: number): void {
    const { traffic } = this.connected;
    if (traffic === undefined) return;
    // A socket that has closed meanwhile may have lost its counts.
    const rate = (bytes: number) => bytes > 0 ? Math.ceil(bytes * 1000 / (nowMs - this.#startMs)) : 0;
    this.inBytesPerSecond = rate(traffic.bytesRead - this.#readBefore);
    this.outBytesPerSecond = rate(traffic.bytesWritten - this.#writtenBefore);
  }
}

function described({ connected, inBytesPerSecond, outBytesPerSecond }: Sample): ConnectedClient {
  const { protocol, clientId, user, remote, library, isSecure, connectedMs } = connected;
  return {
    protocol,
    clientId: clientId?.slice(0, MAX_ID_LENGTH) ?? null,
    user: user?.slice(0, MAX_NAME_LENGTH) ?? null,
    address: formatAddress(remote),
    library: library ?? null,
    isTls: isSecure,
    connectedMs,
    inBytesPerSecond,
    outBytesPerSecond,
  };
}

/** A library from what a client says about itself. */
export function namedLibrary(name: string, version: string | undefined): Library {
  return { name: name.slice(0, MAX_NAME_LENGTH), version: version?.slice(0, MAX_NAME_LENGTH) || null };
}
