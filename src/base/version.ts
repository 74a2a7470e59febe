// SPDX-License-Identifier: Apache-2.0
/** rmq's own version. The RocketMQ version reported to clients is in protocol/version.ts. */
export const VERSION = "0.3.0";
