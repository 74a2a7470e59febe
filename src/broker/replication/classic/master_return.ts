// SPDX-License-Identifier: Apache-2.0
/**
 * A starting master recovers missing data from its slaves before it registers. A power failure may have cost
 * it the tail of the log, a new disk is empty, and consumers may have advanced on a slave in the meantime.
 *
 * The master either fetches the missing log or refuses to start. Otherwise it would reuse the offsets for
 * other messages, and the two logs could never be reconciled.
 */
import { getLogger } from "@logtape/logtape";
import { sleep } from "../../../base/loop/clock.ts";
import { messageOf } from "../../../base/message_of.ts";
import { type Announcement, MasterApi } from "../../../requests/master_api.ts";
import type { RemotingClient } from "../../../remoting/client.ts";
import { ResponseError } from "../../../protocol/response_error.ts";
import { RemotingIoError } from "../../../remoting/errors.ts";
import { OffsetReader } from "../tables/offset_reader.ts";
import type { DeletedTopics } from "../../topics/deleted_topics.ts";
import { Groups } from "../../groups/groups.ts";
import type { JsonFile } from "../../state/json_file.ts";
import type { MissingLogNote } from "./replica_files.ts";
import { isBrokerGroup } from "../../../protocol/topic_name.ts";
import { hasSameBeginning } from "./log_comparison.ts";
import {
  type AskedSlave,
  takeIfKnown,
  takeOffsets,
  type TakeOverOptions,
  takeProgress,
} from "./slave_progress.ts";
import { restoreCompacted } from "../tables/compacted_copy.ts";
import { restoreRetained } from "../tables/retained_copy.ts";

const logger = getLogger(["rmq", "broker"]);

export interface MasterReturnOptions extends TakeOverOptions {
  /** Current or former request addresses of slaves; another broker may own one by now. */
  slaves: readonly string[];
  /**
   * The entries of `slaves` that name servers list only as master. Such an entry may be this broker's
   * previous address, so it is not waited for.
   */
  masters?: readonly string[];
  /**
   * The entries of `slaves` that no name server lists. A broker of another replica set may own such an
   * address, even under the same names: clusters are often deployed from the same files.
   */
  remembered?: readonly string[];
  /** How many slaves this master had. Used to notice that a slave has moved to another address. */
  slaveCount?: number;
  /** Looks up the other members again, because an awaited slave may return under a new address. */
  findMembers?: () => Promise<readonly string[]>;
  /** Whether this broker was promoted to replace the master at `address`. */
  isFormerMaster?: (address: string) => boolean;
  /** Time of that promotion; 0 if unknown. A master promoted later has only inherited the address. */
  promotedMs?: number;
  brokerName: string;
  clusterName: string;
  client: Pick<RemotingClient, "request">;
  groups: Groups;
  /** The request mode table, which is opened later. */
  modesFile: Pick<JsonFile, "write">;
  /**
   * Set with `enableSlaveActingMaster`: tells slaves to stop acting as master. Their delivery progress is
   * then adopted, so that messages are not delivered twice.
   */
  announcement?: Announcement | undefined;
  deletedTopics: Pick<DeletedTopics, "adopt" | "flush" | "ends">;
  /** Appends a slave's log up to `endOffset`. Rejects if the logs have diverged or the slave goes offline. */
  fetchLog: (slave: SlaveSource, endOffset: number) => Promise<void>;
  /** Restores users and rules if this master has lost them. Never rejects. */
  takeUsers?: ((slave: AskedSlave) => Promise<void>) | undefined;
  /** Records the missing range until it has been fetched. */
  lacking: Pick<MissingLogNote, "beyond" | "note" | "forget">;
  /** `--give-up-slave-log`: keep the local log even if slaves have more. */
  givesUpSlaveLog: boolean;
  /** The tail of the log may be lost, so unresponsive slaves are retried for a while. */
  mayLackEnd: boolean;
  stopping?: AbortSignal | undefined;
}

/** A slave from which the log can be copied. */
export interface SlaveSource {
  readonly address: string;
  /** Replication address. */
  readonly haAddress: string;
  readonly api: MasterApi;
}

