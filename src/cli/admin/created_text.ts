// SPDX-License-Identifier: Apache-2.0
import { listed } from "../command/text.ts";
import { type Answers, type Broker, brokerNames } from "../../admin/cluster.ts";
import type { ConfigChange } from "../../admin/config_change.ts";

/** Says on which brokers `what` was created, and on which it existed and was replaced. */
export function createdText(
  what: string,
  planned: readonly ConfigChange<unknown>[],
  done: Answers<Broker, unknown>,
): string {
  const fresh = new Set(planned.filter(({ before }) => before === undefined).map(({ broker }) => broker));
  const byVerb = Map.groupBy(done, ([broker]) => fresh.has(broker) ? "Created" : "Replaced");
  return [...byVerb].map(([verb, answers]) => `${verb} ${what} on ${listed(brokerNames(answers))}.`).join(
    "\n",
  );
}
