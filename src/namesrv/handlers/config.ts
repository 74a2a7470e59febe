// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Response } from "../../remoting/command.ts";
import { formatAddress } from "../../remoting/connection.ts";
import { orRefuse, ResponseError } from "../../protocol/response_error.ts";
import type { Handler, HandlerTable, Request } from "../../remoting/request.ts";

const logger = getLogger(["rmq", "namesrv"]);

/** Access to the configuration, provided by the code that loads it. */
export interface LiveConfig {
  /** Every key with its current value, including defaults. */
  values(): Iterable<readonly [key: string, value: string]>;
  /** Parses Java properties. @throws Error with a message for the operator */
  parse(text: string): ReadonlyMap<string, string>;
  /** Keys that can't be changed by a request. */
  readonly blackList: readonly string[];
  /**
   * Applies and saves changes, ignoring unknown keys. May return a remark, such as that a restart is needed.
   * @throws Error with a message for the operator; nothing was changed
   */
  update(changes: ReadonlyMap<string, string>): string | undefined;
}

/** Changing these would let a request access arbitrary files. */
const ALWAYS_FORBIDDEN = ["configBlackList", "configStorePath", "kvConfigPath", "rocketmqHome"];

/** Reads and updates the name server's configuration. [RMQ DefaultRequestProcessor] */
export function configHandlers(config: LiveConfig): HandlerTable {
  /** Sorted, unescaped `key=value` lines, as tools expect. */
  function handleGet(): Response {
    const lines = [...config.values()].map(([key, value]) => `${key}=${value}\n`).sort();
    return { code: ResponseCode.SUCCESS, body: new TextEncoder().encode(lines.join("")) };
  }

  /** An absent body changes nothing, and succeeds. */
  function handleUpdate(request: Request): Response {
    if (request.body === null) return { code: ResponseCode.SUCCESS };
    const changes = orRefuse(() => config.parse(new TextDecoder().decode(request.body!)));
    if ([...ALWAYS_FORBIDDEN, ...config.blackList].some((key) => changes.has(key))) {
      throw new ResponseError(ResponseCode.NO_PERMISSION, "Can not update config in black list.");
    }
    const remark = orRefuse(() => config.update(changes));
    logger.info("configuration changed by {peer}: {keys}", {
      peer: formatAddress(request.connection.remote),
      keys: [...changes.keys()],
    });
    return { code: ResponseCode.SUCCESS, remark };
  }

  return new Map<number, Handler>([
    [RequestCode.GET_NAMESRV_CONFIG, handleGet],
    [RequestCode.UPDATE_NAMESRV_CONFIG, handleUpdate],
  ]);
}
