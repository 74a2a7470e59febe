// SPDX-License-Identifier: Apache-2.0
import { inParallel } from "../base/loop/in_parallel.ts";
import { splitAddresses } from "../base/net/addresses.ts";
import { isPartial } from "../protocol/visibility.ts";
import type { AdminPeer } from "../requests/ask.ts";
import { BY_SLAVE_FIELD, UNCONFIRMED_SLAVES_FIELD } from "../protocol/headers/member.ts";
import { nameServerFacts } from "../requests/brokers.ts";
import { NameServerApi } from "../requests/name_server_api.ts";
import type { ClusterInfo } from "../protocol/bodies/cluster_info.ts";
import { MASTER_ID } from "../protocol/bodies/topic_route.ts";
import { RemotingClient } from "../remoting/client.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { ResponseError } from "../protocol/response_error.ts";
import { RemotingIoError } from "../remoting/errors.ts";
import type { ClientTls } from "../base/tls/connect.ts";
import type { Credentials } from "../remoting/signature.ts";
import { UsageError } from "../base/usage_error.ts";
import { printable } from "../base/text/printable.ts";
import {
  type AbsentSet,
  absentSetsOf,
  leftOutText,
  registeredIn,
  type Registry,
  unchangedText,
} from "./absent_sets.ts";
import { describeError } from "./checks/sentences.ts";
import { byName } from "./names.ts";

/** A broker as registered with the name servers. */
export interface Broker extends AdminPeer {
  readonly cluster: string;
  readonly name: string;
  /** 0 is the master. */
  readonly id: number;
}

/** Selects brokers; empty selects all. */
export interface BrokerChoice {
  readonly cluster?: string | undefined;
  /** A name or an address. */
  readonly broker?: string | undefined;
}

/** A server that was unreachable, rejected a request, or has left the routes. */
export interface Failure {
  /** `broker-a` or, for a name server, its address. */
  readonly peer: string;
  readonly address: string;
  readonly error: string;
}

/** A change has succeeded, but holds less widely than an operator may expect. */
export interface Warning {
  readonly peer: string;
  readonly remark: string;
}

/** Results in peer order, without the peers that failed. */
export type Answers<P, T> = [peer: P, answer: T][];

export const DEFAULT_TIMEOUT_MS = 5000;

export interface ClusterOptions {
  /** Addresses separated by `;`. */
  readonly nameServers: string;
  /** The timeout of each request. */
  readonly timeoutMs: number;
  /** Needed if the cluster has access control. */
  readonly credentials?: Credentials | undefined;
  readonly tls?: ClientTls | undefined;
}

/** `host:port`; broker names have no colon. */
const ADDRESS = /^.+:\d+$/;

/**
 * A command's view of a cluster. A failing broker does not abort the command: it is recorded in `failures`,
 * and the results of the other brokers are used.
 *
 * Selecting brokers also records each set whose master has left the routes. For a query that is only an
 * *absence*: the answer stands, and names its gap. `willChange` makes it an error.
 */
export class Cluster {
  readonly failures: Failure[] = [];
  readonly warnings: Warning[] = [];
  /** Set once a server has listed only what the user's rights cover. */
  isPartial = false;
  readonly nameServers: readonly string[];
  readonly tls: ClientTls | undefined;
  readonly #client: RemotingClient;
  readonly #credentials: Credentials | undefined;
  /** Index of the name server in use, modulo their count. */
  #current = 0;
  readonly #timeoutMs: number;
  #registry: Promise<Registry> | undefined;
  /** The entries of `failures` that are absences. */
  readonly #absences = new WeakSet<Failure>();
  /** The names of the sets that a change misses. */
  readonly #unchanged = new Set<string>();
  readonly #options: ClusterOptions;
  readonly #isView: boolean;

  /** @param shared the connections of another `Cluster`; see `asking` */
  constructor(options: ClusterOptions, shared?: RemotingClient) {
    const { nameServers, timeoutMs, credentials, tls } = options;
    this.tls = tls;
    this.nameServers = splitAddresses(nameServers);
    this.#timeoutMs = timeoutMs;
    this.#credentials = credentials;
    this.#options = options;
    this.#isView = shared !== undefined;
    this.#client = shared ??
      new RemotingClient({ connectTimeoutMs: Math.min(3000, timeoutMs), credentials, tls });
  }

