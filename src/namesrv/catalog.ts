// SPDX-License-Identifier: Apache-2.0
/** Makes a name server's users follow the catalog. */
import { randomBytes } from "node:crypto";
import { dirname, join } from "node:path";
import type { Admission } from "../access/admission.ts";
import type { OpenedAccess } from "../access/open.ts";
import { usersOnDisk } from "../access/users/open.ts";
import type { Users } from "../access/users/users.ts";
import type { Clock } from "../base/loop/clock.ts";
import { Follower, forwardAccessChange } from "../catalog/follower.ts";
import { HomeLink } from "../catalog/home_link.ts";
import { lossHandlers } from "../catalog/loss_handlers.ts";
import { ACCESS_CHANGES } from "../catalog/questions.ts";
import { Replica, STATE_FILE } from "../catalog/replica.ts";
import type { NameServerSettings } from "../config/name_server_settings.ts";
import type { CatalogStatus } from "../protocol/bodies/catalog.ts";
import { MASTER_ID } from "../protocol/bodies/topic_route.ts";
import { encodeJson } from "../protocol/java_json.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { RemotingClient } from "../remoting/client.ts";
import type { Dispatch } from "../remoting/dispatch.ts";
import type { RouteTable } from "./route_table.ts";

const TIMEOUT_MS = 10_000;

/**
 * What a name server serves to the users that it knows before it has the catalog. Running clients need routes. The
 * home must be elected and register, also while its user and this server's differ during a rotation.
 */
export const SERVED_WITHOUT_CATALOG: readonly number[] = [
  RequestCode.GET_ROUTEINFO_BY_TOPIC,
  RequestCode.GET_BROKER_CLUSTER_INFO,
  RequestCode.GET_BROKER_MEMBER_GROUP,
  RequestCode.REGISTER_BROKER,
  RequestCode.UNREGISTER_BROKER,
  RequestCode.BROKER_HEARTBEAT,
  RequestCode.QUERY_DATA_VERSION,
  RequestCode.CONTROLLER_GET_NEXT_BROKER_ID,
  RequestCode.CONTROLLER_APPLY_BROKER_ID,
  RequestCode.CONTROLLER_REGISTER_BROKER,
  RequestCode.CONTROLLER_ALTER_SYNC_STATE_SET,
  RequestCode.CONTROLLER_GET_METADATA_INFO,
  RequestCode.CONTROLLER_GET_REPLICA_INFO,
  RequestCode.CONTROLLER_GET_SYNC_STATE_DATA,
  RequestCode.CONTROLLER_ELECT_MASTER,
];

export interface FollowingOptions extends Pick<OpenedAccess, "requireSuperUser" | "secretOfSuperUser"> {
  readonly settings: NameServerSettings;
  readonly clock: Clock;
  readonly users: Users;
  readonly admission: Admission;
  readonly routes: Pick<RouteTable, "members">;
}

/** Call after access control has added its handlers. @throws Error if the saved state is unreadable */
export function followCatalog(
  dispatch: Dispatch,
  options: FollowingOptions,
): { start(): void; stop(): void } {
  const { settings, clock, users, admission, routes } = options;
  const { innerCredentials: credentials, tls, kvTableFile } = settings;
  const [home, secret] = [settings.catalogSet!, credentials!.secretKey];
  const replica = new Replica({ file: usersOnDisk(join(dirname(kvTableFile), STATE_FILE)), secret, users });
  admission.catalog = replica;
  const client = new RemotingClient({ clock, credentials, tls: tls.client });
  const find = () => routes.members(home).get(MASTER_ID);
  const link = new HomeLink({ home, client, secret, timeoutMs: TIMEOUT_MS, find });
  const name = `namesrv-${randomBytes(4).toString("hex")}`;
  const follower = new Follower({ clock, name, link, replica });
  dispatch.wrap(
    ACCESS_CHANGES,
    (handler) => (request) =>
      replica.isApart ? handler(request) : forwardAccessChange((change) => follower.change(change), request),
  );
  dispatch.override([
    ...lossHandlers(replica, link, options),
    [RequestCode.GET_CATALOG_STATUS, (request) => {
      const own = replica.status(options.secretOfSuperUser(request) !== undefined);
      const status: CatalogStatus = { home, follower: name, ...own, closedTopics: [] };
      return { code: ResponseCode.SUCCESS, body: encodeJson(status) };
    }],
    [RequestCode.ADOPT_CATALOG, async (request) => {
      options.requireSuperUser(request, "the catalog");
      await follower.join();
      return { code: ResponseCode.SUCCESS };
    }],
  ]);
  return {
    start: () => void follower.start(),
    stop() {
      follower.stop();
      link.close();
    },
  };
}
