// SPDX-License-Identifier: Apache-2.0
import { DataVersion } from "../../protocol/bodies/data_version.ts";
import { encodeKvTable } from "../../protocol/bodies/kv_table.ts";
import { decodeRegisterBroker, registrationCrc32 } from "../../protocol/bodies/register_broker.ts";
import {
  addWritePermResponse,
  brokerNameRequest,
  ORDER_NAMESPACE,
  wipeWritePermResponse,
} from "../../protocol/headers/name_server.ts";
import {
  brokerHeartbeatRequest,
  brokerIdentityRequest,
  NO_RECEIPT,
  queryDataVersionResponse,
  receiptRequest,
  receiptResponse,
  type RegisterBrokerRequest,
  registerBrokerRequest,
  registerBrokerResponse,
} from "../../protocol/headers/register_broker.ts";
import { encodeJson, parseJsonObject } from "../../protocol/java_json.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Response } from "../../remoting/command.ts";
import type { Connection } from "../../remoting/connection.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { Handler, HandlerTable, Request } from "../../remoting/request.ts";
import type { KvTable } from "../kv_table.ts";
import type { RegistrationResult, RouteTable } from "../route_table.ts";
import type { ChangeQueue } from "../change_queue.ts";

/** A connection's last registration and its result. `text` covers the body through its checksum. */
interface LastRegistration {
  readonly text: string | undefined;
  /** See `receiptRequest`. */
  readonly receipt: string | undefined;
  readonly registered: RegistrationResult;
  readonly revision: number;
  readonly settings: unknown;
}

const DONE: Response = { code: ResponseCode.SUCCESS };

/** Broker registration, heartbeats and write permission. */
export function brokerHandlers(
  routes: RouteTable,
  changes: ChangeQueue,
  kv: KvTable,
  settings: () => { readonly orderConfigToBrokers: boolean },
): HandlerTable {
  const lastByConnection = new WeakMap<Connection, LastRegistration>();
  let receiptCount = 0;

  /**
   * Brokers repeat their registration every 30 seconds, and parsing thousands of topics is slow. If neither
   * the request nor the broker's group has changed, treat it as a heartbeat.
   */
  function handleRegister(request: Request): Response {
    const { connection, fields, body } = request;
    const header = registerBrokerRequest.decode(fields);
    checkCrc32(header.bodyCrc32, body);
    const text = header.bodyCrc32 === 0 ? undefined : `${body?.length} ${JSON.stringify(fields)}`;
    const last = lastByConnection.get(connection);
    const isInEffect = last?.revision === routes.revisionOf(header.brokerName) &&
      last.settings === settings();
    const { lastReceipt } = receiptRequest.decode(fields);
    const isRenewal = lastReceipt !== undefined && !body?.length;
    const hasValidReceipt = isInEffect && lastReceipt !== undefined && lastReceipt === last.receipt;
    if (isRenewal && !hasValidReceipt) return DONE;
    if (isInEffect && (isRenewal || (text !== undefined && text === last.text))) {
      routes.touch(header.brokerName, header.brokerAddr);
      return answerOf(last);
    }
    const registered = register(request, header);
    const receipt = hasValidReceipt || lastReceipt === NO_RECEIPT ? String(++receiptCount) : undefined;
    const revision = routes.revisionOf(header.brokerName);
    const latest = { text, receipt, registered, revision, settings: settings() };
    lastByConnection.set(connection, latest);
    return answerOf(latest);
  }

  function register(request: Request, header: RegisterBrokerRequest): RegistrationResult {
    const registered = routes.register({
      cluster: header.clusterName,
      brokerName: header.brokerName,
      brokerId: header.brokerId,
      address: header.brokerAddr,
      haServerAddr: header.haServerAddr,
      zoneName: header.__ZONE_NAME,
      heartbeatTimeoutMs: header.heartbeatTimeoutMillis,
      enableActingMaster: header.enableActingMaster,
      isPartial: header.partial,
      body: decodeRegisterBroker(request.body, header.compressed, request.command.version),
    }, request.connection);
    if (registered === undefined) {
      throw new ResponseError(ResponseCode.SYSTEM_ERROR, "register broker failed");
    }
    return registered;
  }

  function answerOf({ registered: { masterAddr, haServerAddr }, receipt }: LastRegistration): Response {
    const orderConfig = settings().orderConfigToBrokers ? kv.list(ORDER_NAMESPACE) : undefined;
    return {
      code: ResponseCode.SUCCESS,
      fields: {
        ...registerBrokerResponse.encode({ masterAddr, haServerAddr }),
        ...receiptResponse.encode({ receipt }),
      },
      body: orderConfig && encodeKvTable(orderConfig),
    };
  }

  /** Unlike in Apache, this takes effect before the response is sent. */
  function handleUnregister(request: Request): Response {
    const { brokerName, brokerAddr } = brokerIdentityRequest.decode(request.fields);
    routes.unregister(brokerName, brokerAddr);
    return DONE;
  }

  /** Tells a broker whether it needs to register. Also counts as a heartbeat. */
  function handleQueryDataVersion(request: Request): Response {
    const { brokerName, brokerAddr } = brokerIdentityRequest.decode(request.fields);
    const asked = DataVersion.fromJson(parseJsonObject(request.body));
    const known = routes.dataVersionOf(brokerName, brokerAddr);
    routes.touch(brokerName, brokerAddr);
    return {
      code: ResponseCode.SUCCESS,
      fields: queryDataVersionResponse.encode({ changed: !asked.equals(known) }),
      body: known && encodeJson(known.toJson()),
    };
  }

  function handleHeartbeat(request: Request): Response {
    const { brokerName, brokerAddr } = brokerHeartbeatRequest.decode(request.fields);
    routes.touch(brokerName, brokerAddr);
    return DONE;
  }

  function handleWipeWritePerm(request: Request): Response {
    const { brokerName } = brokerNameRequest.decode(request.fields);
    const wipeTopicCount = routes.wipeWritePerm(brokerName);
    return { code: ResponseCode.SUCCESS, fields: wipeWritePermResponse.encode({ wipeTopicCount }) };
  }

  function handleAddWritePerm(request: Request): Response {
    const { brokerName } = brokerNameRequest.decode(request.fields);
    const addTopicCount = routes.addWritePerm(brokerName);
    return { code: ResponseCode.SUCCESS, fields: addWritePermResponse.encode({ addTopicCount }) };
  }

  return new Map<number, Handler>([
    [RequestCode.REGISTER_BROKER, changes.inOrder(handleRegister)],
    [RequestCode.UNREGISTER_BROKER, changes.inOrder(handleUnregister)],
    [RequestCode.QUERY_DATA_VERSION, handleQueryDataVersion],
    [RequestCode.BROKER_HEARTBEAT, handleHeartbeat],
    [RequestCode.WIPE_WRITE_PERM_OF_BROKER, changes.inOrder(handleWipeWritePerm)],
    [RequestCode.ADD_WRITE_PERM_OF_BROKER, changes.inOrder(handleAddWritePerm)],
  ]);
}

function checkCrc32(expected: number, body: Uint8Array | null): void {
  if (expected !== 0 && body !== null && registrationCrc32(body) !== expected) {
    throw new ResponseError(ResponseCode.SYSTEM_ERROR, "crc32 not match");
  }
}
