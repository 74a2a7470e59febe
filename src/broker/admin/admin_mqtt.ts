// SPDX-License-Identifier: Apache-2.0
/** Passes the requests of operators and other masters to the MQTT server, which opens after the handlers are built. */
import { Buffer } from "node:buffer";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Handler } from "../../remoting/request.ts";
import type { BrokerContext } from "../context.ts";

export function adminMqttHandlers(
  { protocols, mqttMaster }: Pick<BrokerContext, "protocols" | "mqttMaster">,
): [number, Handler][] {
  const handle: Handler = async ({ code, fields, visibility }) => {
    const result = await protocols.get("mqtt")?.administer?.(code, fields, visibility);
    if (result === undefined) {
      return {
        code: ResponseCode.REQUEST_CODE_NOT_SUPPORTED,
        remark: "the broker does not serve MQTT (mqttPort)",
      };
    }
    return { code: ResponseCode.SUCCESS, body: Buffer.from(JSON.stringify(result)) };
  };
  const handleMaster: Handler = (request) =>
    mqttMaster.answer?.(request) ??
      {
        code: ResponseCode.SERVICE_NOT_AVAILABLE,
        remark: "the broker is a slave, or is starting or stopping",
      };
  return [
    [RequestCode.LIST_MQTT_SESSIONS, handle],
    [RequestCode.KICK_MQTT_SESSION, handle],
    [RequestCode.MOVE_MQTT_SESSIONS, handle],
    [RequestCode.GET_MQTT_COPIES, handle],
    [RequestCode.ASK_MQTT_MASTER, handleMaster],
  ];
}
