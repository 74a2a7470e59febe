// SPDX-License-Identifier: Apache-2.0
import { messageOf } from "../base/message_of.ts";
import { type ControllerMetadata, controllerMetadata } from "../protocol/headers/controller.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { ResponseError } from "../protocol/response_error.ts";
import type { Command, OutgoingRequest } from "../remoting/command.ts";
import { RemotingIoError } from "../remoting/errors.ts";
import { successful } from "./answer.ts";
import type { Peer } from "./name_server_api.ts";

/** The part of `RemotingClient` used here. */
export interface Requester {
  request(address: string, request: OutgoingRequest, timeoutMs: number): Promise<Command>;
}

export async function metadataOf(
  client: Requester,
  address: string,
  timeoutMs: number,
): Promise<ControllerMetadata> {
  const answer = await client.request(address, { code: RequestCode.CONTROLLER_GET_METADATA_INFO }, timeoutMs);
  return controllerMetadata.decode(successful(answer).fields);
}

/**
 * A group of controllers as one peer. Requests go to the leader, which is looked up again after a failure.
 * A request is never repeated here, because the caller must know whether its outcome is unknown.
 */
export class Controllers implements Peer {
  readonly #client: Requester;
  readonly #addresses: () => readonly string[];
  #leader: Promise<string> | undefined;

  constructor(client: Requester, addresses: () => readonly string[]) {
    this.#client = client;
    this.#addresses = addresses;
  }

  /** Looking up the leader can take another `timeoutMs`. */
  async request(request: OutgoingRequest, timeoutMs: number): Promise<Command> {
    this.#leader ??= this.#findLeader(timeoutMs);
    const leader = this.#leader;
    let isUsable = false;
    try {
      const answer = await this.#client.request(await leader, request, timeoutMs);
      isUsable = answer.code !== ResponseCode.CONTROLLER_NOT_LEADER &&
        answer.code !== ResponseCode.SYSTEM_ERROR;
      return answer;
    } finally {
      if (!isUsable && this.#leader === leader) this.#leader = undefined;
    }
  }

  /** Asks all controllers at once, so that one that hangs costs no time. */
  async #findLeader(timeoutMs: number): Promise<string> {
    const addresses = this.#addresses();
    try {
      return await Promise.any(addresses.map(async (address) => {
        const { isLeader, controllerLeaderAddress, problem } = await metadataOf(
          this.#client,
          address,
          timeoutMs,
        );
        if (isLeader) return address;
        if (controllerLeaderAddress) return controllerLeaderAddress;
        throw new Error(problem ?? "it knows no leader");
      }));
    } catch (cause) {
      const { errors } = cause as AggregateError;
      const denied = errors.find((error) =>
        error instanceof ResponseError && error.code === ResponseCode.NO_PERMISSION
      );
      const reasons = errors.map((error, index) => `${addresses[index]}: ${messageOf(error)}`).join("; ");
      throw denied ??
        new RemotingIoError(`no controller is available (${reasons || "no address"})`, { cause });
    }
  }
}
