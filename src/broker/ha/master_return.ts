// SPDX-License-Identifier: Apache-2.0
/**
 * What a master does before it lets anybody know that it is back: asks its slaves for what it lacks. A machine that
 * lost power may have lost the end of the log, which a slave still has; a new disk has lost everything; and while
 * the master was away, consumers went on at the slave.
 *
 * What a slave has is fetched, or the start is refused: a master that went on without it would give the same
 * offsets to other messages, and the two logs could never be brought together again.
 */
import { getLogger } from "@logtape/logtape";
import { messageOf } from "../../base/message_of.ts";
import { type Announcement, MasterApi } from "../../client/master_api.ts";
import type { RemotingClient } from "../../remoting/client.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { RemotingIoError } from "../../remoting/errors.ts";
import { parseOffsets } from "../offsets/offset_table.ts";
import type { DeletedTopics } from "../topics/deleted_topics.ts";
import { Groups } from "../groups/groups.ts";
import type { JsonFile } from "../files/json_file.ts";
import type { MissingLogNote } from "./replica_files.ts";
import { isOfBroker } from "../../protocol/topic_name.ts";
import { hasSameBeginning } from "./log_comparison.ts";
import {
  type AskedSlave,
  takeIfKnown,
  takeOffsets,
  type TakeOverOptions,
  takeProgress,
} from "./slave_progress.ts";

const logger = getLogger(["rmq", "broker"]);

export interface MasterReturnOptions extends TakeOverOptions {
  /** Addresses at which slaves take requests, or did: another broker may be there now. */
  slaves: readonly string[];
  /**
   * Those of them where name servers have seen only the master: that was this one if its address has changed, so nobody
   * waits for an answer.
   */
  masters?: readonly string[];
  /**
   * Those of them that no name server shows. Where addresses change, a broker of another set may have one now, also one
   * with the same names: clusters are often made from the same files.
   */
  remembered?: readonly string[];
  /** How many slaves this master had. Where another broker has a slave's address now, that one is elsewhere. */
  slaveCount?: number;
  /** Where name servers show members now, this broker excepted: one that is waited for may have another address. */
  findMembers?: () => Promise<readonly string[]>;
  /** Whether this broker was made the master in the place of the one at an address. */
  isFormerMaster?: (address: string) => boolean;
  /** When that was. Who was made the master later is another one, at that address. 0 where nobody knows. */
  promotedMs?: number;
  /** Of the master and its slaves. */
  brokerName: string;
  clusterName: string;
  client: Pick<RemotingClient, "request">;
  groups: Groups;
  /** Ways in which groups consume, which are opened later. */
  modesFile: Pick<JsonFile, "write">;
  /**
   * What slaves are told that may do this master's work (`enableSlaveActingMaster`), so that they end it; and then what
   * they have delivered is not delivered again. Absent: they don't.
   */
  announcement?: Announcement | undefined;
  deletedTopics: Pick<DeletedTopics, "adopt" | "flush">;
  /**
   * Copies a slave's log from the end of this one up to `endOffset`. Rejects with a sentence where the two logs do
   * not fit, or where the slave is gone before it is done.
   */
  fetchLog: (slave: SlaveSource, endOffset: number) => Promise<void>;
  /** What was to be fetched, until it is here. */
  lacking: Pick<MissingLogNote, "beyond" | "note" | "forget">;
  /** The operator wants this log as it is, whatever slaves have beyond it. */
  givesUpSlaveLog: boolean;
  /** The end of this log may be missing: slaves that don't answer are asked again for a while. */
  mayLackEnd: boolean;
  /** Aborted where nobody wants this any more. */
  stopping?: AbortSignal | undefined;
}

/** A slave from which the log can be copied. */
export interface SlaveSource {
  readonly address: string;
  /** Where it listens for slaves. */
  readonly haAddress: string;
  readonly api: MasterApi;
}

