// SPDX-License-Identifier: Apache-2.0
/** Tables of the rights that remoting requests need. A code without an entry needs a super user. */
import { subjectOf } from "../../protocol/bodies/users.ts";
import type { Fields } from "../../protocol/header.ts";
import { CONFIG_BUNDLES_NAMESPACE } from "../../protocol/headers/name_server.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ALWAYS_SUPER_USER, type Need, onCluster, onTopic, OWN_ENTRY, SUPER_USER } from "../access.ts";
import { listing, narrowing } from "./visibility.ts";

/** An empty result admits every authenticated user. @throws MalformedError */
export type NeedsOf = (fields: Partial<Fields>, body: Uint8Array | null) => readonly Need[];
export type NeedsTable = ReadonlyMap<number, NeedsOf>;
export type NeedsByName = { readonly [Name in keyof typeof RequestCode]?: NeedsOf };

export const anyUser: NeedsOf = () => [];
export const alwaysSuperUser: NeedsOf = () => [ALWAYS_SUPER_USER];

export function needsTable(byName: NeedsByName): NeedsTable {
  return new Map(
    Object.entries(byName).map(([name, needs]) => [RequestCode[name as keyof NeedsByName], needs]),
  );
}

/** Users may read their own entry and rules. */
export function userNeeds(cluster: string): NeedsByName {
  const read = [onCluster(cluster, "Get")];
  return {
    AUTH_CREATE_USER: alwaysSuperUser,
    AUTH_UPDATE_USER: alwaysSuperUser,
    AUTH_DELETE_USER: alwaysSuperUser,
    AUTH_CREATE_ACL: alwaysSuperUser,
    AUTH_UPDATE_ACL: alwaysSuperUser,
    AUTH_DELETE_ACL: alwaysSuperUser,
    AUTH_GET_USER: ({ username, AccessKey }) => username === AccessKey ? [OWN_ENTRY] : read,
    AUTH_GET_ACL: ({ subject, AccessKey = "" }) => subject === subjectOf(AccessKey) ? [OWN_ENTRY] : read,
    AUTH_LIST_USERS: () => read,
    AUTH_LIST_ACL: () => read,
    GET_CATALOG_STATUS: listing(cluster),
    ADOPT_CATALOG: alwaysSuperUser,
    COMPARE_CATALOG: alwaysSuperUser,
    DISMISS_LOST_CHANGES: alwaysSuperUser,
  };
}

function exceptConfigBundles(needsOf: NeedsOf): NeedsOf {
  return (fields, body) =>
    fields.namespace === CONFIG_BUNDLES_NAMESPACE ? [SUPER_USER] : needsOf(fields, body);
}

/** A name server serves all clusters, so its rules name `Cluster:*`. */
export function nameServerNeeds(): NeedsTable {
  const broker = () => [SUPER_USER];
  const list = () => [narrowing("*")];
  const update = () => [onCluster("*", "Update")];
  return needsTable({
    ...userNeeds("*"),
    GET_ROUTEINFO_BY_TOPIC: anyUser,
    GET_BROKER_CLUSTER_INFO: anyUser,
    GET_BROKER_MEMBER_GROUP: anyUser,
    GET_ALL_TOPIC_LIST_FROM_NAMESERVER: list,
    GET_TOPICS_BY_CLUSTER: list,
    GET_SYSTEM_TOPIC_LIST_FROM_NS: anyUser,
    GET_UNIT_TOPIC_LIST: list,
    GET_HAS_UNIT_SUB_TOPIC_LIST: list,
    GET_HAS_UNIT_SUB_UNUNIT_TOPIC_LIST: list,
    GET_KV_CONFIG: exceptConfigBundles(anyUser),
    GET_KVLIST_BY_NAMESPACE: exceptConfigBundles(anyUser),
    REGISTER_BROKER: broker,
    UNREGISTER_BROKER: broker,
    BROKER_HEARTBEAT: broker,
    QUERY_DATA_VERSION: broker,
    FORGET_BROKER: update,
    PUT_KV_CONFIG: exceptConfigBundles(update),
    DELETE_KV_CONFIG: exceptConfigBundles(update),
    WIPE_WRITE_PERM_OF_BROKER: update,
    ADD_WRITE_PERM_OF_BROKER: update,
    REGISTER_TOPIC_IN_NAMESRV: ({ topic = "" }) => [onTopic(topic, "Create")],
    DELETE_TOPIC_IN_NAMESRV: ({ topic = "" }) => [onTopic(topic, "Delete")],
    GET_NAMESRV_CONFIG: () => [onCluster("*", "Get")],
    UPDATE_NAMESRV_CONFIG: alwaysSuperUser,
    // The controller's port.
    CONTROLLER_GET_METADATA_INFO: anyUser,
    CONTROLLER_GET_REPLICA_INFO: anyUser,
    CONTROLLER_GET_SYNC_STATE_DATA: anyUser,
    CONTROLLER_GET_NEXT_BROKER_ID: broker,
    CONTROLLER_APPLY_BROKER_ID: broker,
    CONTROLLER_REGISTER_BROKER: broker,
    CONTROLLER_ALTER_SYNC_STATE_SET: broker,
    CONTROLLER_ELECT_MASTER: update,
    CLEAN_BROKER_DATA: update,
    GET_CONTROLLER_CONFIG: () => [onCluster("*", "Get")],
    UPDATE_CONTROLLER_CONFIG: alwaysSuperUser,
  });
}
