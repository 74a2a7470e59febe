// SPDX-License-Identifier: Apache-2.0
import type { Fields } from "../protocol/header.ts";
import { parseJsonObject } from "../protocol/java_json.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import type { RemotingClient } from "../remoting/client.ts";
import type { Command } from "../remoting/command.ts";
import { successful } from "./answer.ts";
import type { Peer } from "./name_server_api.ts";

/**
 * The target of admin requests. This folder has one function per request; each can reject with ResponseError
 * (the peer's code and remark) or RemotingIoError.
 */
export interface AdminPeer {
  readonly address: string;
  readonly timeoutMs: number;
  readonly peer: Peer;
}

export function adminPeer(
  client: Pick<RemotingClient, "request">,
  address: string,
  timeoutMs: number,
): AdminPeer {
  return {
    address,
    timeoutMs,
    peer: { request: (request, timeoutMs) => client.request(address, request, timeoutMs) },
  };
}

/** Sends a request that must succeed. */
export async function ask(
  peer: AdminPeer,
  code: number,
  fields?: Fields,
  body?: Uint8Array,
): Promise<Command> {
  return successful(await answerTo(peer, code, fields, body));
}

/** Like `ask`, but returns undefined for the response code `absent`. */
export async function askFor(
  peer: AdminPeer,
  absent: number,
  code: number,
  fields?: Fields,
): Promise<Command | undefined> {
  const answer = await answerTo(peer, code, fields);
  return answer.code === absent ? undefined : successful(answer);
}

/** For requests that only rmq has, and answers in JSON. Returns undefined if the broker lacks the request. */
export async function askJson<T>(peer: AdminPeer, code: number, fields: Fields): Promise<T | undefined> {
  const answer = await askFor(peer, ResponseCode.REQUEST_CODE_NOT_SUPPORTED, code, fields);
  return answer && parseJsonObject(answer.body) as T;
}

/** Like `askJson`, for a caller that has another way to its facts, whose rights the broker then checks. */
export async function tryJson<T>(
  peer: AdminPeer,
  code: number,
  fields: Fields,
  body?: Uint8Array,
): Promise<T | undefined> {
  const answer = await answerTo(peer, code, fields, body);
  return isUnknownRequest(answer) ? undefined : parseJsonObject(successful(answer).body) as T;
}

/** With access control, an older rmq keeps the requests that it does not know for super users. */
function isUnknownRequest({ code, remark }: Command): boolean {
  return code === ResponseCode.REQUEST_CODE_NOT_SUPPORTED ||
    (code === ResponseCode.NO_PERMISSION &&
      /which needs a super user|^Need admin permission/.test(remark ?? ""));
}

/** Sends a request and returns the response, whatever its code. */
export function answerTo(
  { peer, timeoutMs }: AdminPeer,
  code: number,
  fields?: Fields,
  body?: Uint8Array,
): Promise<Command> {
  return peer.request({ code, fields, body }, timeoutMs);
}
