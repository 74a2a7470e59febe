// SPDX-License-Identifier: Apache-2.0
import { area, clamp, fixed, ignored, key } from "../key.ts";
import { bytes, count, flag, long, ms } from "../kinds.ts";
import { NO_ROCKSDB } from "./rocksdb.ts";

export const transactionArea = area("Transactions, replies, recall", {
  rejectTransactionMessage: key(flag(), false, { important: true, live: true }).as("rejectTransactions")
    .doc("Reject transactional messages."),
  transactionTimeOut: key(long("ms"), 6000, { important: true, live: true }).as("transactionTimeoutMs")
    .doc("Minimum age of a transaction before its first check."),
  transactionCheckMax: key(count(), 15, { important: true, live: true }).as("transactionCheckMax")
    .doc("After this many checks without a result, a half message moves to TRANS_CHECK_MAX_TIME_TOPIC."),
  transactionCheckInterval: key(long("ms"), 30000, { important: true, live: true })
    .as("transactionCheckIntervalMs", clamp(1)).doc("Pause between rounds of transaction checks."),
  transactionMetricFlushInterval: key(long("ms"), 10000).as("transactionMetricsFlushIntervalMs", clamp(100))
    .doc("How often counts of open transactions are written."),
  transactionOpMsgMaxSize: key(bytes(), 4096, { live: true }).as("opMessageMaxBytes")
    .doc("Maximum size of a record that batches finished transactions."),
  transactionOpBatchInterval: key(ms(), 0, { live: true }).as("opBatchIntervalMs")
    .doc(
      "How long finished transactions are batched into one record; 0 writes each immediately. A crash " +
        "loses the pending batch, and Apache 4.9 can't read batched records.",
    ),
  transRocksDBEnable: fixed(flag(), false, NO_ROCKSDB)
    .doc("Keep open transactions in RocksDB."),
  ...ignored(`transWriteOriginTransHalfEnable=true`),
  storeReplyMessageEnable: key(flag(), true, { live: true }).as("storeReplies")
    .doc("Store the replies of request-reply calls as messages."),
  recallMessageEnable: key(flag(), false, { live: true }).as("recallEnabled")
    .doc("Let producers recall timed messages."),
  allowRecallWhenBrokerNotWriteable: key(flag(), true, { live: true }).as("recallWhenNotWritable")
    .doc("Allow recalls while the broker is not writable."),
});
