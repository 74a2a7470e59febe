// SPDX-License-Identifier: Apache-2.0
import { MasterApi } from "../../../requests/master_api.ts";
import { MASTER_ID } from "../../../protocol/bodies/topic_route.ts";
import type { RemotingClient } from "../../../remoting/client.ts";
import { isPeerError } from "../tables/peer_error.ts";

export interface LivingMasterOptions {
  client: Pick<RemotingClient, "request">;
  brokerName: string;
}

/** A slower broker is assumed to hang. */
const TIMEOUT_MS = 2000;

/**
 * Whether the broker at `address` reports being the active master of `brokerName`. False if it hangs, is
 * still waiting for its slaves (Apache), or has only inherited the master's address.
 */
export function isMasterAt({ client, brokerName }: LivingMasterOptions, address: string): Promise<boolean> {
  const api = MasterApi.at(client, address, TIMEOUT_MS);
  return Promise.all([api.runtimeInfo(), isMasterOf(api, brokerName)])
    .then(([info, isNamed]) => isNamed && info.get("brokerActive") !== "false", falseOnPeerError);
}

/** Whether the broker at `address` is the master of `brokerName`, active or not. */
export function isNamedMasterAt(options: LivingMasterOptions, address: string): Promise<boolean> {
  const api = MasterApi.at(options.client, address, TIMEOUT_MS);
  return isMasterOf(api, options.brokerName).catch(falseOnPeerError);
}

async function isMasterOf(api: MasterApi, brokerName: string): Promise<boolean> {
  const values = await api.configuration();
  return values.get("brokerName") === brokerName && values.get("brokerId") === String(MASTER_ID);
}

function falseOnPeerError(error: unknown): false {
  if (isPeerError(error)) return false;
  throw error;
}
