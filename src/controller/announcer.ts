// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import { encodeSetState } from "../protocol/bodies/sync_state.ts";
import { RequestCode } from "../protocol/request_code.ts";
import type { OutgoingRequest } from "../remoting/command.ts";
import { whyNoMaster } from "./elections.ts";
import { memberOf, type SetRecord, stateOf } from "./record.ts";
import { isAlive, type KnownView, sightingOf } from "./view.ts";

const logger = getLogger(["rmq", "controller"]);

/** The part of `RemotingClient` used here. */
export interface Notifier {
  notify(address: string, request: OutgoingRequest): Promise<void>;
}

/**
 * Logs the changes of records and notifies members of a new master. Every controller does so for every change
 * that it sees, because the one that decided may die first or lack a route to a member.
 */
export class Announcer {
  readonly #notifier: Notifier;
  readonly #seen = new Map<string, SetRecord>();
  /** The reason last logged for each set without a master. */
  readonly #vacancies = new Map<string, string>();

  constructor(notifier: Notifier) {
    this.#notifier = notifier;
  }

  /** `former` is the record that this controller has just replaced, if it made the change itself. */
  see(view: KnownView, former?: SetRecord): void {
    const { brokerName, record } = view;
    const seen = this.#seen.get(brokerName) ?? former;
    const isLate = seen !== undefined && (record.epoch < seen.epoch || record.setEpoch < seen.setEpoch);
    if (isLate && record.phase !== "outdated") return;
    this.#seen.set(brokerName, record);
    const { epoch, master, inSync, election } = record;
    const facts = { brokerName, epoch, master, address: memberOf(record, master)?.address, ...election };
    if (record.phase === "outdated") {
      if (seen?.phase === "outdated") return;
      logger.error(
        "the record of {brokerName} is missing or older than its brokers; elections are suspended",
        facts,
      );
    } else if (seen !== undefined && epoch > seen.epoch && master !== undefined) {
      logger.warn(
        "{brokerName} epoch {epoch}: broker {master} at {address} is master ({reason}), elected by {controller}",
        facts,
      );
      this.#notify(view);
    } else if (seen !== undefined && record.setEpoch > seen.setEpoch) {
      logger.info("{brokerName} epoch {epoch}: the in-sync set is {members}", {
        ...facts,
        members: inSync.join(", ") || "empty",
      });
    }
  }

  /** Logs once why a set stays without a master. */
  explain(view: KnownView): void {
    const { brokerName, record } = view;
    const isVacant = view.isWarm && record.phase !== "new" && !isAlive(sightingOf(view, record.master));
    if (!isVacant) return void this.#vacancies.delete(brokerName);
    const reason = whyNoMaster(view);
    if (this.#vacancies.get(brokerName) !== reason) logger.error("no master: {reason}", { reason });
    this.#vacancies.set(brokerName, reason);
  }

  /** There are no retries: members also poll. */
  #notify(view: KnownView): void {
    const request = { code: RequestCode.NOTIFY_BROKER_ROLE_CHANGED, ...encodeSetState(stateOf(view.record)) };
    for (const { id, address } of view.record.members) {
      if (!sightingOf(view, id)?.heardBy.length) continue;
      this.#notifier.notify(address, request).catch((error) => {
        logger.debug("{address} can't be notified of its master: {error}", { address, error });
      });
    }
  }
}
