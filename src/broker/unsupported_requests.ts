// SPDX-License-Identifier: Apache-2.0
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import type { Handler } from "../remoting/request.ts";

const TABLE: readonly { codes: readonly number[]; remark: string }[] = [
  {
    codes: [
      RequestCode.UPDATE_AND_CREATE_ACL_CONFIG,
      RequestCode.DELETE_ACL_CONFIG,
      RequestCode.GET_BROKER_CLUSTER_ACL_INFO,
      RequestCode.GET_BROKER_CLUSTER_ACL_CONFIG,
      RequestCode.UPDATE_GLOBAL_WHITE_ADDRS_CONFIG,
    ],
    remark: "requests of ACL 1.0 are not supported without aclEnable=true",
  },
];

/** Rejects Apache's requests that rmq does not support, with the reason. `Dispatch` rejects unknown codes. */
export function unsupportedRequestHandlers(): [number, Handler][] {
  const code = ResponseCode.REQUEST_CODE_NOT_SUPPORTED;
  return TABLE.flatMap(({ codes, remark }) =>
    codes.map((requestCode): [number, Handler] => [requestCode, () => ({ code, remark })])
  );
}