  /** A view for one of several concurrent tasks. It shares connections, but not `failures`, `warnings` or the cache. */
  asking(): Cluster {
    const view = new Cluster(this.#options, this.#client);
    view.#current = this.#current;
    return view;
  }

  /** Calls the first name server that responds. @throws NoNameServerError */
  async askNameServer<T>(call: (nameServer: NameServerApi, address: string) => Promise<T>): Promise<T> {
    let failure: RemotingIoError | undefined;
    for (let tried = 0; tried < this.nameServers.length; tried++) {
      const address = this.nameServers[this.#current % this.nameServers.length];
      try {
        return await call(NameServerApi.at(this.#client, address, this.#timeoutMs), address);
      } catch (error) {
        if (!(error instanceof RemotingIoError)) throw asNameServerError(error, address);
        failure = error;
        this.#current++;
      }
    }
    const problem = failure === undefined
      ? "no name server address given"
      : `cannot reach a name server at ${this.nameServers.join(" or ")} (${failure.message})`;
    throw new NoNameServerError(`${problem}. Set the address with -n or NAMESRV_ADDR.`, { cause: failure });
  }

  /** Calls every name server, recording errors in `failures`. @throws AllFailedError */
  async eachNameServer<T>(
    call: (nameServer: NameServerApi, address: string) => Promise<T>,
  ): Promise<Answers<string, T>> {
    return await this.#each(
      this.nameServers,
      (address) => ({ peer: address, address }),
      (address) => call(NameServerApi.at(this.#client, address, this.#timeoutMs), address),
    );
  }

  /** The registered clusters and brokers, cached. */
  async info(): Promise<ClusterInfo> {
    return (await this.#currentRegistry()).info;
  }

  /** The home of the catalog, as the name server has it; undefined if there is none, or no name server answers. */
  catalogSet(): Promise<string | undefined> {
    return this.#currentRegistry().then(({ catalogSet }) => catalogSet, () => undefined);
  }

  /** Clears the cache of `info`. */
  forget(): void {
    this.#registry = undefined;
  }

  #currentRegistry(): Promise<Registry> {
    this.#registry ??= this.askNameServer((nameServer, address) => this.#registryAt(nameServer, address));
    return this.#registry;
  }

  async #registryAt(nameServer: NameServerApi, address: string): Promise<Registry> {
    // Both requests go out together, so that a broker that leaves or returns is in one of the answers.
    const [info, { absent = [], catalogSet }] = await Promise.all([
      nameServer.clusterInfo(),
      nameServerFacts(this.at(address)),
    ]);
    return { info, absent, catalogSet };
  }

  /** The entries of `failures` for sets that a query has left out, or has read from a slave. */
  get absences(): Failure[] {
    return this.failures.filter((failure) => this.#absences.has(failure));
  }

  /** The entries of `failures` that make a command fail. */
  get errors(): Failure[] {
    return this.failures.filter((failure) => !this.#absences.has(failure));
  }

  /** Records the absences among the selected sets. For queries that select no brokers. @returns those sets */
  async noteAbsences(choice: BrokerChoice = {}): Promise<AbsentSet[]> {
    const sets = absentSetsOf(await this.#currentRegistry()).filter((set) => isSetChosen(set, choice));
    for (const set of sets.filter(({ name }) => !this.#unchanged.has(name))) {
      const absence = { peer: set.name, address: set.address, error: leftOutText(set) };
      this.#absences.add(absence);
      this.fail(absence);
    }
    return sets;
  }

  /**
   * Records an error for each selected set that a change will miss. Every change of more than one set calls this.
   * @param remedy what to do once that set is back
   */
  async willChange(choice: BrokerChoice, remedy = (_set: string) => "repeat the command"): Promise<void> {
    if (ADDRESS.test(choice.broker ?? "")) return;
    const registry = await this.#currentRegistry();
    // The name server in use may have started after a set left.
    const view = this.asking();
    const all = this.nameServers.length === 1
      ? []
      : await view.eachNameServer((nameServer, address) => view.#registryAt(nameServer, address));
    const sets = absentSetsOf(registry, all.map(([, one]) => one));
    for (const set of sets.filter((one) => isSetChosen(one, choice) && !this.#unchanged.has(one.name))) {
      const absence = this.absences.find(({ peer }) => peer === set.name);
      if (absence !== undefined) this.failures.splice(this.failures.indexOf(absence), 1);
      this.#unchanged.add(set.name);
      this.fail({ peer: set.name, address: set.address, error: unchangedText(set, remedy(set.name)) });
    }
  }

  /**
   * Words an empty result, which is certain only if every server has answered.
   * @param certain such as "billing has no dead letters."
   * @param question such as "billing has dead letters"
   */
  nothing(certain: string, question: string): string {
    if (this.failures.length === 0) return certain;
    const peers = printable([...new Set(this.failures.map(({ peer }) => peer))].join(", "));
    return `${peers} could not be asked, so it is unknown whether ${question}.`;
  }

  /**
   * The selected brokers, sorted by cluster, name and ID. A broker selected by address is returned even if it
   * is not registered or no name server responds.
   * @throws Error if there are none
   */
  async brokers(choice: BrokerChoice = {}): Promise<Broker[]> {
    const { broker: address = "", cluster } = choice;
    if (cluster !== undefined || !ADDRESS.test(address)) {
      await this.noteAbsences(choice);
      return await this.#registered(choice);
    }
    const known = await this.#registered({}).catch(() => []);
    const chosen = known.filter((broker) => isChosen(broker, choice));
    if (chosen.length === 0) return [{ ...this.at(address), cluster: "", name: address, id: MASTER_ID }];
    await this.noteAbsences(choice);
    return chosen;
  }

  async #registered(choice: BrokerChoice): Promise<Broker[]> {
    const registry = await this.#currentRegistry();
    const brokers = registeredIn(registry.info).map((one): Broker => ({
      ...this.at(one.address, one.name, one.id === MASTER_ID),
      ...one,
    }));
    if (brokers.length === 0) {
      const addresses = this.nameServers.join(", ");
      throw new Error(`no broker is registered at ${addresses}. Start one with this namesrvAddr (-n).`);
    }
    const chosen = brokers.filter((broker) => isChosen(broker, choice));
    if (chosen.length === 0) {
      const isAbsent = absentSetsOf(registry).some((set) => isSetChosen(set, choice));
      const name = choice.broker ?? choice.cluster;
      throw new Error(isAbsent ? `${name} is offline. See \`rmq doctor\`.` : nothingChosen(brokers, choice));
    }
    return chosen.sort((a, b) => byName(a.cluster, b.cluster) || byName(a.name, b.name) || a.id - b.id);
  }

  /** The selected masters. @throws Error if there are none */
  async masters(choice: BrokerChoice = {}): Promise<Broker[]> {
    const brokers = await this.brokers(choice);
    const masters = brokers.filter(({ id }) => id === MASTER_ID);
    if (masters.length > 0) return masters;
    throw new Error(`${brokers.map(({ name }) => name).join(", ")}: no master is registered.`);
  }

  /** One broker per group to query: the master, or else the lowest slave. @throws Error if there are none */
  async readers(choice: BrokerChoice = {}): Promise<Broker[]> {
    const brokers = await this.brokers(choice);
    return brokers.filter(({ name, id }) => !brokers.some((other) => other.name === name && other.id < id));
  }

  /** The names of the selected broker groups of which only slaves are registered. */
  async masterless(choice: BrokerChoice = {}): Promise<string[]> {
    const chosen = await this.readers(choice);
    if (chosen.every(({ id }) => id === MASTER_ID)) return [];
    return (await this.noteAbsences(choice)).filter(({ slaves }) => slaves.length > 0).map(({ name }) =>
      name
    );
  }

  /**
   * The masters to apply a change to. The parameters are those of `willChange`.
   * @throws Error if there are several clusters and none is selected
   */
  async mastersToChange(choice: BrokerChoice, remedy?: (set: string) => string): Promise<Broker[]> {
    if (choice.cluster === undefined && choice.broker === undefined) {
      const { clusterAddrTable } = await this.info();
      const names = [...clusterAddrTable.keys()].sort(byName);
      if (names.length > 1) {
        throw new Error(`there are several clusters: ${names.join(", ")}. Select one with --cluster.`);
      }
    }
    const masters = await this.masters(choice);
    await this.willChange(choice, remedy);
    return masters;
  }

  /** Calls every broker, recording errors in `failures`. @throws AllFailedError */
  async each<B extends Broker, T>(
    brokers: readonly B[],
    call: (broker: B) => Promise<T>,
  ): Promise<Answers<B, T>> {
    return await this.#each(brokers, ({ name, address }) => ({ peer: name, address }), call);
  }

  /** Calls one broker. On error, records it in `failures` and returns undefined. */
  async attempt<T>(broker: Broker, call: () => Promise<T>): Promise<T | undefined> {
    try {
      return await call();
    } catch (error) {
      this.fail({ peer: broker.name, address: broker.address, error: describeError(error) });
      return undefined;
    }
  }

  /** Records a server that could not be asked at all. */
  fail(failure: Failure): void {
    if (!this.failures.some((known) => isSame(known, failure))) this.failures.push(failure);
  }

  warn(peer: string, remark: string): void {
    const isKnown = this.warnings.some((known) => known.peer === peer && known.remark === remark);
    if (!isKnown) this.warnings.push({ peer, remark });
  }

  /** @param name for warnings @param isMaster whether a change fails if the server has become a slave */
  at(address: string, name = address, isMaster = false): AdminPeer {
    const request: AdminPeer["peer"]["request"] = async (request, timeoutMs) => {
      const answer = await this.#client.request(address, request, timeoutMs);
      this.isPartial ||= isPartial(answer);
      if (isMaster && answer.fields?.[BY_SLAVE_FIELD] !== undefined) {
        throw new Error(`${address} is no longer the master, so the change will not last; repeat it`);
      }
      for (const slave of splitAddresses(answer.fields?.[UNCONFIRMED_SLAVES_FIELD] ?? "")) {
        this.warn(
          name,
          `the slave ${slave} has not confirmed this change. It copies the change once it follows its master; ` +
            "if it is promoted before that, repeat the change.",
        );
      }
      return answer;
    };
    return { address, timeoutMs: this.#timeoutMs, peer: { request } };
  }

  /** The password that signs the requests. */
  get secretKey(): string | undefined {
    return this.#credentials?.secretKey;
  }

  /** For producers that a command starts. An operator wants to hear of a failure at once. */
  get producerOptions(): Pick<ClusterOptions, "nameServers" | "credentials" | "tls" | "timeoutMs"> & {
    group: string;
    failoverTimeoutMs: 0;
  } {
    const nameServers = this.nameServers.join(";");
    return {
      nameServers,
      group: "RMQ_CLI_PRODUCER",
      credentials: this.#credentials,
      tls: this.tls,
      timeoutMs: this.#timeoutMs,
      failoverTimeoutMs: 0,
    };
  }

  close(): void {
    if (!this.#isView) this.#client.close();
  }

  async #each<P, T>(
    peers: readonly P[],
    describe: (peer: P) => { peer: string; address: string },
    call: (peer: P) => Promise<T>,
  ): Promise<Answers<P, T>> {
    const outcomes = await inParallel(peers, async (peer) => {
      try {
        return { answer: await call(peer) };
      } catch (error) {
        // A usage error is not the peer's failure.
        if (error instanceof UsageError) throw error;
        return { failure: { ...describe(peer), error: describeError(error) } };
      }
    });
    const answers: Answers<P, T> = [];
    const failures: Failure[] = [];
    for (const [at, outcome] of outcomes.entries()) {
      if (outcome.failure === undefined) answers.push([peers[at], outcome.answer as T]);
      else failures.push(outcome.failure);
    }
    for (const failure of failures) this.fail(failure);
    if (answers.length === 0 && peers.length > 0) throw new AllFailedError();
    return answers;
  }
}

/** A peer that does not support a name server request is more likely a broker than an old version. */
function asNameServerError(error: unknown, address: string): unknown {
  if (!(error instanceof ResponseError) || error.code !== ResponseCode.REQUEST_CODE_NOT_SUPPORTED) {
    return error;
  }
  const advice = "Set the address with -n or NAMESRV_ADDR.";
  return new Error(`${address} is not a name server; is it a broker? ${advice}`, { cause: error });
}

/** No name server is reachable. */
export class NoNameServerError extends Error {
  override name = "NoNameServerError";
}

/** Every peer failed; `Cluster.failures` has the reasons. */
export class AllFailedError extends Error {
  override name = "AllFailedError";
}

function isChosen({ cluster, name, address }: Broker, choice: BrokerChoice): boolean {
  return (choice.cluster === undefined || choice.cluster === cluster) &&
    (choice.broker === undefined || choice.broker === name || choice.broker === address);
}

function isSetChosen({ cluster, name, slaves }: AbsentSet, choice: BrokerChoice): boolean {
  return (choice.cluster === undefined || choice.cluster === cluster) &&
    (choice.broker === undefined || choice.broker === name || slaves.includes(choice.broker));
}

function nothingChosen(brokers: readonly Broker[], { cluster, broker }: BrokerChoice): string {
  const clusters = [...new Set(brokers.map((one) => one.cluster))].sort(byName);
  if (cluster !== undefined && !clusters.includes(cluster)) {
    return `unknown cluster ${cluster}; available: ${clusters.join(", ")}.`;
  }
  const names = [...new Set(brokers.filter((one) => isChosen(one, { cluster })).map(({ name }) => name))];
  const where = cluster === undefined ? "" : ` in ${cluster}`;
  return `unknown broker ${broker}${where}; available: ${names.sort(byName).join(", ")}.`;
}

function isSame(a: Failure, b: Failure): boolean {
  return a.peer === b.peer && a.address === b.address && a.error === b.error;
}

/** The remedy for a change that the other sets must not get twice; see `Cluster.willChange`. */
export const repeatOnlyThere = (set: string) => `repeat the command with --broker ${printable(set)}`;

/** The brokers in a list of per-broker results. */
export function brokersOf(results: readonly (readonly [Broker, unknown])[]): Broker[] {
  return results.map(([broker]) => broker);
}

export function brokerNames(results: readonly (readonly [Broker, unknown])[]): string[] {
  return results.map(([{ name }]) => name);
}

/** `broker-a` for a master, `broker-a[1]` for a slave. */
export function memberName({ name, id }: Pick<Broker, "name" | "id">): string {
  return id === MASTER_ID ? name : `${name}[${id}]`;
}

/** The keys that identify a broker in JSON output. */
export function identityOf({ cluster, name, id, address }: Broker) {
  return { cluster, broker: name, id, address };
}

/** @throws Error if any of the brokers is a slave, since only masters accept changes */
export function requireMasters(brokers: readonly Broker[], { isClusterWide = false } = {}): void {
  const slaves = brokers.filter(({ id }) => id !== MASTER_ID);
  if (slaves.length === 0) return;
  const names = [...new Set(slaves.map(({ name }) => name))];
  const others = slaves.length < brokers.length ? " Use --broker to change the others." : "";
  const advice = isClusterWide ? " Try again when it is back." : others;
  throw new Error(`cannot change ${names.join(", ")}: the master is offline.${advice}`);
}

/**
 * The one broker that a queue's number can refer to. A set that is offline has queues of the same numbers.
 * @param brokers those that have the queue @throws UsageError unless it is certain which is meant
 */
export function onlyBroker(cluster: Cluster, brokers: readonly Broker[], subject: string): Broker {
  const names = new Set([...brokers.map(({ name }) => name), ...cluster.absences.map(({ peer }) => peer)]);
  if (names.size === 1) return brokers[0];
  const verb = names.size === brokers.length ? "is" : "may be";
  throw new UsageError(
    `${subject} ${verb} on several brokers (${
      [...names].sort(byName).join(", ")
    }); select one with --broker.`,
  );
}
