// SPDX-License-Identifier: Apache-2.0
import { area, ignored, ignoredKey, key } from "../key.ts";
import { bytes, decimal } from "../kinds.ts";

export const formerArea = area("Keys of 4.9", {
  ...ignored(`
    filterServerNums=0  commercialEnable=true  commercialTimerCount=1  commercialTransCount=1
    commercialBigCount=1  maxDelayTime=40
  `),
  haSlaveFallbehindMax: key(bytes(), 268435456).doc("Old name of haMaxGapNotInSync."),
  ...ignored(`isEnableBatchPush=false`),
}, "Removed in 5.x, but tools of 4.9 still read some of them.");

export const newestArea = area("Keys of 5.5.1", {
  batchDeleteTopicMaxRate: ignoredKey(decimal("per second"), "10.0"),
  batchDeleteSubscriptionGroupMaxRate: ignoredKey(decimal("per second"), "10.0"),
  ...ignored(`
    metricsExportBatchSplitEnabled=true  metricsExportBatchMaxConcurrent=4
    metricsExportOtelMemoryMode:text=IMMUTABLE_DATA  liteEventCapacityCacheTtlMs:ms64=5000
    popOrderLockTimerTickMs:ms64=100  popOrderLockTimerTicksPerWheel=512
    maxCheckMessageReuseBufferSize:bytes=1048576  correctMinOffsetMadviseEnable=false
    rocksdbCQSelectiveDoubleWriteEnable=false  rocksdbMaxSizeAmplificationPercent=25
    popRocksdbBlockCacheSize:bytes64=268435456  popRocksdbWriteBufferSize:bytes64=33554432
  `),
});
