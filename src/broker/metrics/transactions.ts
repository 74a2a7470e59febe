// SPDX-License-Identifier: Apache-2.0
/** Transaction metrics. [RMQ BrokerMetricsManager.initTransactionMetrics] */
import type { TransactionTotals } from "../transactions/transaction_metrics.ts";
import { type Family, gauge } from "../../base/metric_family.ts";

export interface MeteredTransactions {
  readonly transactions: { readonly openCount: number };
  readonly abandoned: { counts(): [topic: string, count: number][] };
  readonly metrics: {
    counts(): Iterable<[topic: string, count: number]>;
    readonly totals: ReadonlyMap<string, Readonly<TransactionTotals>>;
  };
}

export function transactionMetrics({ transactions, abandoned, metrics }: MeteredTransactions): Family[] {
  const total = (name: string, help: string, value: (totals: TransactionTotals) => number): Family => ({
    name,
    help,
    type: "counter",
    *samples() {
      for (const [topic, totals] of metrics.totals) yield { labels: { topic }, value: value(totals) };
    },
  });
  return [
    {
      name: "rocketmq_half_messages",
      help: "Transactions that are open",
      type: "gauge",
      *samples() {
        for (const [topic, value] of metrics.counts()) yield { labels: { topic }, value };
      },
    },
    gauge("rmq_open_transactions", "Open transactions in all topics", () => transactions.openCount),
    {
      name: "rmq_abandoned_transactions",
      help: "Transactions that were given up, and wait for an operator",
      type: "gauge",
      samples: () => abandoned.counts().map(([topic, value]) => ({ labels: { topic }, value })),
    },
    total("rocketmq_commit_messages_total", "Transactions committed", ({ committed }) => committed),
    total("rocketmq_rollback_messages_total", "Transactions rolled back", ({ rolledBack }) => rolledBack),
    {
      // The values are seconds, as in Apache; dashboards depend on this name.
      name: "rocketmq_finish_message_latency_milliseconds",
      help: "Seconds from the sending of a message to its commit",
      type: "histogram",
      *samples() {
        for (const [topic, { commitLatenciesS }] of metrics.totals) {
          yield* commitLatenciesS.samples({ topic });
        }
      },
    },
  ];
}
