// SPDX-License-Identifier: Apache-2.0
/** A master knows only which broker has popped a JMS message. That broker knows which of its clients has it. */
import { inParallel } from "../../base/loop/in_parallel.ts";
import {
  type JmsHolder,
  jmsHoldersRequest,
  type MessagePlace,
  placeKeyOf,
} from "../../protocol/bodies/jms_holders.ts";
import { encodeJson, parseJsonObject } from "../../protocol/java_json.ts";
import { isJmsGroup } from "../../protocol/jms_groups.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { answerTo } from "../../requests/ask.ts";
import type { Broker } from "../cluster.ts";

/** @returns the client id for each place; undefined if no client has it, or its broker does not tell */
export async function jmsHolders(
  brokers: readonly Broker[],
  group: string,
  places: readonly MessagePlace[],
): Promise<(string | undefined)[]> {
  const keys = places.map(placeKeyOf);
  const fields = jmsHoldersRequest.encode({ consumerGroup: group });
  const ask = async (broker: Broker) => {
    const { code, body } = await answerTo(
      broker,
      RequestCode.FIND_JMS_HOLDERS,
      fields,
      encodeJson({ places: keys }),
    );
    return code === ResponseCode.SUCCESS ? parseJsonObject(body).holders as JmsHolder[] : [];
  };
  const asked = isJmsGroup(group) && keys.length > 0 ? brokers : [];
  const holders = new Map((await inParallel(asked, (broker) => ask(broker).catch(() => []))).flat());
  return keys.map((key) => holders.get(key));
}
