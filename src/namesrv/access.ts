// SPDX-License-Identifier: Apache-2.0
import { dirname, join } from "node:path";
import { Admission } from "../access/admission.ts";
import { nameServerNeeds } from "../access/gate/needs.ts";
import { openAccess } from "../access/open.ts";
import { openUsers, usersOnDisk } from "../access/users/open.ts";
import type { Clock } from "../base/loop/clock.ts";
import type { NameServerSettings } from "../config/name_server_settings.ts";
import type { Dispatch, Guard } from "../remoting/dispatch.ts";
import { followCatalog, SERVED_WITHOUT_CATALOG } from "./catalog.ts";
import type { RouteTable } from "./route_table.ts";

/** Makes a name server require signatures. Its users are stored beside the key-value table. */
export async function protectNameServer(
  dispatch: Dispatch,
  settings: () => NameServerSettings,
  clock: Clock,
  routes: RouteTable,
): Promise<{ guard: Guard | undefined; start(): void; stop(): void }> {
  const file = usersOnDisk(join(dirname(settings().kvTableFile), "users.json"));
  const users = await openUsers(file, settings(), []);
  const admission = new Admission(settings().innerCredentials?.accessKey, undefined, SERVED_WITHOUT_CATALOG);
  const { gate, protect, requireSuperUser, secretOfSuperUser } = openAccess({
    clock,
    users,
    admission,
    checks: { ...settings(), authenticationEnabled: true, authorizationEnabled: true },
    needs: nameServerNeeds(),
    isDryRun: () => settings().accessDryRun,
  });
  protect(dispatch);
  const following = settings().catalogSet === undefined ? undefined : followCatalog(dispatch, {
    settings: settings(),
    clock,
    users,
    admission,
    routes,
    requireSuperUser,
    secretOfSuperUser,
  });
  return {
    guard: gate,
    start: () => following?.start(),
    stop() {
      following?.stop();
      users.close();
    },
  };
}