/** Timeout for identifying a slave. */
const TIMEOUT_MS = 3000;
/** After a power failure, slaves may take as long to boot as this master did. */
const SLAVE_WAIT_MS = 30_000;
const PAUSE_MS = 1000;
/** How long a slave may take to stop acting as master. */
const STEP_DOWN_MS = 20_000;
const REMEDIES =
  "Restart when the slave is reachable, copy the slave's store here while both are stopped, or discard " +
  'those messages with --give-up-slave-log (docs/on-call/slave.md, "A slave has more than its master")';

/** @throws if a slave has messages that can't be fetched */
export async function returnToService(options: MasterReturnOptions): Promise<void> {
  const slaves = await askAll(options);
  if (options.givesUpSlaveLog) options.lacking.forget();
  requireMissingLog(options, slaves);
  if (slaves.length === 0) return;
  const [{ address, log: { maxOffset: endOffset } }] = slaves;
  const isBehind = endOffset > options.store.maxPhysicalOffset && !options.givesUpSlaveLog;
  if (isBehind) options.lacking.note({ slave: address, endOffset, asMasterFrom: -1 });
  // Tables first: after an interrupted fetch the log is not empty, so the next start would skip them.
  if (isBehind && isEmpty(options.store)) await takeTables(options, slaves[0]);
  for (const slave of slaves) await options.takeUsers?.(slave);
  await takeLog(options, slaves[0]);
  if (!options.givesUpSlaveLog) {
    await restoreRetained(slaves[0], options);
    await restoreCompacted(slaves[0], options);
  }
  options.lacking.forget();
  for (const slave of slaves) {
    try {
      await announce(options, slave);
      await takeOffsets(options, slave);
      if (options.announcement !== undefined) await takeProgress(options, slave);
    } catch (error) {
      if (!(error instanceof ResponseError || error instanceof RemotingIoError)) throw error;
      logger.warn(
        "can't fetch consumer offsets from slave {address}: {error}. Messages may be redelivered",
        { address: slave.address, error: error.message },
      );
    }
  }
}

/** Requires a source for the log that an earlier start found missing; its offsets must not be reused. */
function requireMissingLog(
  { lacking, store, brokerName, slaveCount = 0 }: MasterReturnOptions,
  slaves: readonly AskedSlave[],
): void {
  const known = lacking.beyond(store.maxPhysicalOffset);
  if (known === undefined) return;
  const wasMaster = known.asMasterFrom >= 0;
  // The broker may have moved. Any slave with a longer log is that broker or has replicated from it.
  const hasIt = ({ address, log }: AskedSlave) =>
    log.maxOffset >= known.endOffset &&
    (!wasMaster || address === known.slave || log.maxOffset > known.asMasterFrom);
  if (slaves.some(hasIt)) return;
  // That slave has lost its unflushed tail since. One with less than this master may have been emptied by mistake.
  const ownEnd = store.maxPhysicalOffset;
  const isShortened = slaves.some(({ address, log }) => address === known.slave && log.maxOffset >= ownEnd);
  if (isShortened && !wasMaster && !isEmpty(store) && slaves.length >= slaveCount) {
    return logger.warn(
      "slave {slave} had the log up to {endOffset} at the previous start, and no member has that range any more",
      { slave: known.slave, endOffset: known.endOffset },
    );
  }
  const reason = wasMaster
    ? `${known.slave} was the master of ${brokerName} at the previous start and does not respond: it may ` +
      "have messages that are missing here"
    : `this master's log ends at ${store.maxPhysicalOffset}, but slave ${known.slave} had it up to ` +
      `${known.endOffset} at the previous start, and no reachable slave has that range`;
  throw new Error(`${reason}. ${REMEDIES}`);
}

/** An empty log may start at any offset. */
function isEmpty({ minPhysicalOffset, maxPhysicalOffset }: MasterReturnOptions["store"]): boolean {
  return minPhysicalOffset === maxPhysicalOffset;
}

