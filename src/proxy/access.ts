// SPDX-License-Identifier: Apache-2.0
/** A proxy's access control. Brokers see only the proxy's own user, so the proxy checks its clients itself. */
import { type Access, OPEN_ACCESS } from "../access/access.ts";
import { AccessControl } from "../access/control.ts";
import { Quotas } from "../access/quotas/quotas.ts";
import { userScheme } from "../access/users/scheme.ts";
import { Users } from "../access/users/users.ts";
import type { Clock } from "../base/loop/clock.ts";
import type { Routes } from "../requests/routes.ts";
import type { BrokerSettings } from "../config/broker_settings.ts";
import type { RemotingClient } from "../remoting/client.ts";
import { AccessCopy } from "./access_copy.ts";

/** Short, because a revoked right lasts this long. An `rmq` master sends only what has changed. */
const COPY_PERIOD_MS = 1000;

export interface ProxyAccess {
  readonly access: Access;
  /** The proxy counts connections. For all else it names the user to the broker, which counts. */
  readonly quotas: Quotas;
  /** False until the users are known. */
  isReady(): boolean;
  stop(): void;
}

export async function openProxyAccess(
  settings: BrokerSettings,
  clock: Clock,
  client: RemotingClient,
  nameServers: Pick<Routes, "ask">,
): Promise<ProxyAccess> {
  const checksUsers = settings.authenticationEnabled || settings.authorizationEnabled;
  if (!checksUsers && !settings.aclEnable) {
    return { access: OPEN_ACCESS, quotas: new Quotas(clock), isReady: () => true, stop() {} };
  }
  const users = checksUsers ? new Users() : undefined;
  const { scheme, reloading } = users === undefined
    ? (await import("../access/plain/open.ts")).openPlainAcl(settings, clock, () => "proxy")
    : { scheme: userScheme(users, settings), reloading: undefined };
  const access = new AccessControl(scheme, clock, () => settings.accessDryRun);
  const quotas = new Quotas(clock, (user) => access.isSuper(user));
  const copy = new AccessCopy({ settings, clock, client, nameServers, users, quotas });
  await copy.refresh();
  const timer = clock.every(COPY_PERIOD_MS, () => void copy.refresh());
  return {
    access,
    quotas,
    isReady: () => users === undefined || copy.hasCopied,
    stop() {
      timer.cancel();
      reloading?.cancel();
    },
  };
}
