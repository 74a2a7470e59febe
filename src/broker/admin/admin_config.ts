// SPDX-License-Identifier: Apache-2.0
/** UPDATE_BROKER_CONFIG (25) and GET_BROKER_CONFIG (26). [RMQ AdminBrokerProcessor, Configuration] */
import { getLogger } from "@logtape/logtape";
import type { DataVersion } from "../../protocol/bodies/data_version.ts";
import { brokerConfigResponse } from "../../protocol/headers/admin_broker.ts";
import { stringifyJson } from "../../protocol/java_json.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Response } from "../../remoting/command.ts";
import { formatAddress } from "../../remoting/connection.ts";
import { orRefuse, ResponseError } from "../../protocol/response_error.ts";
import type { Handler, Request } from "../../remoting/request.ts";

const logger = getLogger(["rmq", "broker"]);

/** The configuration of the running broker. */
export interface LiveConfig {
  /** Advances with every change. */
  readonly version: DataVersion;
  /** Every key with its current value, including defaults. */
  values(): Iterable<readonly [key: string, value: string]>;
  /** Parses Java properties text. @throws if it is malformed */
  parse(text: string): ReadonlyMap<string, string>;
  /** Whether a change of the key applies to all members of a controlled set. */
  isSetWide(key: string): boolean;
  /** Whether the command line sets the key. */
  isOverridden(key: string): boolean;
  /**
   * Applies and saves changes, ignoring unknown keys.
   * @returns a note for the operator, such as that a key needs a restart
   * @throws if the update fails; nothing is changed
   */
  update(changes: ReadonlyMap<string, string>): string | undefined;
}

export interface AdminConfigOptions {
  config: LiveConfig;
  /** `configBlackList` as of startup: keys that requests can't change. */
  blackList: readonly string[];
  /** Called after `brokerPermission` changes, which outdates every registered topic. */
  onPermissionChanged: () => void;
  /** Called after `namesrvAddr` changes. */
  onNameServersChanged: () => void;
}

export function adminConfigHandlers(options: AdminConfigOptions): [number, Handler][] {
  const blackList = new Set([...ALWAYS_FORBIDDEN, ...options.blackList]);
  return [
    [RequestCode.UPDATE_BROKER_CONFIG, (request) => updateConfig(options, blackList, request)],
    [RequestCode.GET_BROKER_CONFIG, (request) => getConfig(options, request)],
  ];
}

/** These keys would give a request access to arbitrary files. */
const ALWAYS_FORBIDDEN = ["brokerConfigPath", "rocketmqHome", "configBlackList"];

/** An absent body changes nothing, and succeeds. */
function updateConfig(
  { config, onPermissionChanged, onNameServersChanged }: AdminConfigOptions,
  blackList: ReadonlySet<string>,
  request: Request,
): Response {
  if (request.body === null) return { code: ResponseCode.SUCCESS };
  const changes = orRefuse(() => config.parse(new TextDecoder().decode(request.body!)));
  if ([...changes.keys()].some((key) => blackList.has(key))) {
    throw new ResponseError(ResponseCode.NO_PERMISSION, "Can not update config in black list.");
  }
  const remark = orRefuse(() => config.update(changes));
  logger.info("configuration changed by {peer}: {keys}", {
    peer: formatAddress(request.connection.remote),
    keys: [...changes.keys()],
  });
  if (changes.has("brokerPermission")) onPermissionChanged();
  if (changes.has("namesrvAddr")) onNameServersChanged();
  return { code: ResponseCode.SUCCESS, remark };
}

/** Sorted, unescaped `key=value` lines, as tools expect. */
/** A user without `Get` on the cluster sees only these keys, which tell tools how to send and to reset offsets. */
const CLIENT_KEYS = [
  "messageDelayLevel",
  "useServerSideResetOffset",
  "enableRetryTopicV2",
  "retrieveMessageFromPopRetryTopicV1",
];

function getConfig({ config }: AdminConfigOptions, { visibility }: Request): Response {
  const shown = [...config.values()].filter(([key]) => visibility.isWhole || CLIENT_KEYS.includes(key));
  const lines = shown.map(([key, value]) => `${key}=${value}\n`).sort();
  return {
    code: ResponseCode.SUCCESS,
    fields: brokerConfigResponse.encode({ version: stringifyJson(config.version.toJson()) }),
    body: new TextEncoder().encode(lines.join("")),
  };
}