/** Messages that an acting master delivers after missing this announcement are delivered twice. */
async function announce(
  { announcement, client }: MasterReturnOptions,
  { address }: AskedSlave,
): Promise<void> {
  if (announcement === undefined) return;
  try {
    await MasterApi.at(client, address, STEP_DOWN_MS).announceMaster(announcement);
  } catch (error) {
    if (!(error instanceof ResponseError || error instanceof RemotingIoError)) throw error;
    logger.warn("can't announce this master to slave {address}: {error}", { address, error: error.message });
  }
}

/** The slaves that respond, ordered by highest end offset, then by lowest start offset. */
async function askAll(options: MasterReturnOptions): Promise<AskedSlave[]> {
  const { slaves, masters = [], slaveCount = 0, findMembers, clock, mayLackEnd, givesUpSlaveLog } = options;
  const addresses = new Set(slaves);
  /** The value is undefined if an unrelated broker responded. */
  const answered = new Map<string, AskedSlave | undefined>();
  const startMs = clock.monotonicMs();
  const maxWaitMs = mayLackEnd && !givesUpSlaveLog ? SLAVE_WAIT_MS : 0;
  const displaced = () => {
    const foundCount = [...answered.values()].filter((slave) => slave !== undefined).length;
    if (maxWaitMs === 0 || foundCount >= slaveCount) return [];
    return slaves.filter((address) => answered.has(address) && answered.get(address) === undefined)
      .map((address) => ({ address, error: new Error("another broker has this address") }));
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
    const isOver = clock.monotonicMs() - startMs + PAUSE_MS > maxWaitMs;
    if (failures.length === 0 || isOver) {
      for (const failure of failures) logUnreachable(failure, mayLackEnd);
      return [...answered.values()].filter((slave) => slave !== undefined)
        .sort(({ log: a }, { log: b }) => b.maxOffset - a.maxOffset || a.minOffset - b.minOffset);
    }
    logger.warn("waiting for slaves that may have messages this master has lost: {silent}", {
      silent: failures.map(({ address }) => address).join(", "),
    });
    await sleep(clock, PAUSE_MS);
    for (const address of await findMembers?.() ?? []) addresses.add(address);
  }
}

/**
 * The slave at `address`; undefined if an unrelated broker is there. Rejects if there is no response, or if
 * the broker is the legitimate master.
 */
async function askOne(options: MasterReturnOptions, address: string): Promise<AskedSlave | undefined> {
  const { brokerName, clusterName, client, store } = options;
  const { isFormerMaster = () => false, promotedMs = 0, remembered = [] } = options;
  const api = MasterApi.at(client, address, TIMEOUT_MS);
  const [log, values, isMaster] = await Promise.all([api.log(), api.configuration(), api.isMaster()]);
  const name = values.get("brokerName") ?? brokerName;
  const cluster = values.get("brokerClusterName") ?? clusterName;
  const isSlave = !(isMaster ?? (values.get("brokerRole") ?? "SLAVE") !== "SLAVE");
  // A slave with an explicit haMasterAddress may have any cluster name.
  const hasFixedMaster = isSlave && Boolean(values.get("haMasterAddress"));
  const isMember = name === brokerName && (hasFixedMaster || cluster === clusterName) &&
    !(remembered.includes(address) && await hasSameBeginning(store, api, log) === false);
  if (!isMember) {
    logger.warn(
      "{address} is no longer a slave of this master: it is {name} of {cluster}, with a different log",
      { address, name, cluster },
    );
    return undefined;
  }
  if (isSlave) return { address, api: MasterApi.at(client, address), log };
  const isFormer = isFormerMaster(address) &&
    (promotedMs === 0 || (await api.promotion()).atMs <= promotedMs);
  if (!isFormer) refuseSecondMaster(options, address, log.maxOffset);
  logger.error(
    "{address} is still running as the master of {brokerName}, although this broker has replaced it: " +
      "stop the old master (docs/on-call/two-masters.md)",
    { address, brokerName },
  );
  return undefined;
}

/**
 * Refuses to start beside another master, typically when a replaced machine boots again. Two masters of one
 * name would split the sends, and consumers would miss messages.
 */
