// SPDX-License-Identifier: Apache-2.0
import { area, ignored } from "../key.ts";

/** Keys of a controller that shares the name server's file. */
export const controllerArea = area("Controller", {
  ...ignored(`
    controllerType:text  controllerDLegerGroup:text  controllerDLegerPeers:text  controllerDLegerSelfId:text
    controllerStorePath:path  controllerThreadPoolNums:count  controllerRequestThreadPoolQueueCapacity:count
    mappedFileSize:bytes  electMasterMaxRetryCount:count  enableElectUncleanMaster:flag
    isProcessReadEvent:flag  processReadEvent:flag  notifyBrokerRoleChanged:flag
    scanInactiveMasterInterval:ms64  jRaftElectionTimeoutMs:ms  jRaftScanWaitTimeoutMs:ms
    jRaftSnapshotIntervalSecs:count  jRaftGroupId:text  jRaftServerId:text  jRaftInitConf:text
    jRaftControllerRPCAddr:text
  `),
}, "rmq has no controller.");
