// SPDX-License-Identifier: Apache-2.0
/** The requests of brokers and tools to a controller. [RMQ ControllerRequestProcessor] */
import { messageOf } from "../base/message_of.ts";
import { asTextList } from "../protocol/bodies/json_fields.ts";
import { encodeReplicasInfo, type ReplicasInfo } from "../protocol/bodies/replicas_info.ts";
import { decodeSyncStateSet } from "../protocol/bodies/sync_state.ts";
import * as headers from "../protocol/headers/controller.ts";
import { parseJson } from "../protocol/java_json.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { ResponseError } from "../protocol/response_error.ts";
import type { Response } from "../remoting/command.ts";
import { formatAddress } from "../remoting/connection.ts";
import type { Handler, HandlerTable, Request } from "../remoting/request.ts";
import { elect } from "./elections.ts";
import { echoes, type Heartbeats } from "./heartbeats.ts";
import * as membership from "./membership.ts";
import type { SetRecords } from "./sets.ts";
import type { Decision, View } from "./view.ts";

export interface Naming {
  readonly address: string;
  readonly group: string;
  /** Peers are told `address`. By default they are told the address that they connected to. */
  readonly isAdvertised?: boolean;
}

/** The members behind the engine. */
export interface EngineMembers {
  readonly silentEndpoints: readonly string[];
  /** How many more may fail. */
  readonly spareCount: number;
}

export interface GroupStatus {
  /** Why the last round failed. */
  readonly problem: string | undefined;
  readonly controllers: readonly string[];
}

const ECHO_TIMEOUT_MS = 2500;
const MAX_NAME_BYTES = 127;
const MAX_ID_LIST_BYTES = 4096;
/** Leaves room for raising an epoch within 32 bits. */
const MAX_NUMBER = 2_000_000_000;

export function controllerHandlers(
  sets: SetRecords,
  heartbeats: Heartbeats,
  { address, group, isAdvertised }: Naming,
  status: () => GroupStatus,
  members: EngineMembers | undefined,
): HandlerTable {
  /** Every controller that reaches the engine calls itself the leader. */
  function handleMetadata({ connection }: Request): Response {
    const { problem, controllers } = status();
    const isLeader = problem === undefined;
    const fields = headers.controllerMetadata.encode({
      group,
      controllerLeaderId: isLeader ? `n${controllers.indexOf(address)}` : undefined,
      controllerLeaderAddress: isLeader
        ? isAdvertised ? address : formatAddress(connection.local)
        : undefined,
      isLeader,
      peers: controllers.map((peer, index) => `n${index}:${peer};`).join(""),
      problem,
      silentEtcdEndpoints: members?.silentEndpoints.join(";") || undefined,
      spareEtcdCount: members?.spareCount,
    });
    return { code: ResponseCode.SUCCESS, fields };
  }

  function handleHeartbeat({ fields, connection }: Request): Response {
    const heartbeat = headers.memberHeartbeat.decode(fields);
    const { brokerName, clusterName, brokerAddr, brokerId, epoch, syncStateSetEpoch } = heartbeat;
    checkNames({ brokerName, clusterName, brokerAddr });
    checkRange(1, { brokerId });
    if (heartbeat.memberIds !== undefined) checkNames({ memberIds: heartbeat.memberIds }, MAX_ID_LIST_BYTES);
    checkRange(-1, { epoch, syncStateSetEpoch: syncStateSetEpoch ?? 0 });
    checkRange(1, { heartbeatTimeoutMills: heartbeat.heartbeatTimeoutMills });
    heartbeats.hear(
      { brokerName, cluster: clusterName, id: brokerId!, address: brokerAddr },
      heartbeat,
      connection,
    );
    return { code: ResponseCode.SUCCESS };
  }

  async function handleReplicas({ body }: Request): Promise<Response> {
    const wanted = new Set(body === null ? [] : asTextList(parseJson(body)));
    const table = new Map<string, ReplicasInfo>();
    await orFail(async () => {
      const snapshot = await sets.read();
      for (const name of snapshot.brokerNames.filter((name) => wanted.size === 0 || wanted.has(name))) {
        const { record, ...view } = snapshot.view(name);
        if (membership.hasMembers(record)) table.set(name, membership.describe({ ...view, record }));
      }
    });
    return { code: ResponseCode.SUCCESS, body: encodeReplicasInfo(table) };
  }

  /**
   * A master that sends but can't receive finds all its slaves silent. If it could drop them, it would be left
   * as the only candidate. So it must first answer a request.
   */
  async function handleAlteration(request: Request): Promise<Response> {
    const asked = readAlteration(request);
    if (!await echoes(request.connection, ECHO_TIMEOUT_MS)) {
      throw invalid("the master does not receive what the controller sends");
    }
    return await orFail(() =>
      sets.decide(asked.brokerName, (view) => membership.alterSyncStateSet(view, asked, asked))
    );
  }

  function deciding<R extends { brokerName: string }>(
    read: (request: Request) => R,
    decide: (view: View, request: R) => Decision,
  ): Handler {
    return (request) => {
      const asked = read(request);
      checkNames({ brokerName: asked.brokerName });
      return orFail(() => sets.decide(asked.brokerName, (view) => decide(view, asked)));
    };
  }

  return new Map<number, Handler>([
    [RequestCode.BROKER_HEARTBEAT, handleHeartbeat],
    [RequestCode.CONTROLLER_GET_METADATA_INFO, handleMetadata],
    [RequestCode.CONTROLLER_GET_SYNC_STATE_DATA, handleReplicas],
    [RequestCode.CONTROLLER_APPLY_BROKER_ID, deciding(readApplication, membership.applyBrokerId)],
    [RequestCode.CONTROLLER_REGISTER_BROKER, deciding(readRegistration, membership.register)],
    [RequestCode.CONTROLLER_ALTER_SYNC_STATE_SET, handleAlteration],
    [
      RequestCode.CONTROLLER_ELECT_MASTER,
      deciding(({ fields }) => headers.electMasterRequest.decode(fields), elect),
    ],
    [
      RequestCode.CONTROLLER_GET_NEXT_BROKER_ID,
      deciding(({ fields }) => headers.brokerSetName.decode(fields), membership.nextBrokerId),
    ],
    [
      RequestCode.CONTROLLER_GET_REPLICA_INFO,
      deciding(({ fields }) => headers.replicaInfoRequest.decode(fields), membership.replicaInfo),
    ],
    [
      RequestCode.CLEAN_BROKER_DATA,
      deciding(({ fields }) => headers.cleanBrokerDataRequest.decode(fields), membership.forget),
    ],
  ]);
}

