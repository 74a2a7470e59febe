// SPDX-License-Identifier: Apache-2.0
/** Starts the repair of the store, and reports on it. */
import { type Family, gauge } from "../../base/metric_family.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { BrokerContext } from "../context.ts";
import { Scrub } from "./scrub.ts";

/** Call once the other parts are open; see `Repairs.start`. @returns the metrics */
export function openRepair({ files, clock, settings, onStop }: BrokerContext, store: MessageStore): Family[] {
  const { repairs } = store;
  const scrub = new Scrub({ store, clock, files, settings });
  onStop(() => scrub.stop());
  repairs.start();
  return [
    {
      name: "rmq_store_damaged_places",
      help: "Damaged places of the store that wait for a repair, or of which no member has a copy",
      type: "gauge",
      samples: () =>
        [false, true].map((isLost) => ({
          labels: { state: isLost ? "lost" : "waiting" },
          value: repairs.damage.filter((one) => one.isLost === isLost).length,
        })),
    },
    {
      name: "rmq_store_repairs_total",
      help: "Damaged places of the store that the broker has repaired",
      type: "counter",
      samples: () => Object.entries(repairs.counts).map(([part, value]) => ({ labels: { part }, value })),
    },
    {
      name: "rmq_scrub_bytes_total",
      help: "Bytes of the log that the scrub has checked",
      type: "counter",
      samples: () => [{ labels: {}, value: scrub.checkedBytes }],
    },
    gauge(
      "rmq_scrub_finished_timestamp_seconds",
      "When the scrub last reached the end of the log",
      () => Math.floor(scrub.finishedMs / 1000) || NaN,
    ),
  ];
}
