// SPDX-License-Identifier: Apache-2.0
/** Opens a broker's access control and quotas. */
import { join } from "node:path";
import { getLogger } from "@logtape/logtape";
import { type Need, OPEN_ACCESS } from "../access/access.ts";
import { Admission } from "../access/admission.ts";
import type { Refusals } from "../access/audit.ts";
import { AccessControl } from "../access/control.ts";
import type { ConsumesTopic } from "../access/copies.ts";
import { brokerNeeds, type MessageAt } from "../access/gate/broker_needs.ts";
import { AccessLease } from "../access/lease.ts";
import { openAccess } from "../access/open.ts";
import { quotaMetrics } from "../access/quotas/metrics.ts";
import { Quotas } from "../access/quotas/quotas.ts";
import { copyUsers, restoreUsers } from "../access/users/copy.ts";
import { openUsers, usersOnDisk } from "../access/users/open.ts";
import { userScheme } from "../access/users/scheme.ts";
import type { UsersFile } from "../access/users/user_log.ts";
import type { Users } from "../access/users/users.ts";
import { messageOf } from "../base/message_of.ts";
import type { MasterApi } from "../requests/master_api.ts";
import type { BrokerSettings } from "../config/broker_settings.ts";
import type { QuotaTable } from "../protocol/bodies/quotas.ts";
import { decodeRecord, type MessageRecord } from "../protocol/message/record.ts";
import { ResponseError } from "../protocol/response_error.ts";
import type { Connection } from "../remoting/connection.ts";
import type { Dispatch } from "../remoting/dispatch.ts";
import type { Request } from "../remoting/request.ts";
import type { MessageStore } from "../store/message_store.ts";
import type { BrokerContext } from "./context.ts";
import type { ConsumerOffsets } from "./offsets/consumer_offsets.ts";
import { NO_OFFSET } from "./offsets/offset_table.ts";
import { StoredQuotas } from "./quotas/table.ts";
import type { CopyStep } from "./state/copy_step.ts";
import { JsonFile } from "./state/json_file.ts";
import type { Topics } from "./topics/topics.ts";
import type { AskedSlave } from "./replication/classic/slave_progress.ts";
import { type Family, gauge } from "../base/metric_family.ts";

const logger = getLogger(["rmq", "access"]);

/** Outlives a member's broker, so that a change of role does not wait for a large file. */
export interface KeptUsers {
  users?: Users;
  /** See `Replica.isCurrent`. */
  isCatalogCurrent?: boolean;
  /** Whether the broker that stops now is opened again. */
  reopens: boolean;
}

interface AccessTables {
  readonly store: MessageStore;
  readonly topics: Pick<Topics, "get">;
  readonly offsets: Pick<ConsumerOffsets, "query">;
}

/**
 * The store must be open: its lock shows that no Apache broker is writing the users that are taken over.
 * @param grpcChecks the settings of the gRPC port, if it checks more than the other ports
 * @param currentAsOfMs in a controlled set; see `LeaseOptions`
 */
