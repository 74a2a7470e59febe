// SPDX-License-Identifier: Apache-2.0
/** Reads a broker's tables with one request if they fit a frame, and in parts otherwise. */
import { inParallel } from "../base/loop/in_parallel.ts";
import { ACCEPTS_PARTIAL, isPartial } from "../protocol/visibility.ts";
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

/**
 * The tables as far as the user's rights cover them. `MasterApi` falls back to pages after a SYSTEM_ERROR.
 * @param onPartial called if they do not cover all
 */
export function pagedTables(
  { peer, timeoutMs }: AdminPeer,
  onPartial = () => {},
): Pick<MasterApi, "topics" | "groups"> {
  return new MasterApi({
    async request(request, limitMs) {
      const fields = { ...request.fields, ...ACCEPTS_PARTIAL };
      const answer = await peer.request({ ...request, fields }, limitMs).catch((error) => {
        const isWhole = request.fields === undefined;
        throw isWhole && mayBeTooLarge(error)
          ? new ResponseError(ResponseCode.SYSTEM_ERROR, messageOf(error))
          : error;
      });
      if (isPartial(answer)) onPartial();
      return answer;
    },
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
