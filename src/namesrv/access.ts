// SPDX-License-Identifier: Apache-2.0
import { dirname, join } from "node:path";
import { nameServerNeeds } from "../access/gate/needs.ts";
import { openAccess } from "../access/open.ts";
import { openUsers, usersOnDisk } from "../access/users/open.ts";
import type { Clock } from "../base/loop/clock.ts";
import type { NameServerSettings } from "../config/name_server_settings.ts";
import type { Dispatch, Guard } from "../remoting/dispatch.ts";

/** Makes a name server require signatures. Its users are stored beside the key-value table. */
export async function protectNameServer(
  dispatch: Dispatch,
  settings: () => NameServerSettings,
  clock: Clock,
): Promise<{ guard: Guard | undefined; stop(): void }> {
  const file = usersOnDisk(join(dirname(settings().kvTableFile), "users.json"));
  const users = await openUsers(file, settings(), []);
  const { gate, protect } = openAccess({
    clock,
    users,
    checks: { ...settings(), authenticationEnabled: true, authorizationEnabled: true },
    needs: nameServerNeeds(),
    isDryRun: () => settings().accessDryRun,
  });
  protect(dispatch);
  return { guard: gate, stop: () => users.close() };
}
