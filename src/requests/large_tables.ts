// SPDX-License-Identifier: Apache-2.0
/** Reads a broker's tables with one request if they fit a frame, and in parts otherwise. */
import { inParallel } from "../base/loop/in_parallel.ts";
import { MasterApi } from "./master_api.ts";
import { messageOf } from "../base/message_of.ts";
import type { AdminPeer } from "./ask.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { ResponseError } from "../protocol/response_error.ts";
import { RemotingIoError } from "../remoting/errors.ts";

/** Parts can be megabytes each, and brokers close a connection with too many bytes unsent. */
const PARTS_IN_FLIGHT = 4;

/** rmq rejects a response beyond the frame limit. Apache sends it, and the client closes the connection. */
function mayBeTooLarge(error: unknown): boolean {
  if (error instanceof ResponseError) return error.code === ResponseCode.SYSTEM_ERROR;
  return error instanceof RemotingIoError && /^the connection to \S+ was closed/.test(error.message);
}

/** `MasterApi` falls back to pages after a SYSTEM_ERROR. */
export function pagedTables({ peer, timeoutMs }: AdminPeer): Pick<MasterApi, "topics" | "groups"> {
  return new MasterApi({
    request: (request, limitMs) =>
      peer.request(request, limitMs).catch((error) => {
        const isWhole = request.fields === undefined;
        throw isWhole && mayBeTooLarge(error)
          ? new ResponseError(ResponseCode.SYSTEM_ERROR, messageOf(error))
          : error;
      }),
  }, timeoutMs);
}

export async function wholeOrInParts<T, P>(table: {
  whole(): Promise<T>;
  keys(): Promise<Iterable<string>>;
  part(key: string): Promise<P>;
  join(parts: P[]): T;
}): Promise<T> {
  try {
    return await table.whole();
  } catch (error) {
    if (!mayBeTooLarge(error)) throw error;
    return table.join(await inParallel([...await table.keys()], table.part, PARTS_IN_FLIGHT));
  }
}
