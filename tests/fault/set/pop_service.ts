// SPDX-License-Identifier: Apache-2.0
/** A master's POP consumption and the tables that it needs. No table is copied, so a successor has only the log. */
import { join } from "node:path";
import type { Clock } from "../../../src/base/loop/clock.ts";
import type { Durability } from "../../../src/broker/durability/durability.ts";
import { UnreadablePlaces } from "../../../src/broker/state/unreadable_places.ts";
import { Groups } from "../../../src/broker/groups/groups.ts";
import { ConsumerOffsets } from "../../../src/broker/offsets/consumer_offsets.ts";
import { PopConsumption } from "../../../src/broker/pop/consumption.ts";
import { popConsumptionHandlers } from "../../../src/broker/pop/requests.ts";
import { confirmedStore } from "../../../src/broker/replication/controlled/confirmed_store.ts";
import type { MemberRole } from "../../../src/broker/replication/controlled/member_role.ts";
import { Statistics } from "../../../src/broker/stats/statistics.ts";
import { Topics } from "../../../src/broker/topics/topics.ts";
import type { BrokerSettings } from "../../../src/config/broker_settings.ts";
import { Perm } from "../../../src/protocol/bodies/topic_config.ts";
import type { Response } from "../../../src/remoting/command.ts";
import { Dispatch } from "../../../src/remoting/dispatch.ts";
import { hostAddress } from "../../../src/remoting/host_address.ts";
import { MemoryConnection } from "../../harness/memory_connection.ts";
import type { MemoryFiles } from "../../harness/memory_files.ts";

export interface PopServiceOptions {
  readonly settings: BrokerSettings;
  readonly files: MemoryFiles;
  readonly clock: Clock;
  readonly role: MemberRole;
  readonly durability: Durability;
  readonly topic: string;
}

export class PopService {
  readonly offsets: ConsumerOffsets;
  readonly #pop: PopConsumption;
  readonly #dispatch: Dispatch;
  readonly #topics: Topics;
  readonly #groups: Groups;
  readonly #statistics: Statistics;

  constructor({ settings: given, files, clock, role, durability, topic }: PopServiceOptions) {
    const { store } = role;
    // Only the checkpoints of other brokers need timers.
    const settings = { ...given, timersEnabled: true };
    const directory = join(settings.storeDirectory, "config");
    files.makeDirectory(directory);
    const context = { files, clock, directory, settings: () => settings };
    this.#topics = Topics.open({ ...settings, ...context });
    this.#topics.createForSendBack(topic, { queueCount: 1, perm: Perm.READ | Perm.WRITE });
    this.#groups = Groups.open({ ...settings, ...context });
    this.#statistics = new Statistics({ clock, isSystemTopic: () => false });
    this.offsets = ConsumerOffsets.open({ ...context, flushIntervalMs: 1000 });
    const parts = { ...context, topics: this.#topics, groups: this.#groups, offsets: this.offsets };
    this.#pop = new PopConsumption({
      ...parts,
      store: confirmedStore(store, role.inSync!.confirmation.log),
      log: store,
      durability,
      statistics: this.#statistics,
      unreadable: new UnreadablePlaces({ ...settings, files, clock, store }),
      timers: { draftFor: (draft) => draft, deliveredUpToMs: () => 0, formerTimeMs: () => undefined },
      deletedTopics: { ends: new Map() },
      isSlave: false,
      storesRemotely: false,
      askOthers: () => undefined,
      remote: () => Promise.reject(new Error("there is no other set")),
      storeHost: hostAddress("10.1.2.3", settings.listenPort),
    });
    const filters = { filterOf: () => undefined };
    this.#dispatch = new Dispatch(
      new Map(popConsumptionHandlers({ ...parts, store, filters, pop: this.#pop })),
    );
    this.#pop.start();
  }

  ask(code: number, fields: Record<string, string>): Promise<Response> {
    return new MemoryConnection().ask(this.#dispatch, { code, fields });
  }

  async stop(): Promise<void> {
    await this.#pop.stop();
    this.#statistics.stop();
    await Promise.all([this.offsets.close(), this.#topics.close(), this.#groups.close()]);
  }
}