/** How long a slave may take to say who it is. */
const TIMEOUT_MS = 3000;
/** After a power cut, slaves may need as long to come up as this master did. */
const PATIENCE_MS = 30_000;
const PAUSE_MS = 1000;
/** How long a slave may take to end what it does for its master. */
const LAST_WORK_MS = 20_000;
const REMEDIES =
  "Start again when the slave can be reached, or copy the slave's store here while both are stopped; or " +
  "give those messages up with the option --give-up-slave-log (docs/cluster.md, " +
  '"A slave has more than its master")';

/** @throws an error with a sentence for the operator, where a slave has what can't be fetched */
export async function returnToService(options: MasterReturnOptions): Promise<void> {
  const slaves = await askAll(options);
  if (options.givesUpSlaveLog) options.lacking.forget();
  requireKnown(options, slaves);
  if (slaves.length === 0) return;
  const [{ address, log: { maxOffset: endOffset } }] = slaves;
  const isBehind = endOffset > options.store.maxPhysicalOffset && !options.givesUpSlaveLog;
  if (isBehind) options.lacking.note({ slave: address, endOffset, asMasterFrom: -1 });
  // before the log: if that breaks off, the next start finds a log and would not know that the tables are missing
  if (isBehind && isEmpty(options.store)) await takeTables(options, slaves[0]);
  await takeLog(options, slaves[0]);
  options.lacking.forget();
  for (const slave of slaves) {
    try {
      await announce(options, slave);
      await takeOffsets(options, slave);
      if (options.announcement !== undefined) await takeProgress(options, slave);
    } catch (error) {
      if (!(error instanceof ResponseError || error instanceof RemotingIoError)) throw error;
      logger.warn(
        "the slave {address} does not tell any more how far groups have come there: {error}. They may get messages again",
        { address: slave.address, error: error.message },
      );
    }
  }
}

/** What a former start could not fetch must be there now: a master without it would serve others in its place. */
function requireKnown(
  { lacking, store, brokerName }: MasterReturnOptions,
  slaves: readonly AskedSlave[],
): void {
  const known = lacking.beyond(store.maxPhysicalOffset);
  if (known === undefined) return;
  const wasMaster = known.asMasterFrom >= 0;
  // that one may have another address now; who has more than this log is it, or has followed it
  const hasIt = ({ address, log }: AskedSlave) =>
    log.maxOffset >= known.endOffset &&
    (!wasMaster || address === known.slave || log.maxOffset > known.asMasterFrom);
  if (slaves.some(hasIt)) return;
  const reason = wasMaster
    ? `${known.slave} was the master of ${brokerName} when this one was started before, and does not answer now: it may ` +
      "have messages that are not here"
    : `this master's log ends at ${store.maxPhysicalOffset}, that of the slave ${known.slave} at ${known.endOffset} when ` +
      "this master was started before, and now no slave that answers has that";
  throw new Error(`${reason}. ${REMEDIES}`);
}

/** Then it may begin anywhere. */
function isEmpty({ minPhysicalOffset, maxPhysicalOffset }: MasterReturnOptions["store"]): boolean {
  return minPhysicalOffset === maxPhysicalOffset;
}

/** What a slave does in this master's place until it has heard of it comes twice. */
async function announce(
  { announcement, client }: MasterReturnOptions,
  { address }: AskedSlave,
): Promise<void> {
  if (announcement === undefined) return;
  try {
    await MasterApi.at(client, address, LAST_WORK_MS).announceMaster(announcement);
  } catch (error) {
    if (!(error instanceof ResponseError || error instanceof RemotingIoError)) throw error;
    logger.warn("the slave {address} can't be told that its master comes back: {error}", {
      address,
      error: error.message,
    });
  }
}

