// SPDX-License-Identifier: Apache-2.0
import { decodeReplicasInfo, type ReplicasInfo } from "../protocol/bodies/replicas_info.ts";
import {
  decodeSetState,
  decodeSyncStateSet,
  encodeSyncStateSet,
  type SetState,
  type SyncStateSet,
} from "../protocol/bodies/sync_state.ts";
import type { Fields } from "../protocol/header.ts";
import * as headers from "../protocol/headers/controller.ts";
import { encodeJson } from "../protocol/java_json.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import type { Command, OutgoingRequest } from "../remoting/command.ts";
import { successful } from "./answer.ts";
import type { Peer } from "./name_server_api.ts";

/** Send it to every controller, one-way or as a request. */
export function heartbeatRequest(heartbeat: headers.MemberHeartbeat): OutgoingRequest {
  const fields = headers.memberHeartbeat.encode({
    syncStateSetEpoch: undefined,
    fitness: undefined,
    allAckInSyncStateSet: undefined,
    keepsEligible: undefined,
    isIntact: undefined,
    lacksMaster: undefined,
    memberIds: undefined,
    lastMasterEpoch: undefined,
    ...heartbeat,
  });
  return { code: RequestCode.BROKER_HEARTBEAT, fields };
}

/**
 * Requests to a controller of either maker. Calls can reject with ResponseError or RemotingIoError. Only the
 * codes 2000-2014 prove that a request changed nothing; after any other failure it may still take effect.
 */
export class ControllerApi {
  readonly #peer: Peer;
  readonly #timeoutMs: number;

  /** `peer` is usually a `Controllers`. */
  constructor(peer: Peer, timeoutMs = 3000) {
    this.#peer = peer;
    this.#timeoutMs = timeoutMs;
  }

  async nextBrokerId(set: headers.BrokerSetName): Promise<number> {
    const fields = headers.brokerSetName.encode(set);
    const answer = await this.#call(RequestCode.CONTROLLER_GET_NEXT_BROKER_ID, fields);
    return headers.nextBrokerIdResponse.decode(answer.fields).nextBrokerId;
  }

  /** Rejects with CONTROLLER_BROKER_ID_INVALID if another broker has the id. */
  async applyBrokerId(request: headers.ApplyBrokerIdRequest): Promise<void> {
    await this.#call(RequestCode.CONTROLLER_APPLY_BROKER_ID, headers.applyBrokerIdRequest.encode(request));
  }

  /** Rejects with CONTROLLER_BROKER_NEED_TO_BE_REGISTERED if the id is unknown. */
  async register(request: headers.RegisterMemberRequest): Promise<SetState> {
    const fields = headers.registerMemberRequest.encode(request);
    return decodeSetState(await this.#call(RequestCode.CONTROLLER_REGISTER_BROKER, fields));
  }

  /** `isNew` is false if the former master stays. */
  async elect(request: headers.ElectMasterRequest): Promise<SetState & { isNew: boolean }> {
    const fields = headers.electMasterRequest.encode({
      unclean: undefined,
      resignedEpoch: undefined,
      ...request,
    });
    const answer = await this.#peer.request(
      { code: RequestCode.CONTROLLER_ELECT_MASTER, fields },
      this.#timeoutMs,
    );
    const isNew = answer.code !== ResponseCode.CONTROLLER_MASTER_STILL_EXIST;
    return { ...decodeSetState(isNew ? successful(answer) : answer), isNew };
  }

  /** Rejects with CONTROLLER_BROKER_METADATA_NOT_EXIST if the set is unknown. */
  async state(brokerName: string): Promise<SetState> {
    const fields = headers.replicaInfoRequest.encode({ brokerName });
    return decodeSetState(await this.#call(RequestCode.CONTROLLER_GET_REPLICA_INFO, fields));
  }

  /** `wanted` carries the set epoch that the master knows. Returns the set with its new epoch. */
  async alterSyncStateSet(
    master: headers.AlterSyncStateSetRequest,
    wanted: SyncStateSet,
  ): Promise<SyncStateSet> {
    const fields = headers.alterSyncStateSetRequest.encode({
      fence: undefined,
      confirmedOffset: undefined,
      ...master,
    });
    const body = encodeSyncStateSet(wanted);
    return decodeSyncStateSet(
      (await this.#call(RequestCode.CONTROLLER_ALTER_SYNC_STATE_SET, fields, body)).body,
    );
  }

  /** Leaves out unknown sets. For an empty list, rmq returns all sets and Apache an error. */
  async replicas(brokerNames: readonly string[]): Promise<Map<string, ReplicasInfo>> {
    const answer = await this.#call(RequestCode.CONTROLLER_GET_SYNC_STATE_DATA, {}, encodeJson(brokerNames));
    return decodeReplicasInfo(answer.body);
  }

  async clean(request: headers.CleanBrokerDataRequest): Promise<void> {
    await this.#call(RequestCode.CLEAN_BROKER_DATA, headers.cleanBrokerDataRequest.encode(request));
  }

  async #call(code: number, fields: Fields, body?: Uint8Array): Promise<Command> {
    return successful(await this.#peer.request({ code, fields, body }, this.#timeoutMs));
  }
}
