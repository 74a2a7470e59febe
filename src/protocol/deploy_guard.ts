// SPDX-License-Identifier: Apache-2.0
/** A group attribute that only rmq has: whether brokers protect it from members that differ or share a client id. */
import type { GroupConfig } from "./bodies/subscription_group.ts";
import { broadcasts } from "./broadcast.ts";

export const DEPLOY_GUARD = "deploy.guard";

/** How long the subscriptions of a member count after it has lost its connection. Java reports them every 30 s. */
export const RECONNECT_MS = 45_000;

/** A field of UNREGISTER_CLIENT from a proxy: a client that it stood for has lost its connection. */
export const MAY_RECONNECT_FIELD = "mayReconnect";

/** A field of GET_CONSUMER_LIST_BY_GROUP: also list the members that get no queues. */
export const ALL_MEMBERS_FIELD = "allMembers";

/** Bounds the filters of a group that are compared with each other, and evaluated for each message. */
export const MAX_FILTERS = 16;

/** The members of a broadcasting group share nothing, and need no guard. */
export function hasDeployGuard(config: GroupConfig | undefined): boolean {
  return config?.attributes.get(DEPLOY_GUARD) !== "off" && !broadcasts(config);
}