/** Those that answer, the one with most first: that ends last, and of several such the one that begins first. */
async function askAll(options: MasterReturnOptions): Promise<AskedSlave[]> {
  const { slaves, masters = [], slaveCount = 0, findMembers, clock, mayLackEnd, givesUpSlaveLog } = options;
  const addresses = new Set(slaves);
  /** Undefined where another broker has answered. */
  const answered = new Map<string, AskedSlave | undefined>();
  const startMs = clock.monotonicMs();
  const patienceMs = mayLackEnd && !givesUpSlaveLog ? PATIENCE_MS : 0;
  const displaced = () => {
    const foundCount = [...answered.values()].filter((slave) => slave !== undefined).length;
    if (patienceMs === 0 || foundCount >= slaveCount) return [];
    return slaves.filter((address) => answered.has(address) && answered.get(address) === undefined)
      .map((address) => ({ address, error: new Error("another broker is there now") }));
  };
  for (;;) {
    options.stopping?.throwIfAborted();
    const silent = [...addresses].filter((address) => !answered.has(address));
    const errors = await Promise.all(silent.map(async (address) => {
      try {
        answered.set(address, await askOne(options, address));
        return [];
      } catch (error) {
        if (!(error instanceof RemotingIoError || error instanceof ResponseError)) throw error;
        return [{ address, error }];
      }
    }));
    const failures = [...errors.flat(), ...displaced()].filter(({ address }) => !masters.includes(address));
    const isOver = clock.monotonicMs() - startMs + PAUSE_MS > patienceMs;
    if (failures.length === 0 || isOver) {
      for (const failure of failures) tellSilent(failure, mayLackEnd);
      return [...answered.values()].filter((slave) => slave !== undefined)
        .sort(({ log: a }, { log: b }) => b.maxOffset - a.maxOffset || a.minOffset - b.minOffset);
    }
    logger.warn(
      "slaves may have messages that this master has lost with its machine or its disk; no answer from {silent} yet",
      {
        silent: failures.map(({ address }) => address).join(", "),
      },
    );
    await new Promise<void>((resolve) => clock.after(PAUSE_MS, resolve));
    for (const address of await findMembers?.() ?? []) addresses.add(address);
  }
}

/**
 * The slave at an address; undefined where another broker is there. Rejects where nobody answers, and where the one that
 * does is the master by right.
 */
async function askOne(options: MasterReturnOptions, address: string): Promise<AskedSlave | undefined> {
  const { brokerName, clusterName, client, store } = options;
  const { isFormerMaster = () => false, promotedMs = 0, remembered = [] } = options;
  const api = MasterApi.at(client, address, TIMEOUT_MS);
  const [log, values, isMaster] = await Promise.all([api.log(), api.configuration(), api.isMaster()]);
  const name = values.get("brokerName") ?? brokerName;
  const cluster = values.get("brokerClusterName") ?? clusterName;
  const isSlave = !(isMaster ?? (values.get("brokerRole") ?? "SLAVE") !== "SLAVE");
  // a slave that was told where its master is may name any cluster; any other belongs to the one that it names
  const isTold = isSlave && Boolean(values.get("haMasterAddress"));
  const isMember = name === brokerName && (isTold || cluster === clusterName) &&
    !(remembered.includes(address) && await hasSameBeginning(store, api, log) === false);
  if (!isMember) {
    logger.warn(
      "{address} is no slave of this master any more: {name} of {cluster} is there, with another log",
      { address, name, cluster },
    );
    return undefined;
  }
  if (isSlave) return { address, api: MasterApi.at(client, address), log };
  const isFormer = isFormerMaster(address) &&
    (promotedMs === 0 || (await api.promotion()).atMs <= promotedMs);
  if (!isFormer) refuseSecond(options, address, log.maxOffset);
  logger.error(
    "{address} runs still as the master of {brokerName}, though this broker was made the master in its place: " +
      'stop that one (docs/cluster.md, "Two masters of one name")',
    { address, brokerName },
  );
  return undefined;
}

/**
 * A machine that was given up comes back, and what was its master is started as before. Two masters of one name would
 * share what producers send, and consumers would miss the one or the other.
 */
