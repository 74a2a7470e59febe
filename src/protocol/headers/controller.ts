// SPDX-License-Identifier: Apache-2.0
/** Headers of requests to controllers. An unknown value must be absent: Java takes "" and "0" for values. */
import { bool, header, type HeaderOf, int, long, optional, text, withDefault } from "../header.ts";

/** Makes the extensions `K` optional. */
type Extended<T, K extends keyof T> = Omit<T, K> & Partial<Pick<T, K>>;

/** The body is the wanted set, with the set epoch that the master knows. */
export const alterSyncStateSetRequest = header({
  brokerName: text,
  masterBrokerId: long,
  masterEpoch: int,
  /** An rmq extension: accept an equal set, whose new epoch fences earlier requests that are still in flight. */
  fence: optional(bool),
  /** An rmq extension: the eligible members have the log at least up to here. */
  confirmedOffset: optional(long),
});
export type AlterSyncStateSetRequest = Extended<
  HeaderOf<typeof alterSyncStateSetRequest>,
  "fence" | "confirmedOffset"
>;
export const alterSyncStateSetResponse = header({ newSyncStateSetEpoch: int });

/** In `electMasterRequest`: the controller chooses. */
export const ANY_BROKER = -1;

export const electMasterRequest = header({
  clusterName: withDefault(text, ""),
  brokerName: text,
  /** The requesting broker, or with `designateElect` the wanted master. */
  brokerId: withDefault(long, ANY_BROKER),
  designateElect: bool,
  /** An rmq extension, ignored by Apache: the designated broker may be outside the in-sync set. */
  unclean: optional(bool),
  /**
   * An rmq extension: if the requesting broker is master of this epoch, it wants to be so in a new one. With
   * `designateElect`, the request is valid only in this epoch.
   */
  resignedEpoch: optional(int),
});
export type ElectMasterRequest = Extended<HeaderOf<typeof electMasterRequest>, "unclean" | "resignedEpoch">;

/** The responses to 1002, 1003 and 1004, and NOTIFY_BROKER_ROLE_CHANGED. The body has the in-sync set. */
export const masterHeader = header({
  masterBrokerId: optional(long),
  masterAddress: optional(text),
  masterEpoch: optional(int),
  syncStateSetEpoch: optional(int),
});

export const registerMemberRequest = header({
  clusterName: text,
  brokerName: text,
  brokerId: long,
  brokerAddress: text,
});
export type RegisterMemberRequest = HeaderOf<typeof registerMemberRequest>;

export const replicaInfoRequest = header({ brokerName: text });

export const controllerMetadata = header({
  group: optional(text),
  controllerLeaderId: optional(text),
  /** Absent while the controllers have no leader. An rmq controller that can decide names itself. */
  controllerLeaderAddress: optional(text),
  isLeader: bool,
  /** `id:host:port;` for each controller. */
  peers: optional(text),
  /** An rmq extension: why this controller can't decide. */
  problem: optional(text),
  /** An rmq extension: the endpoints of etcd that do not answer, separated by `;`. */
  silentEtcdEndpoints: optional(text),
  /** An rmq extension: how many more members of etcd may fail. */
  spareEtcdCount: optional(int),
});
export type ControllerMetadata = HeaderOf<typeof controllerMetadata>;

export const cleanBrokerDataRequest = header({
  clusterName: optional(text),
  brokerName: text,
  /** Ids separated by `;`. Absent or blank for the whole set. */
  brokerControllerIdsToClean: optional(text),
  isCleanLivingBroker: bool,
});
export type CleanBrokerDataRequest = HeaderOf<typeof cleanBrokerDataRequest>;

/** CONTROLLER_GET_NEXT_BROKER_ID; also repeated in the responses to 1003, 1012 and 1013. */
export const brokerSetName = header({ clusterName: text, brokerName: text });
export type BrokerSetName = HeaderOf<typeof brokerSetName>;
export const nextBrokerIdResponse = header({ nextBrokerId: long });

export const applyBrokerIdRequest = header({
  clusterName: text,
  brokerName: text,
  appliedBrokerId: long,
  /** `brokerAddr;millis`. Repeating a request with the same code succeeds. */
  registerCheckCode: text,
});
export type ApplyBrokerIdRequest = HeaderOf<typeof applyBrokerIdRequest>;

/** The `electionPriority` that loses against all others. */
export const LAST_PRIORITY = 0x7fffffff;

/** BROKER_HEARTBEAT to a controller. */
export const memberHeartbeat = header({
  clusterName: text,
  brokerName: text,
  brokerAddr: text,
  /** The id that the controller assigned, also of a master. Required by controllers. */
  brokerId: optional(long),
  /** The last epoch of the member's log; -1 if it has none. */
  epoch: withDefault(int, -1),
  maxOffset: withDefault(long, -1),
  confirmOffset: withDefault(long, -1),
  /** The member counts as dead after this long without a heartbeat. Apache spells it so. */
  heartbeatTimeoutMills: withDefault(long, 10_000),
  /** The lower value wins among members with equal logs. */
  electionPriority: withDefault(int, LAST_PRIORITY),
  /** An rmq extension: the latest that the member knows. It reveals a record restored from a backup. */
  syncStateSetEpoch: optional(int),
  /** An rmq extension: a value of `Fitness`. */
  fitness: optional(int),
  /** An rmq extension: the member's key of that name. */
  allAckInSyncStateSet: optional(bool),
  /** This and the following are rmq extensions. As master, the member confirms nothing that an eligible one lacks. */
  keepsEligible: optional(bool),
  /** It has lost nothing since it was last in sync. */
  isIntact: optional(bool),
  /** It is a slave that can write, and does not hear a master. */
  lacksMaster: optional(bool),
  /** From a slave: the ids of all members that it knows of, separated by `;`. */
  memberIds: optional(text),
  /** The last epoch in which it was master. */
  lastMasterEpoch: optional(int),
});

/** How well a member's disk suits a master. Lower is better. */
export const Fitness = {
  FIT: 0,
  /** The member can write, but has deleted messages before they expired, or is about to. */
  SHORT_OF_SPACE: 1,
  CANNOT_WRITE: 2,
} as const;
export type MemberHeartbeat = Extended<
  HeaderOf<typeof memberHeartbeat>,
  | "syncStateSetEpoch"
  | "fitness"
  | "allAckInSyncStateSet"
  | "keepsEligible"
  | "isIntact"
  | "lacksMaster"
  | "memberIds"
  | "lastMasterEpoch"
>;