function refuseSecondMaster(
  { brokerName, lacking, store }: MasterReturnOptions,
  address: string,
  endOffset: number,
): never {
  try {
    // The start is often retried at once, possibly while the other master is offline.
    lacking.note({ slave: address, endOffset, asMasterFrom: store.maxPhysicalOffset });
  } catch (error) {
    logger.error("can't record that {address} is the new master: {error}", { address, error });
  }
  throw new Error(
    `${address} is the master of ${brokerName} now, and there can't be two. Make this broker its slave ` +
      "(brokerRole=SLAVE and an unused brokerId above 0), or first restart the other broker as a slave, " +
      "so that this broker can catch up from it. If the other broker is permanently gone, start with " +
      '--give-up-slave-log (docs/deploy/pairs.md, "Change the roles on purpose"). ' +
      "If the two are unrelated, give this broker a different brokerName",
  );
}

function logUnreachable({ address, error }: { address: string; error: Error }, mayLackEnd: boolean): void {
  if (!mayLackEnd) {
    logger.warn("can't query slave {address}: {error}", { address, error: error.message });
    return;
  }
  logger.error(
    "slave {address} does not respond ({error}), and this machine has crashed or has a new disk. If the " +
      "slave has messages that are missing here, it will refuse to follow this master (docs/on-call/slave.md)",
    { address, error: error.message },
  );
}

async function takeLog(options: MasterReturnOptions, { address, api, log }: AskedSlave): Promise<void> {
  const { store } = options;
  const ownEnd = store.maxPhysicalOffset;
  const { minOffset, maxOffset: slaveEnd } = log;
  if (slaveEnd <= ownEnd) return;
  const lacking = `the slave ${address} has ${slaveEnd - ownEnd} bytes of messages that this master lacks ` +
    `(its log ends at ${slaveEnd}, the local log at ${ownEnd})`;
  if (options.givesUpSlaveLog) {
    logger.warn(
      "{lacking}; discarding them as requested. The slave will not follow this master until its store is emptied",
      { lacking },
    );
    return;
  }
  logger.warn("{lacking}; fetching them before serving clients", { lacking });
  try {
    if (minOffset > ownEnd && !isEmpty(store)) {
      throw new Error(`its log begins at ${minOffset}, which would leave a gap`);
    }
    await options.fetchLog({ address, api, haAddress: await api.haAddress() }, slaveEnd);
  } catch (error) {
    options.stopping?.throwIfAborted();
    const reason = messageOf(error);
    throw new Error(`${lacking}, and they can't be fetched: ${reason}. ${REMEDIES}`, { cause: error });
  }
  logger.info("caught up with slave {address} at offset {end}", { address, end: store.maxPhysicalOffset });
}

/** A master that has lost its store has lost its tables with it. */
async function takeTables(options: MasterReturnOptions, slave: AskedSlave): Promise<void> {
  const { topics, deletedTopics, groups, offsets, delayFile, modesFile, timers } = options;
  const { api, address } = slave;
  const table = await api.topics();
  const hasTopics = [...topics.table.keys()].some((topic) => !topics.isSystemTopic(topic));
  if (!hasTopics) topics.mappings.adopt(table.staticTopics);
  if (!hasTopics) topics.adopt(table.topics, table.dataVersion);
  deletedTopics.adopt(table.deleted);
  deletedTopics.flush();
  if (![...groups.table.groups.keys()].some((group) => !Groups.isBuiltIn(group))) {
    groups.adopt(await api.groups());
    groups.flush();
  }
  // The slave may go offline before `takeOffsets`. Groups would then look new and start at the queue's end.
  const positions = await OffsetReader.readOnce(options.clock, api);
  offsets.adoptHigher(positions.table, ({ group }) => !isBrokerGroup(group));
  await offsets.flush();
  const { dataVersion, offsetTable } = await api.delayOffsets();
  delayFile.write({ dataVersion, offsetTable });
  await takeIfKnown(async () => modesFile.write(await api.messageRequestModes()));
  await takeIfKnown(async () => {
    timers.adoptCheckpoint(await api.timerCheckpoint());
    timers.adoptMetrics(await api.timerMetrics());
  });
  logger.info("restored topics, groups and delay progress from slave {address}", { address });
}
