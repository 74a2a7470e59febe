// SPDX-License-Identifier: Apache-2.0
/**
 * Detects split brain at run time (`master_return.ts` checks at startup): a slave was promoted while the old
 * master was only partitioned. Producers then send to either master, and consumers miss messages.
 *
 * A master steps down if its own slave, holding a copy of its log, has been promoted. In any other case the
 * legitimate master is unknown, so both keep running and log an error.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../../../base/loop/clock.ts";
import { withoutBrackets } from "../../../base/net/hosts.ts";
import { MasterApi } from "../../../requests/master_api.ts";
import { MASTER_ID } from "../../../protocol/bodies/topic_route.ts";
import type { RemotingClient } from "../../../remoting/client.ts";
import { formatAddress } from "../../../remoting/connection.ts";
import { isPeerError } from "../tables/peer_error.ts";
import { memberAddresses } from "./cluster_members.ts";
import type { KnownSlaves } from "./replica_files.ts";
import { type ComparedStore, hasSameBeginning } from "./log_comparison.ts";

const logger = getLogger(["rmq", "broker"]);

/** Another master with this broker's name. */
export interface OtherMaster {
  readonly address: string;
  readonly endOffset: number;
  /** Whether it is in the same cluster and the two logs share a history. */
  readonly isCopy: boolean;
  /** Address of the master it replaced, if it reports one and was promoted later than this broker. */
  readonly replaced: string | undefined;
}

export interface OtherMastersOptions {
  clock: Clock;
  client: RemotingClient;
  brokerName: string;
  clusterName: string;
  /** The address advertised to clients. */
  ownAddress: () => string;
  nameServers: () => readonly string[];
  store: ComparedStore;
  knownSlaves: Pick<KnownSlaves, "addresses" | "isFormerMaster" | "promotedMs">;
  /** Name servers list the master that registered last. */
  registerAgain: () => void;
  /** Called once, when a slave has been promoted to replace this broker. Clients see `reason` too. */
  onReplaced: (other: OtherMaster, reason: string) => void;
}

/** Not a divisor of the 30 s registration period, so that polls see both masters as they alternate. */
const POLL_MS = 7000;
/** Interval for querying and reporting a suspect again. */
const REPEAT_MS = 60_000;
/** Name servers keep the registration of a dead or moved broker for two minutes. */
const STALE_MS = 150_000;
/** A suspect that is unlisted for this long is dropped, even if it is a master of this name elsewhere. */
const FORGET_MS = 600_000;
const TIMEOUT_MS = 3000;
const PAGE = "docs/on-call/two-masters.md";

/** An address that may belong to another master of this name. */
interface Suspect {
  /** When name servers first and last listed it. */
  readonly sinceMs: number;
  lastMs: number;
  askedMs: number;
  isMaster: boolean;
}

export class OtherMasters {
  readonly #options: OtherMastersOptions;
  readonly #suspects = new Map<string, Suspect>();
  #timer: Timer | undefined;
  #checking: Promise<void> | undefined;
  #isReplaced = false;

  constructor(options: OtherMastersOptions) {
    this.#options = options;
  }

