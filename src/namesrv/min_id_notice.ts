// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import { minBrokerIdChange } from "../protocol/headers/register_broker.ts";
import { RequestCode } from "../protocol/request_code.ts";
import type { OutgoingRequest } from "../remoting/command.ts";
import type { MinBrokerIdChange } from "./route_table.ts";

const logger = getLogger(["rmq", "namesrv"]);

/** The part of `RemotingClient` used here. */
export interface Notifier {
  notify(address: string, request: OutgoingRequest): Promise<void>;
}

/**
 * Notifies a group's members that its lowest id changed, so that one can start or stop acting as master.
 * There are no retries: members also poll.
 */
export function notifyMinBrokerId(notifier: Notifier, change: MinBrokerIdChange): void {
  const { minBrokerId, minBrokerAddr, offlineBrokerAddr, haBrokerAddr } = change;
  const fields = minBrokerIdChange.encode({ minBrokerId, minBrokerAddr, offlineBrokerAddr, haBrokerAddr });
  const request = { code: RequestCode.NOTIFY_MIN_BROKER_ID_CHANGE, fields };
  for (const address of change.receivers) {
    notifier.notify(address, request).catch((error) => {
      logger.warn("{address} can't be notified of the lowest id in {brokerName}: {error}", {
        address,
        brokerName: change.brokerName,
        error,
      });
    });
  }
}