function refuseSecond(
  { brokerName, lacking, store }: MasterReturnOptions,
  address: string,
  endOffset: number,
): never {
  try {
    // it is often tried again at once, maybe just when that one is away
    lacking.note({ slave: address, endOffset, asMasterFrom: store.maxPhysicalOffset });
  } catch (error) {
    logger.error("that {address} is the master now can't be written down: {error}", { address, error });
  }
  throw new Error(
    `${address} is the master of ${brokerName} now, and there can't be two. Make this broker its slave ` +
      "(brokerRole=SLAVE, and a brokerId above 0 that no other member has), or start that one as a slave first: then this " +
      "one takes what it lacks from it. If that one is gone for good by now, start this one with --give-up-slave-log " +
      '(docs/cluster.md, "Change the roles on purpose"); ' +
      "if the two have nothing to do with each other, give this one another brokerName",
  );
}

function tellSilent({ address, error }: { address: string; error: Error }, mayLackEnd: boolean): void {
  if (!mayLackEnd) {
    logger.warn("the slave {address} can't be asked what it has: {error}", { address, error: error.message });
    return;
  }
  logger.error(
    "the slave {address} does not answer ({error}), and this machine was restarted without an orderly stop, or its disk " +
      "is a new one: messages that only the slave has can't be fetched. If there are any, the slave will refuse to " +
      "follow this master (docs/cluster.md)",
    { address, error: error.message },
  );
}

async function takeLog(options: MasterReturnOptions, { address, api, log }: AskedSlave): Promise<void> {
  const { store } = options;
  const ownEnd = store.maxPhysicalOffset;
  const { minOffset, maxOffset: slaveEnd } = log;
  if (slaveEnd <= ownEnd) return;
  const lacking = `the slave ${address} has ${
    slaveEnd - ownEnd
  } bytes of messages that this master lacks (its log ends at ${slaveEnd}, this one at ${ownEnd})`;
  if (options.givesUpSlaveLog) {
    logger.warn(
      "{lacking}; they are given up, as was asked for. The slave will not follow this master until its store is emptied",
      { lacking },
    );
    return;
  }
  logger.warn("{lacking}; they are fetched before this master serves anybody", { lacking });
  try {
    if (minOffset > ownEnd && !isEmpty(store)) {
      throw new Error(`its log begins at ${minOffset}, so what lies between is nowhere`);
    }
    await options.fetchLog({ address, api, haAddress: await api.haAddress() }, slaveEnd);
  } catch (error) {
    options.stopping?.throwIfAborted();
    const reason = messageOf(error);
    throw new Error(
      `${lacking}, and they can't be fetched: ${reason}. ${REMEDIES}`,
      { cause: error },
    );
  }
  logger.info("this master has all that the slave {address} has: its log ends at {end}", {
    address,
    end: store.maxPhysicalOffset,
  });
}

/** A master that has lost its store has lost its tables with it. */
async function takeTables(options: MasterReturnOptions, slave: AskedSlave): Promise<void> {
  const { topics, deletedTopics, groups, offsets, delayFile, modesFile, timers } = options;
  const { api, address } = slave;
  const table = await api.topics();
  const hasTopics = [...topics.table.keys()].some((topic) => !topics.isSystemTopic(topic));
  if (!hasTopics) topics.adopt(table.topics, table.dataVersion);
  deletedTopics.adopt(table.deleted);
  deletedTopics.flush();
  if (![...groups.table.groups.keys()].some((group) => !Groups.isBuiltIn(group))) {
    groups.adopt(await api.groups());
    groups.flush();
  }
  // the slave may go before it is asked for what is further: no group is a new one then, which would begin at the end
  offsets.takeFurther(parseOffsets(await api.consumerOffsets()), ({ group }) => !isOfBroker(group));
  await offsets.flush();
  const { dataVersion, offsetTable } = await api.delayOffsets();
  delayFile.write({ dataVersion, offsetTable });
  await takeIfKnown(async () => modesFile.write(await api.messageRequestModes()));
  await takeIfKnown(async () => {
    timers.adoptCheckpoint(await api.timerCheckpoint());
    timers.adoptMetrics(await api.timerMetrics());
  });
  logger.info("topics, groups and the progress of delays are those of the slave {address}", { address });
}
