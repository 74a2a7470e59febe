// SPDX-License-Identifier: Apache-2.0
/** Admin requests about reads of old messages. [RMQ AdminBrokerProcessor] */
import { encodeJson } from "../../protocol/java_json.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { Response } from "../../remoting/command.ts";
import type { Handler, Request } from "../../remoting/request.ts";
import type { ColdReads } from "./cold_reads.ts";

const SUCCESS: Response = { code: ResponseCode.SUCCESS };

export function coldReadHandlers(coldReads: ColdReads): [number, Handler][] {
  return [
    [RequestCode.UPDATE_COLD_DATA_FLOW_CTR_CONFIG, (request) => {
      coldReads.setLimits(parseLimits(textOf(request)));
      return SUCCESS;
    }],
    [RequestCode.REMOVE_COLD_DATA_FLOW_CTR_CONFIG, (request) => {
      coldReads.setLimits(new Map([[textOf(request), undefined]]));
      return SUCCESS;
    }],
    [RequestCode.GET_COLD_DATA_FLOW_CTR_INFO, () => ({ ...SUCCESS, body: encodeJson(coldReads.toJson()) })],
    [RequestCode.SET_COMMITLOG_READ_MODE, setReadAheadMode],
  ];
}

/** Apache advises the kernel about its mapped files. This broker maps none, and chooses the size of each read. */
function setReadAheadMode({ fields }: Request): Response {
  const mode = fields?.READ_AHEAD_MODE;
  if (mode !== "0" && mode !== "1") throw invalid("READ_AHEAD_MODE must be 0 (normal) or 1 (random)");
  return { ...SUCCESS, remark: `mode ${mode} accepted; it has no effect, because this broker maps no files` };
}

/** Lines of `group=bytes`. */
function parseLimits(text: string): Map<string, number> {
  const lines = text.split("\n").map((line) => line.trim()).filter((line) => line !== "");
  return new Map(lines.map((line) => {
    const [, group, bytes] = /^([\w%|-]{1,255}) ?= ?0*([1-9][0-9]{0,18})$/.exec(line) ?? [];
    if (group === undefined) throw invalid(`"${line.slice(0, 300)}" is not GROUP=BYTES with at least 1 byte`);
    return [group, Math.min(Number(bytes), Number.MAX_SAFE_INTEGER)];
  }));
}

function textOf({ body }: Request): string {
  return new TextDecoder().decode(body ?? undefined);
}

function invalid(remark: string): ResponseError {
  return new ResponseError(ResponseCode.INVALID_PARAMETER, remark);
}