  /** The number of other masters detected. */
  get count(): number {
    return [...this.#suspects.values()].filter(({ isMaster }) => isMaster).length;
  }

  start(): void {
    this.#timer = this.#options.clock.every(POLL_MS, () => {
      this.#checking ??= this.#check().finally(() => {
        this.#checking = undefined;
      });
    });
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  async #check(): Promise<void> {
    const { clock, client, brokerName, nameServers, ownAddress, knownSlaves, registerAgain } = this.#options;
    const { masters } = await memberAddresses({ client, nameServers: nameServers(), brokerName });
    const others = masters.filter((address) => address !== ownAddress());
    const nowMs = clock.monotonicMs();
    for (const address of others) {
      const suspect = this.#suspects.get(address);
      if (suspect !== undefined) suspect.lastMs = nowMs;
      else {
        this.#suspects.set(address, { sinceMs: nowMs, lastMs: nowMs, askedMs: -Infinity, isMaster: false });
      }
    }
    if (others.some((address) => knownSlaves.isFormerMaster(address))) registerAgain();
    for (const [address, suspect] of this.#suspects) {
      if (nowMs - suspect.askedMs < REPEAT_MS) continue;
      suspect.askedMs = nowMs;
      await this.#ask(address, suspect, nowMs);
    }
  }

  async #ask(address: string, suspect: Suspect, nowMs: number): Promise<void> {
    const { knownSlaves, ownAddress, registerAgain } = this.#options;
    const hiddenMs = nowMs - suspect.lastMs;
    let found: OtherMaster | undefined;
    try {
      found = await this.#masterAt(address);
    } catch (error) {
      if (!isPeerError(error)) throw error;
      // A stale registration expires. A broker that keeps registering is alive, even if unreachable from
      // here.
      if (hiddenMs > REPEAT_MS) this.#suspects.delete(address);
      else if (nowMs - suspect.sinceMs > STALE_MS) this.#logProblem(address, suspect, "but does not respond");
      return;
    }
    if (this.#timer === undefined) return;
    if (found === undefined || hiddenMs > FORGET_MS) {
      this.#suspects.delete(address);
      return;
    }
    // A master promoted after this broker has only inherited the former master's address.
    const isLater = found.replaced !== undefined && knownSlaves.promotedMs > 0;
    const isFormer = knownSlaves.isFormerMaster(address) && !isLater;
    // A container may get a new address when it restarts as master.
    const wasSlave = knownSlaves.addresses.includes(address) ||
      (found.replaced === ownAddress() && !isFormer);
    if (found.isCopy && wasSlave) this.#stepDown(found, suspect);
    else if (isFormer) this.#logProblem(address, suspect, "which has replaced it: stop the old master");
    else {
      this.#logProblem(address, suspect, "and neither has replaced the other: stop one of them");
      // Tools ask the listed master. If it always registers just after this one, it would never see this one.
      if (hiddenMs === 0) registerAgain();
    }
  }

  /** The other master of this name at `address`; undefined for an unrelated broker or this broker itself. */
  async #masterAt(address: string): Promise<OtherMaster | undefined> {
    const { client, brokerName, clusterName, ownAddress, store, knownSlaves } = this.#options;
    const api = MasterApi.at(client, address, TIMEOUT_MS);
    const values = await api.configuration();
    const isMaster = values.get("brokerName") === brokerName &&
      values.get("brokerId") === String(MASTER_ID) &&
      values.get("brokerRole") !== "SLAVE";
    // This broker may have been registered under another of its addresses.
    const [host = "", port] = ["brokerIP1", "listenPort"].map((key) => values.get(key));
    const isOwn = formatAddress({ host: withoutBrackets(host), port: Number(port) }) === ownAddress();
    if (!isMaster || isOwn) return undefined;
    const log = await api.log();
    // A slave can be promoted into another cluster while this master is healthy.
    const isCopy = values.get("brokerClusterName") === clusterName &&
      await hasSameBeginning(store, api, log) === true;
    const promotion = isCopy ? await api.promotion() : undefined;
    // An older promotion may name an address that this broker has inherited since.
    const isLater = promotion !== undefined && promotion.atMs > knownSlaves.promotedMs;
    const replaced = isLater ? promotion.replaced : undefined;
    return { address, endOffset: log.maxOffset, isCopy, replaced };
  }

  #stepDown(other: OtherMaster, suspect: Suspect): void {
    const { brokerName, ownAddress, onReplaced } = this.#options;
    suspect.isMaster = true;
    const reason = `slave ${other.address} was promoted to master of ${brokerName}, so this broker ` +
      `(${ownAddress()}) accepts no more messages (${PAGE})`;
    logger.error("{reason}", { reason });
    if (this.#isReplaced) return;
    this.#isReplaced = true;
    onReplaced(other, reason);
  }

  #logProblem(address: string, suspect: Suspect, what: string): void {
    const { brokerName, ownAddress } = this.#options;
    suspect.isMaster = true;
    logger.error(
      "{brokerName} has two masters, so consumers miss messages: {address} runs beside this broker, {own}, {what} ({page})",
      { brokerName, address, what, own: ownAddress(), page: PAGE },
    );
  }
}
