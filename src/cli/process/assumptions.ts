// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import type { Configuration } from "../../config/configuration.ts";
import { chooseLocalAddress } from "../../config/local_address.ts";
import { localTimeZone } from "./time_zone.ts";

const logger = getLogger(["rmq", "config"]);

/** Logs what a broker takes from the machine instead of its configuration. */
export function logAssumptions(configuration: Configuration<BrokerSettings>): void {
  for (const key of ["brokerIP1", "brokerIP2"].filter((key) => !configuration.isSet(key))) {
    logger.info("{key} is not set; advertising {address}: {reason}", { key, ...chooseLocalAddress() });
  }
  const { offset, isUnderstood } = localTimeZone();
  if (isUnderstood) logger.info("logs and deleteWhen use local time, {offset}", { offset });
  else {
    logger.warn(
      "unknown time zone, so logs and deleteWhen use {offset}; set TZ to a name such as Asia/Shanghai",
      { offset },
    );
  }
}
