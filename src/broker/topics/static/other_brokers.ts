// SPDX-License-Identifier: Apache-2.0
/** Reaches the physical queues of static topics on other brokers. */
import type { LentRequests } from "../../../access/lending.ts";
import type { Clock } from "../../../base/loop/clock.ts";
import { messageOf } from "../../../base/message_of.ts";
import type { MappingItem } from "../../../protocol/bodies/topic_queue_mapping.ts";
import { MASTER_ID } from "../../../protocol/bodies/topic_route.ts";
import type { Fields } from "../../../protocol/header.ts";
import { refused } from "../../../protocol/response_error.ts";
import type { RouteCache } from "../../../requests/route_cache.ts";
import type { PhysicalResponse } from "./logical_queue.ts";

/** Apache's default for `forwardTimeout`. */
const TIMEOUT_MS = 3000;

export interface OtherBrokersOptions {
  clock: Clock;
  client: LentRequests;
  routes: RouteCache;
}

export class OtherBrokers {
  readonly #client: OtherBrokersOptions["client"];
  readonly #routes: RouteCache;

  constructor({ client, routes }: OtherBrokersOptions) {
    this.#client = client;
    this.#routes = routes;
  }

  /** Asks the item's master, or a slave if there is none. @throws ResponseError if there is no response */
  async ask(topic: string, item: MappingItem, code: number, given?: Fields): Promise<PhysicalResponse> {
    const { bname, queueId } = item;
    try {
      const route = await this.#routes.read(topic);
      const members = route?.brokerDatas.find(({ brokerName }) => brokerName === bname)?.brokerAddrs;
      const address = members?.get(MASTER_ID) ?? [...members?.values() ?? []][0];
      if (address === undefined) throw new Error("it is not in the topic's route");
      const asked = { ...given, topic, queueId: String(queueId), bname, lo: "false" };
      const answer = await this.#client.request(address, { code, fields: asked }, TIMEOUT_MS);
      const { remark, fields, body } = answer;
      return {
        code: answer.code,
        remark: remark ?? undefined,
        fields: fields ?? undefined,
        body: body ?? undefined,
        isFromSlave: !members!.has(MASTER_ID),
      };
    } catch (error) {
      throw refused(
        `${bname} has earlier messages of the static topic ${topic}, but is unavailable: ${messageOf(error)}`,
      );
    }
  }
}
