// SPDX-License-Identifier: Apache-2.0
/** Tells a topic's masters of the sends that were refused before they reached one, because masters judge its health. */
import type { LentRequests } from "../access/lending.ts";
import { coalesced } from "../base/loop/coalesced.ts";
import { inParallel } from "../base/loop/in_parallel.ts";
import { reasonOf } from "../broker/operations.ts";
import type { TopicRoutes } from "../requests/topic_routes.ts";
import {
  MAX_DETAIL_LENGTH,
  type RefusedSends,
  refusedSendsRequest,
} from "../protocol/bodies/broker_health.ts";
import { RequestCode } from "../protocol/request_code.ts";

/** Clients choose the names. */
const MAX_TOPICS = 1000;
const MAX_NAME_LENGTH = 255;
const TIMEOUT_MS = 3000;

export class RefusalReports {
  readonly #client: LentRequests;
  readonly #routes: TopicRoutes;
  readonly #unreported = new Map<string, RefusedSends>();
  /** The refusals that come while a report is on its way share the next one. */
  readonly #report = coalesced(() => {
    const all = [...this.#unreported.values()];
    this.#unreported.clear();
    // Health does without a report that fails, as all do at Apache's brokers.
    return inParallel(all, (refused) => this.#send(refused).catch(() => {}));
  });

  constructor(client: LentRequests, routes: TopicRoutes) {
    this.#client = client;
    this.#routes = routes;
  }

  readonly add = (topic: string, user: string | undefined, cause: unknown): void => {
    const known = this.#unreported.get(topic);
    if (known === undefined && (this.#unreported.size >= MAX_TOPICS || topic.length > MAX_NAME_LENGTH)) {
      return;
    }
    this.#unreported.set(topic, {
      topic,
      count: (known?.count ?? 0) + 1,
      sender: user?.slice(0, MAX_DETAIL_LENGTH),
      reason: reasonOf(cause).slice(0, MAX_DETAIL_LENGTH),
    });
    this.#report();
  };

  /** Spreads the refusals as sends are spread, because each master compares them with what it has stored. */
  async #send(refused: RefusedSends): Promise<void> {
    await this.#routes.load(refused.topic);
    const masters = this.#routes.get(refused.topic)?.masters ?? [];
    const first = Math.floor(Math.random() * masters.length);
    await Promise.all(masters.map(({ address }, index) => {
      const count = Math.floor((refused.count + (first + index) % masters.length) / masters.length);
      const fields = refusedSendsRequest.encode({ ...refused, count });
      return count > 0 &&
        this.#client.request(address, { code: RequestCode.REPORT_REFUSED_SENDS, fields }, TIMEOUT_MS);
    }));
  }
}