function readApplication({ fields }: Request) {
  const request = headers.applyBrokerIdRequest.decode(fields);
  checkNames({ clusterName: request.clusterName });
  checkNames({ registerCheckCode: request.registerCheckCode }, 2 * MAX_NAME_BYTES);
  return request;
}

function readRegistration({ fields }: Request) {
  const request = headers.registerMemberRequest.decode(fields);
  checkNames({ clusterName: request.clusterName, brokerAddress: request.brokerAddress });
  checkRange(1, { brokerId: request.brokerId });
  return request;
}

function readAlteration({ fields, body }: Request) {
  const request = { ...headers.alterSyncStateSetRequest.decode(fields), ...decodeSyncStateSet(body) };
  checkNames({ brokerName: request.brokerName });
  checkRange(0, { syncStateSetEpoch: request.syncStateSetEpoch });
  return request;
}

/** Names become parts of keys and log lines. */
function checkNames(names: Record<string, string>, maxBytes = MAX_NAME_BYTES): void {
  for (const [field, name] of Object.entries(names)) {
    if (/^[^\p{C}/"\\]+$/u.test(name) && new TextEncoder().encode(name).length <= maxBytes) continue;
    throw invalid(`${field} must have 1 to ${maxBytes} bytes, without slashes, quotes or control characters`);
  }
}

function checkRange(min: number, numbers: Record<string, number | undefined>): void {
  for (const [field, value = NaN] of Object.entries(numbers)) {
    if (!(value >= min && value <= MAX_NUMBER)) {
      throw invalid(`${field} must be from ${min} to ${MAX_NUMBER}`);
    }
  }
}

function invalid(remark: string): ResponseError {
  return new ResponseError(ResponseCode.CONTROLLER_INVALID_REQUEST, remark);
}

/** A failure of the engine is expected, and logged once by the controller rather than for each request. */
function orFail<T>(attempt: () => Promise<T>): Promise<T> {
  return attempt().catch((cause) => {
    throw new ResponseError(ResponseCode.SYSTEM_ERROR, messageOf(cause), { cause });
  });
}
