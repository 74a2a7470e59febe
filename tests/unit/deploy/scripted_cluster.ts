// SPDX-License-Identifier: Apache-2.0
/** A `Cluster` whose servers answer as a test tells them to. It needs no folder, and opens no socket. */
import { Cluster } from "../../../src/admin/cluster.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import type { RemotingClient } from "../../../src/remoting/client.ts";
import { type Answer, json, type Request } from "./model_servers.ts";

/** Returns undefined for a request that the server lacks. */
export type Script = (address: string, request: Request) => Answer | undefined | Promise<Answer | undefined>;

export const SECRET = "the servers' password";

/** @param sets the registered addresses of each set, by broker id */
export function scriptedCluster(sets: Record<string, Record<number, string>>, script: Script): Cluster {
  const brokerAddrTable = Object.fromEntries(
    Object.entries(sets).map((
      [brokerName, brokerAddrs],
    ) => [brokerName, { cluster: "prod", brokerName, brokerAddrs }]),
  );
  const registry = json({ brokerAddrTable, clusterAddrTable: { prod: Object.keys(sets) }, brokers: [] });
  async function request(address: string, request: Request) {
    const answer = request.code === RequestCode.GET_BROKER_CLUSTER_INFO
      ? registry
      : await script(address, request);
    const code = answer === undefined ? ResponseCode.REQUEST_CODE_NOT_SUPPORTED : ResponseCode.SUCCESS;
    return { code, remark: null, fields: {}, body: null, ...answer };
  }
  const credentials = { accessKey: "inner", secretKey: SECRET };
  return new Cluster(
    { nameServers: "a:9876", timeoutMs: 1000, credentials },
    { request } as unknown as RemotingClient,
  );
}