export async function openBrokerAccess(
  context: BrokerContext,
  { store, topics, offsets }: AccessTables,
  grpcChecks?: BrokerSettings,
  currentAsOfMs?: () => number,
  kept?: KeptUsers,
) {
  const settings = context.settings();
  const users = await openBrokerUsers(context, kept?.users);
  if (kept !== undefined) kept.users = users;
  context.onStop(() => kept?.reopens ? users.cancelRewrite() : users.close());
  const lease = checksUsers(settings) || checksUsers(grpcChecks ?? settings)
    ? openLease(context, currentAsOfMs)
    : undefined;
  const admission = new Admission(settings.innerCredentials?.accessKey, lease);
  // A JMS queue has its group before the first consumer comes.
  const consumes: ConsumesTopic = (group, topic) =>
    offsets.query(group, topic, 0) !== NO_OFFSET ||
    (group === `JMS_${topic}` && topics.get(topic) !== undefined);
  const quotas: Quotas = new Quotas(
    context.clock,
    (user) => grpcControl?.isSuper(user) ?? users.get(user)?.isSuper ?? false,
  );
  const quotaFile = new JsonFile(context.files, context.clock, join(context.directory, "quotas.json"));
  const storedQuotas = new StoredQuotas(quotaFile, quotas);
  const { control, gate, protect, requireSuperUser, secretOfSuperUser, checkForwarded } = openAccess({
    clock: context.clock,
    takesRepeats: () => context.isSlave || admission.catalog?.isApart === false,
    quotas,
    users,
    admission,
    checks: settings,
    plain: await openPlain(context, settings),
    needs: brokerNeeds(settings.clusterName, (offset) => messageAt(store, offset), consumes),
    consumes,
    isDryRun: () => context.settings().accessDryRun,
  });
  context.lending.lender = control ?? OPEN_ACCESS;
  const watch = lease?.watch(() => gate?.onLapse());
  context.onStop(() => watch?.cancel());
  if (control !== undefined && context.isSlave && settings.innerCredentials === undefined) {
    logger.warn(
      "this slave does not sign its requests to the master: set innerClientAuthenticationCredentials",
    );
  }
  const grpcControl = grpcChecks === undefined ? control : new AccessControl(
    (await openPlain(context, grpcChecks))?.scheme ?? userScheme(users, grpcChecks),
    context.clock,
    () => context.settings().accessDryRun,
    control?.refusals,
    checksUsers(grpcChecks) ? admission : undefined,
  );
  return {
    access: control ?? OPEN_ACCESS,
    grpcAccess: grpcControl ?? OPEN_ACCESS,
    quotas,
    users,
    admission,
    requireSuperUser,
    secretOfSuperUser,
    checkForwarded,
    onLapse: () => gate?.onLapse(),
    renewLease: (askedMs: number) => lease?.renew(askedMs),
    replaceQuotas: (table: QuotaTable) => storedQuotas.replace(table),
    protect(dispatch: Dispatch) {
      dispatch.override(storedQuotas.handlers((request) => requireSuperUser(request, "quotas")));
      protect(dispatch);
    },
    onSendDenied(listener: Refusals["onSendDenied"]) {
      if (grpcControl !== undefined) grpcControl.refusals.onSendDenied = listener;
    },
    lacksAccessLease: () => lease !== undefined && !lease.isHeld,
    catalogObstacle: () => checksUsers(grpcChecks ?? settings) ? admission.catalog?.obstacle : undefined,
    mayProduce: (connection: Connection, topic: string) =>
      connection.producesTo?.(topic) ?? gate?.mayProduce(connection, topic) ?? true,
    readmit: (request: Request) => gate?.readmit(request),
    allows: (request: Request, needs: readonly Need[]) => gate?.allows(request, needs) ?? true,
    consumes,
    isGenuine: (record: MessageRecord) => grpcControl === undefined || store.isQueued(record),
    accessCopySteps: [...copySteps(context, users, lease), storedQuotas.copyStep],
    async takeUsers(slave: AskedSlave) {
      await takeUsers(context, users, slave);
      await storedQuotas.restore(slave.api, slave.address);
    },
    accessMetrics: [...grpcControl === undefined ? [] : accessMetrics(grpcControl), ...quotaMetrics(quotas)],
  };
}

function checksUsers({ authenticationEnabled, authorizationEnabled }: BrokerSettings): boolean {
  return authenticationEnabled || authorizationEnabled;
}

/** A classic master needs none: no other broker changes its users. */
function openLease(
  { clock, settings, isSlave }: BrokerContext,
  currentAsOfMs: (() => number) | undefined,
): AccessLease | undefined {
  const { accessLeaseMs: durationMs, controllerMode } = settings();
  if (durationMs === 0 || !(isSlave || controllerMode)) return undefined;
  return new AccessLease({ clock, durationMs, currentAsOfMs });
}

