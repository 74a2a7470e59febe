// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import type { MasterNote, MasterPlace } from "./master_note.ts";

const logger = getLogger(["rmq", "broker"]);

/** What a name server answers to a slave's registration; both absent while it knows no living master. */
export interface MasterAnswer {
  readonly masterAddr?: string | undefined;
  readonly haServerAddr?: string | undefined;
}

/**
 * Where a slave's master is, as the name servers say. They may disagree for a while: the last one that named a
 * master is believed, and the master is gone when none of them names one. What a name server has said counts until it
 * can't be reached: it may have gone with the master. [RMQ BrokerController.handleRegisterBrokerResult]
 */
export class KnownMaster {
  readonly #ownAddress: () => string;
  readonly #configuredHaAddress: string | undefined;
  /** Of the name servers that can be reached and know a master. */
  readonly #answers = new Map<string, Required<MasterAnswer>>();
  /** All that have answered and can be reached. */
  readonly #nameServers = new Set<string>();
  readonly #listeners: (() => void)[] = [];
  #address: string | undefined;
  #haAddress: string | undefined;
  /** Who was last heard of. */
  #last: MasterPlace | undefined;
  readonly #note: Pick<MasterNote, "place" | "keep"> | undefined;

  /**
   * @param configuredHaAddress where the operator says that the log is to be copied from
   * @param note where the master was before the last stop
   */
  constructor(
    ownAddress: () => string,
    configuredHaAddress: string | undefined,
    note?: Pick<MasterNote, "place" | "keep">,
  ) {
    this.#ownAddress = ownAddress;
    this.#configuredHaAddress = configuredHaAddress;
    this.#haAddress = configuredHaAddress;
    this.#note = note;
    const place = note?.place;
    if (place === undefined || place.address === ownAddress()) return;
    this.#haAddress ??= place.haAddress;
    this.#last = { address: place.address, haAddress: this.#haAddress };
  }

  /** Where the master takes requests; undefined while it is gone. */
  get address(): string | undefined {
    return this.#address;
  }

  /** Whether name servers can be reached, and none of them knows it: then they show it to nobody. */
  get isHidden(): boolean {
    return this.#address === undefined && this.#nameServers.size > 0;
  }

  /** The address, or where it took requests when it was last heard of; undefined where that has never been. */
  get lastAddress(): string | undefined {
    if (this.#address !== undefined) return this.#address;
    return this.#last?.haAddress === this.#haAddress ? this.#last?.address : undefined;
  }

  /** Where the log is copied from; it stays while the master is gone, for that is where it will come back. */
  get haAddress(): string | undefined {
    return this.#haAddress;
  }

  /** `listener` is called when one of the addresses has changed. */
  onChange(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /** The master says where its log is, and where it takes requests, before name servers know of it. */
  announced(haAddress: string, address: string | undefined): void {
    if (address) this.#heardOf({ address, haAddress: this.#configuredHaAddress ?? haAddress });
    if (this.#configuredHaAddress !== undefined || haAddress === this.#haAddress) return;
    this.#haAddress = haAddress;
    for (const listener of this.#listeners) listener();
  }

  /** Takes what a name server has answered. */
  answered(nameServer: string, { masterAddr, haServerAddr }: MasterAnswer): void {
    this.#nameServers.add(nameServer);
    this.#answers.delete(nameServer);
    // a name server that takes us for our own master has mixed up two brokers
    if (masterAddr && masterAddr !== this.#ownAddress()) {
      this.#answers.set(nameServer, { masterAddr, haServerAddr: haServerAddr ?? "" });
    }
    const last = [...this.#answers.values()].at(-1);
    const haAddress = this.#configuredHaAddress ?? (last?.haServerAddr || this.#haAddress);
    if (last?.masterAddr === this.#address && haAddress === this.#haAddress) return;
    this.#address = last?.masterAddr;
    this.#haAddress = haAddress;
    if (last?.masterAddr !== undefined) this.#heardOf({ address: last.masterAddr, haAddress });
    if (this.#address === undefined) {
      // those that were restarted may know us before they know a master that is there
      logger.warn(
        "no name server knows the master now: until one does, consumers can go on here, and producers don't find it",
      );
    } else {logger.info("the master is {address}, its log at {haAddress}", {
        address: this.#address,
        haAddress,
      });}
    for (const listener of this.#listeners) listener();
  }

  /**
   * A name server can't be reached any more. The next answer of another one tells whether the master is gone, too: what
   * that one has said before may be older than the master's registration there.
   */
  lost(nameServer: string): void {
    this.#nameServers.delete(nameServer);
    this.#answers.delete(nameServer);
  }

  #heardOf(place: MasterPlace): void {
    this.#last = place;
    this.#note?.keep(place);
  }
}
