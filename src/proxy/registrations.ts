// SPDX-License-Identifier: Apache-2.0
/** Keeps a proxy registered in groups at brokers, within the limits that brokers set for one client. */
import type { DelegatingClient } from "../access/lending.ts";
import { getLogger } from "@logtape/logtape";
import { newProxyId } from "../requests/heartbeats.ts";
import { type ConsumerData, encodeHeartbeat } from "../protocol/bodies/heartbeat.ts";
import { MAY_RECONNECT_FIELD } from "../protocol/deploy_guard.ts";
import { unregisterClientRequest } from "../protocol/headers/client.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import type { OutgoingRequest } from "../remoting/command.ts";

const logger = getLogger(["rmq", "grpc"]);

const TIMEOUT_MS = 5000;
/** Half of a broker's limit: a group whose unregistration is lost counts until it expires. */
const GROUPS_PER_CONNECTION = 2048;
/** Keeps a heartbeat well below a frame. Tags are written three times: in the expression, singly and as hashes. */
const MAX_SUBSCRIPTIONS_LENGTH = 512 << 10;
/** What a subscription takes besides its topic and expression. */
const SUBSCRIPTION_OVERHEAD = 32;

/** The groups that one broker is told of. */
export class Groups {
  readonly producers = new Set<string>();
  readonly consumers = new Map<string, ConsumerData>();

  get size(): number {
    return this.producers.size + this.consumers.size;
  }
}

export class Registrations {
  readonly #clientId = newProxyId();
  readonly #connect: () => DelegatingClient;
  readonly #clients: DelegatingClient[] = [];
  /** By the broker's address: the groups that each of `#clients` has registered. */
  readonly #told = new Map<string, Groups[]>();
  /** The last rejection, so that it is logged once. */
  #problem: string | undefined;

  /** @param isExempt whether a broker is not to be told */
  constructor(connect: () => DelegatingClient, readonly isExempt = (_address: string) => false) {
    this.#connect = connect;
  }

  /**
   * Never rejects. A failed request needs no retry: the next update repeats it, and a closed connection
   * unregisters.
   * @param wanted by the broker's address
   * @param mayReconnect whether a consumer group has left because a client has lost its connection
   */
  async update(wanted: ReadonlyMap<string, Groups>, mayReconnect = (_group: string) => false): Promise<void> {
    const sent: Promise<void>[] = [];
    for (const address of new Set([...this.#told.keys(), ...wanted.keys()])) {
      if (this.isExempt(address)) continue;
      const before = this.#told.get(address) ?? [];
      const shares = sharesOf(wanted.get(address) ?? new Groups(), before);
      if (wanted.has(address)) this.#told.set(address, shares);
      else this.#told.delete(address);
      shares.forEach((share, at) => {
        this.#clients[at] ??= this.#connect();
        const client = this.#clients[at];
        const requests = [
          ...this.#unregistrations(before[at] ?? share, share, mayReconnect),
          ...this.#heartbeats(share),
        ];
        for (const request of requests) sent.push(this.#send(client, address, request));
      });
    }
    await Promise.all(sent);
  }

  close(): void {
    for (const client of this.#clients) client.close();
  }

  async #send(client: DelegatingClient, address: string, request: OutgoingRequest): Promise<void> {
    const response = await client.request(address, request, TIMEOUT_MS).catch(() => undefined);
    if (response === undefined || response.code === ResponseCode.SUCCESS) return;
    const problem = response.remark ?? `code ${response.code}`;
    if (problem === this.#problem) return;
    this.#problem = problem;
    logger.warn("{address} rejects this proxy's groups, so it may check no transactions: {problem}", {
      address,
      problem,
    });
  }

  /** Producers have a heartbeat of their own, so that no subscription can keep transactions from being checked. */
  *#heartbeats({ producers, consumers }: Groups): Generator<OutgoingRequest> {
    const common = { clientId: this.#clientId, fingerprint: 0, withoutSubscriptions: false };
    const request = (producerGroups: string[], consumers: ConsumerData[]) => ({
      code: RequestCode.HEART_BEAT,
      body: encodeHeartbeat({ ...common, producerGroups, consumers }),
    });
    if (producers.size > 0) yield request([...producers], []);
    for (const batch of batchesOf(consumers.values())) yield request([], batch);
  }

  *#unregistrations(
    told: Groups,
    wanted: Groups,
    mayReconnect: (group: string) => boolean,
  ): Generator<OutgoingRequest> {
    const request = (producerGroup: string | undefined, consumerGroup: string | undefined) => ({
      code: RequestCode.UNREGISTER_CLIENT,
      fields: {
        ...unregisterClientRequest.encode({ clientID: this.#clientId, producerGroup, consumerGroup }),
        ...consumerGroup !== undefined && mayReconnect(consumerGroup) && { [MAY_RECONNECT_FIELD]: "true" },
      },
    });
    for (const group of told.producers) if (!wanted.producers.has(group)) yield request(group, undefined);
    for (const group of told.consumers.keys()) {
      if (!wanted.consumers.has(group)) yield request(undefined, group);
    }
  }
}

/** Divides the groups among connections. A group stays on the connection that it had `before`. */
function sharesOf(wanted: Groups, before: readonly Groups[]): Groups[] {
  const shares = before.map(() => new Groups());
  const withRoom = () =>
    shares.find(({ size }) => size < GROUPS_PER_CONNECTION) ?? shares[shares.push(new Groups()) - 1];
  const additions: (() => void)[] = [];
  const place = (has: (share: Groups) => boolean, addTo: (share: Groups) => void) => {
    const at = before.findIndex(has);
    if (at >= 0) addTo(shares[at]);
    else additions.push(() => addTo(withRoom()));
  };
  for (const name of wanted.producers) {
    place(({ producers }) => producers.has(name), ({ producers }) => producers.add(name));
  }
  for (const [name, data] of wanted.consumers) {
    place(({ consumers }) => consumers.has(name), ({ consumers }) => consumers.set(name, data));
  }
  for (const add of additions) add();
  return shares;
}

function* batchesOf(consumers: Iterable<ConsumerData>): Generator<ConsumerData[]> {
  let batch: ConsumerData[] = [];
  let length = 0;
  for (const consumer of consumers) {
    batch.push(consumer);
    for (const { topic, subString } of consumer.subscriptionDataSet) {
      length += topic.length + subString.length + SUBSCRIPTION_OVERHEAD;
    }
    if (length < MAX_SUBSCRIPTIONS_LENGTH) continue;
    yield batch;
    [batch, length] = [[], 0];
  }
  if (batch.length > 0) yield batch;
}
