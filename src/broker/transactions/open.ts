// SPDX-License-Identifier: Apache-2.0
/** Opens the transaction service of a broker. */
import { join } from "node:path";
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { Perm } from "../../protocol/bodies/topic_config.ts";
import type { EndTransactionRequest } from "../../protocol/headers/transaction.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import type { Connection, HostAddress } from "../../remoting/connection.ts";
import type { Handler } from "../../remoting/request.ts";
import type { Files } from "../../store/files/files.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { MessageDraft } from "../../store/types.ts";
import { type Operation, operationOf } from "../call.ts";
import type { Clients } from "../clients/clients.ts";
import type { Durability } from "../durability/durability.ts";
import { JsonFile } from "../state/json_file.ts";
import type { UnreadablePlaces } from "../state/unreadable_places.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import type { Statistics } from "../stats/statistics.ts";
import type { Topics } from "../topics/topics.ts";
import { type AbandonedOptions, AbandonedTransactions } from "./abandoned.ts";
import { TransactionCheck } from "./check.ts";
import { decideAbandoned } from "./decide_abandoned.ts";
import {
  type EndResult,
  endTransaction,
  type EndTransactionOptions,
  resumeCheck,
} from "./end_transaction.ts";
import { GIVEN_UP_TOPIC } from "./half.ts";
import type { CheckSettings } from "./judge.ts";
import type { OpLogSettings } from "./op_log.ts";
import { countOpenTransactions } from "./open_counts.ts";
import { TransactionMetrics } from "./transaction_metrics.ts";
import { Transactions, type TransactionsOptions } from "./transactions.ts";

const logger = getLogger(["rmq", "broker"]);

export interface TransactionParts
  extends Pick<EndTransactionOptions, "isGenuine">, Pick<AbandonedOptions, "deletedTopics" | "isSlave"> {
  files: Files;
  /** The `config` folder of the store. */
  directory: string;
  store: MessageStore;
  offsets: ConsumerOffsets;
  topics: Topics;
  clients: Clients;
  mayProduce?: (producer: Connection, topic: string) => boolean;
  durability: Durability;
  statistics: Statistics;
  unreadable: UnreadablePlaces;
  clock: Clock;
  storeHost: HostAddress;
  brokerName: string;
  /** Prepares a committed message for the store; its delay, if any, starts now. */
  asStored: (draft: MessageDraft) => MessageDraft;
  settings: () => CheckSettings & OpLogSettings & { readonly transactionMetricsFlushIntervalMs: number };
}

export interface TransactionService {
  readonly end: Operation<EndTransactionRequest, EndResult>;
  readonly operatorHandlers: readonly [number, Handler][];
  readonly abandoned: AbandonedTransactions;
  readonly transactions: Transactions;
  readonly metrics: TransactionMetrics;
  start(): void;
  stop(): Promise<void>;
}

export function openTransactions(parts: TransactionParts): TransactionService {
  const { clients, durability, clock, settings } = parts;
  const file = new JsonFile(parts.files, clock, join(parts.directory, "transactionMetrics"));
  const metrics = new TransactionMetrics(file, clock);
  const logParts: TransactionsOptions = {
    store: parts.store,
    offsets: parts.offsets,
    statistics: parts.statistics,
    clock,
    unreadable: parts.unreadable,
    storeHost: parts.storeHost,
    settings,
    whenStored: (endOffset, settle) => durability.when(endOffset, true, settle),
  };
  const transactions = new Transactions(logParts);
  const abandoned = new AbandonedTransactions({
    ...logParts,
    store: parts.store,
    topics: parts.topics,
    deletedTopics: parts.deletedTopics,
    isSlave: parts.isSlave,
  });
  parts.store.holders.add(abandoned);
  const check = new TransactionCheck({
    store: parts.store,
    mayProduce: parts.mayProduce,
    clock,
    unreadable: parts.unreadable,
    brokerName: parts.brokerName,
    settings,
    transactions,
    metrics: {
      onGivenUp(topic) {
        metrics.onGivenUp(topic);
        abandoned.refresh();
      },
    },
    producers: clients,
    makeGivenUpTopic: () =>
      parts.topics.createForSendBack(GIVEN_UP_TOPIC, { queueCount: 1, perm: Perm.READ | Perm.WRITE }),
  });
  const { store, isGenuine, asStored } = parts;
  const options = {
    settings,
    clock,
    store,
    durability,
    isGenuine,
    asStored,
    transactions,
    abandoned,
    metrics,
  };
  let saveTimer: Timer | undefined;
  let isStopped = false;
  /** The saved counts are old after a crash, and a new master has none. */
  const correctMetrics = async () => {
    await transactions.recovered();
    const counts = metrics.total === transactions.openCount
      ? undefined
      : await countOpenTransactions({ store, transactions, clock, isStopped: () => isStopped });
    if (counts === undefined) metrics.correct(transactions.openCount);
    else metrics.replace(counts);
  };
  let correcting: Promise<void> | undefined;
  const saveMetrics = async () => {
    try {
      metrics.keepOnly((topic) => parts.topics.get(topic) !== undefined);
      await metrics.persist();
    } catch (error) {
      logger.error("cannot save the transaction metrics: {error}", { error });
    }
  };
  return {
    end: operationOf(options, endTransaction),
    operatorHandlers: [
      [RequestCode.RESUME_CHECK_HALF_MESSAGE, (request) => resumeCheck(options, request)],
      [RequestCode.DECIDE_ABANDONED, (request) => decideAbandoned(options, request)],
    ],
    abandoned,
    transactions,
    metrics,
    start() {
      transactions.start();
      check.start();
      abandoned.start();
      saveTimer = clock.every(settings().transactionMetricsFlushIntervalMs, () => void saveMetrics());
      correcting = correctMetrics().catch((error) =>
        logger.warn("cannot count the open transactions: {error}", { error })
      );
    },
    async stop() {
      isStopped = true;
      saveTimer?.cancel();
      await check.stop();
      await abandoned.stop();
      await transactions.stop();
      await correcting;
      await saveMetrics();
    },
  };
}
