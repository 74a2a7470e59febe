// SPDX-License-Identifier: Apache-2.0
/** The public interface of this folder. */
export type { Network } from "./pipe.ts";
export { ReplicationMaster, type ReplicationMasterOptions } from "./master.ts";
export type { MasterStream } from "./master_stream.ts";
export { ProtectedNetwork } from "./protected_network.ts";
export { type MasterToFollow, ReplicationSlave, type ReplicationSlaveOptions } from "./slave.ts";
export type { FollowerState, MasterProbe, SlavePhase, SlaveState } from "./types.ts";
