// SPDX-License-Identifier: Apache-2.0
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import type { Handler } from "../remoting/request.ts";

const TABLE: readonly { codes: readonly number[]; remark: string }[] = [
  {
    codes: [RequestCode.UPDATE_AND_CREATE_STATIC_TOPIC],
    remark: "static topics are not supported by this broker",
  },
  {
    codes: [RequestCode.CHECK_ROCKSDB_CQ_WRITE_PROGRESS, RequestCode.EXPORT_ROCKSDB_CONFIG_TO_JSON],
    remark: "this broker does not use RocksDB: queues and metadata are plain files",
  },
  {
    codes: [
      RequestCode.UPDATE_COLD_DATA_FLOW_CTR_CONFIG,
      RequestCode.REMOVE_COLD_DATA_FLOW_CTR_CONFIG,
      RequestCode.GET_COLD_DATA_FLOW_CTR_INFO,
      RequestCode.SET_COMMITLOG_READ_MODE,
    ],
    remark: "this broker does not limit reads of old messages",
  },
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
  {
    codes: [RequestCode.SWITCH_TIMER_ENGINE],
    remark: "this broker does not support other timer engines: timed messages are kept in files",
  },
];

/** Rejects Apache's requests that rmq does not support, with the reason. `Dispatch` rejects unknown codes. */
export function unsupportedRequestHandlers(): [number, Handler][] {
  const code = ResponseCode.REQUEST_CODE_NOT_SUPPORTED;
  return TABLE.flatMap(({ codes, remark }) =>
    codes.map((requestCode): [number, Handler] => [requestCode, () => ({ code, remark })])
  );
}
