// SPDX-License-Identifier: Apache-2.0
/** The target reports a mirror's lag, because a mirror that has stopped can't. */
import { type Family, onceForPage } from "../../base/metric_family.ts";
import { type LinkStatus, missedCountOf } from "../../protocol/bodies/mirror.ts";

export function mirrorMetrics(statuses: () => LinkStatus[]): Family[] {
  const links = onceForPage(statuses);
  const family = (
    name: string,
    type: Family["type"],
    help: string,
    valueOf: (link: LinkStatus) => number | undefined,
  ): Family => ({
    name,
    type,
    help,
    samples: (page) =>
      links(page).flatMap((link) => {
        const value = valueOf(link);
        const labels = { source: link.source, source_broker: link.sourceBroker };
        return value === undefined ? [] : [{ labels, value }];
      }),
  });
  return [
    family(
      "rmq_mirror_lag_seconds",
      "gauge",
      "Time since this master last had all that a mirrored broker set had stored",
      ({ lagMs }) => Math.round(lagMs / 1000),
    ),
    family(
      "rmq_mirror_lag_messages",
      "gauge",
      "Messages that the mirror has yet to copy",
      (one) => one.lagCount,
    ),
    family(
      "rmq_mirror_missed_messages_total",
      "counter",
      "Messages that the source deleted before they were copied",
      missedCountOf,
    ),
  ];
}