async function openBrokerUsers(context: BrokerContext, kept: Users | undefined): Promise<Users> {
  const settings = context.settings();
  const onImportError = (error: unknown) => {
    if (checksUsers(settings)) throw error;
    logger.warn("users are not imported, which is an error once ACL 2.0 is on: {problem}", {
      problem: messageOf(error),
    });
    return [];
  };
  const migrated = settings.migratesAccounts
    ? await import("../access/plain/open.ts").then((plain) => plain.migratedUsers(settings)).catch(
      onImportError,
    )
    : [];
  return await openUsers(usersFile(context), settings, migrated, onImportError, kept);
}

async function takeUsers(
  { settings }: BrokerContext,
  users: Users,
  { api, address }: AskedSlave,
): Promise<void> {
  const { innerCredentials } = settings();
  if (innerCredentials === undefined || !checksUsers(settings())) return;
  try {
    const isRestored = await restoreUsers(users, api, innerCredentials.secretKey);
    if (isRestored) logger.info("restored users and rules from slave {address}", { address });
  } catch (error) {
    logger.warn("can't fetch users from slave {address}: {problem}; if any are missing, run rmq user copy", {
      address,
      problem: messageOf(error),
    });
  }
}

async function openPlain({ clock, address, onStop }: BrokerContext, settings: BrokerSettings) {
  const { aclEnable, authenticationEnabled, authorizationEnabled } = settings;
  if (!aclEnable) return undefined;
  if (authorizationEnabled) {
    return void logger.warn("aclEnable has no effect: authorizationEnabled selects ACL 2.0");
  }
  if (authenticationEnabled) {
    throw new Error(
      "aclEnable (ACL 1.0) can't be combined with authenticationEnabled (ACL 2.0): remove one of them",
    );
  }
  const plain = (await import("../access/plain/open.ts")).openPlainAcl(settings, clock, address);
  onStop(() => plain.reloading.cancel());
  return plain;
}

function usersFile({ files, directory }: BrokerContext): UsersFile {
  const path = join(directory, "users.json");
  // `Files` has no file modes.
  return files.isOnDisk ? usersOnDisk(path) : usersFileIn(files, path);
}

export function usersFileIn(files: BrokerContext["files"], path: string): UsersFile {
  return {
    path,
    read: () => files.stat(path) && files.read(path),
    write: (content) => files.replace(path, content),
    append(content, position) {
      const file = files.open(path);
      try {
        file.truncate(position);
        file.writeAt(content, position);
        file.syncNow();
      } finally {
        file.close();
      }
    },
  };
}

function messageAt(store: MessageStore, physicalOffset: number): ReturnType<MessageAt> {
  // Handlers read both kinds: visible but not yet written, and written but not yet visible.
  const bytes = store.readRecord(physicalOffset) ?? store.readWrittenRecord(physicalOffset);
  const record = bytes && decodeRecord(bytes);
  if (typeof record !== "object") return undefined;
  return store.isQueued(record) ? record : "UNQUEUED";
}

function copySteps(
  { settings, clock }: BrokerContext,
  users: Users,
  lease: AccessLease | undefined,
): CopyStep[] {
  const secret = settings().innerCredentials?.secretKey;
  if (secret === undefined && lease === undefined) return [];
  async function copy(master: MasterApi): Promise<void> {
    const askedMs = clock.monotonicMs();
    try {
      if (secret !== undefined) await copyUsers(users, master, secret);
    } catch (error) {
      // While a cluster is being closed, a master that has not restarted yet knows no users.
      if (settings().accessDryRun && error instanceof ResponseError) lease?.renew(askedMs);
      throw error;
    }
    lease?.renew(askedMs);
  }
  return [{ what: "users", kind: "table", copy }];
}

export function accessMetrics({ refusals, isDryRun }: AccessControl): Family[] {
  return [
    gauge("rmq_access_enforced", "1 if refusals are enforced, 0 in a dry run", () => Number(!isDryRun())),
    {
      name: "rmq_access_refusals_total",
      help: "Requests that access control refused, or would have refused in a dry run",
      type: "counter",
      samples: () => Array.from(refusals.counts, ([reason, value]) => ({ labels: { reason }, value })),
    },
  ];
}
