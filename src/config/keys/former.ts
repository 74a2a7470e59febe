// SPDX-License-Identifier: Apache-2.0
import { area, ignored, key } from "../key.ts";
import { bytes } from "../kinds.ts";

export const formerArea = area("Keys of 4.9", {
  ...ignored(`
    filterServerNums=0  commercialEnable=true  commercialTimerCount=1  commercialTransCount=1
    commercialBigCount=1  maxDelayTime=40
  `),
  haSlaveFallbehindMax: key(bytes(), 268435456).doc("Old name of haMaxGapNotInSync."),
  ...ignored(`isEnableBatchPush=false`),
}, "Removed in 5.x, but tools of 4.9 still read some of them.");
