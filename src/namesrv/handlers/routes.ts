// SPDX-License-Identifier: Apache-2.0
import { type Clock, sleep } from "../../base/loop/clock.ts";
import type { NameServerSettings } from "../../config/name_server_settings.ts";
import { encodeTopicRoute, type TopicRouteData } from "../../protocol/bodies/topic_route.ts";
import { ORDER_NAMESPACE, routeRequest } from "../../protocol/headers/name_server.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { Version } from "../../protocol/version.ts";
import type { Response } from "../../remoting/command.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { HandlerTable, Request } from "../../remoting/request.ts";
import type { KvTable } from "../kv_table.ts";
import { withActingMasters, withinZone } from "../route_answer.ts";
import type { Roster } from "../roster.ts";
import type { RouteTable } from "../route_table.ts";

type RouteSettings = Pick<NameServerSettings, "orderConfigInRoutes" | "actingMaster" | "routeHoldMs">;

const LOOK_MS = 20;
/** Brokers find a restarted name server within a second, and clients wait 3 s for a route. */
const RETURN_MS = 2500;

export interface RouteParts {
  routes: RouteTable;
  roster: Pick<Roster, "awaitsMaster">;
  kv: KvTable;
  clock: Clock;
  /** Read at each request. */
  settings: () => RouteSettings;
}

/** GET_ROUTEINFO_BY_TOPIC, which every client sends for each of its topics every 30 seconds. */
export function routeHandlers(parts: RouteParts): HandlerTable {
  const answers = new RouteCache(parts);
  const startedMs = parts.clock.monotonicMs();

  function handleRoute(request: Request): Response | Promise<Response> {
    const { topic, acceptStandardJsonOnly, __ZONE_MODE, __ZONE_NAME } = routeRequest.decode(request.fields);
    const upMs = parts.clock.monotonicMs() - startedMs;
    if (upMs < parts.settings().routeHoldMs) {
      throw new ResponseError(ResponseCode.SYSTEM_ERROR, "name server not ready");
    }
    // A producer that gets a route without a master fails its sends, or avoids that set until its next poll.
    const isFilling = upMs < RETURN_MS && parts.roster.awaitsMaster;
    if (isFilling || (topic !== undefined && parts.routes.awaitsMaster(topic))) {
      request.unwatch();
      return sleep(parts.clock, LOOK_MS).then(() => handleRoute(request));
    }
    const zoneName = __ZONE_MODE ? __ZONE_NAME?.trim() : undefined;
    const bareIds = request.command.version < Version.V4_9_4 && !acceptStandardJsonOnly;
    const body = answers.find(topic, zoneName, bareIds);
    if (body === undefined) throw new ResponseError(ResponseCode.TOPIC_NOT_EXIST, noRoute(topic));
    return { code: ResponseCode.SUCCESS, body };
  }

  return new Map([[RequestCode.GET_ROUTEINFO_BY_TOPIC, handleRoute]]);
}

/** Caches encoded routes, which are requested far more often than they change. */
class RouteCache {
  readonly #bodies = new Map<string, Uint8Array>();
  readonly #bodiesWithBareIds = new Map<string, Uint8Array>();
  readonly #parts: RouteParts;
  #settings: RouteSettings | undefined;
  #kvRevision = -1;

  constructor(parts: RouteParts) {
    this.#parts = parts;
    parts.routes.onRouteChange((topic) => {
      this.#bodies.delete(topic);
      this.#bodiesWithBareIds.delete(topic);
    });
  }

  find(topic: string | undefined, zoneName: string | undefined, bareIds: boolean): Uint8Array | undefined {
    if (topic === undefined) return undefined;
    if (zoneName) {
      const route = this.#route(topic);
      return route && encodeTopicRoute(withinZone(route, zoneName), bareIds);
    }
    this.#forgetIfOutdated();
    const bodies = bareIds ? this.#bodiesWithBareIds : this.#bodies;
    let body = bodies.get(topic);
    if (body !== undefined) return body;
    const route = this.#route(topic);
    if (route === undefined) return undefined;
    body = encodeTopicRoute(route, bareIds);
    bodies.set(topic, body);
    return body;
  }

  #route(topic: string): TopicRouteData | undefined {
    const { routes, kv, settings } = this.#parts;
    const route = routes.route(topic);
    if (route === undefined) return undefined;
    const { actingMaster, orderConfigInRoutes } = settings();
    const orderTopicConf = orderConfigInRoutes ? kv.get(ORDER_NAMESPACE, topic) : undefined;
    const answer = { ...route, orderTopicConf };
    return actingMaster ? withActingMasters(topic, answer) : answer;
  }

  #forgetIfOutdated(): void {
    const { kv } = this.#parts;
    const settings = this.#parts.settings();
    const isCurrent = this.#kvRevision === kv.revision && this.#settings === settings;
    if (isCurrent) return;
    this.#bodies.clear();
    this.#bodiesWithBareIds.clear();
    this.#kvRevision = kv.revision;
    this.#settings = settings;
  }
}

function noRoute(topic: string | undefined): string {
  return `No topic route info in name server for the topic: ${topic ?? null}\n` +
    "See https://rocketmq.apache.org/docs/bestPractice/06FAQ for further details.";
}
