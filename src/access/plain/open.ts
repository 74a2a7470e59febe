// SPDX-License-Identifier: Apache-2.0
/** Opens ACL 1.0. Imported on demand, because it loads the YAML parser. */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import type { User } from "../users/user.ts";
import { Accounts } from "./accounts.ts";
import { migratedUser } from "./migration.ts";
import { accountHandlers } from "./requests.ts";
import { plainScheme } from "./scheme.ts";

const logger = getLogger(["rmq", "access"]);

const RELOAD_PERIOD_MS = 1000;

export type PlainAcl = ReturnType<typeof openPlainAcl>;

/** @throws Error if the files are invalid or admit no client at all */
export function openPlainAcl(settings: BrokerSettings, clock: Clock, address: () => string) {
  const { brokerName, clusterName } = settings;
  const accounts = openAccounts(settings);
  if (accounts.byKey.size === 0 && accounts.whiteAddresses.length === 0) {
    throw new Error(`aclEnable=true, but there is no account in ${accounts.mainPath} or conf/acl`);
  }
  const warn = () => warnOfWhiteLists(accounts, "need neither a signature nor a permission");
  warn();
  accounts.onChange(warn);
  return {
    accounts,
    scheme: plainScheme(accounts, settings.innerCredentials),
    handlers: accountHandlers(accounts, clock, () => ({ brokerName, clusterName, brokerAddr: address() })),
    reloading: clock.every(RELOAD_PERIOD_MS, () => accounts.reload()),
  };
}

export function migratedUsers(settings: BrokerSettings): User[] {
  const accounts = openAccounts(settings);
  warnOfWhiteLists(accounts, "need a user in ACL 2.0: white lists are not migrated");
  return Array.from(accounts.byKey.values(), migratedUser);
}

function openAccounts({ homeDirectory, plainAclFile }: BrokerSettings): Accounts {
  if (homeDirectory === "") {
    throw new Error(`ACL 1.0 reads ${plainAclFile} in rocketmqHome: set that key or ROCKETMQ_HOME`);
  }
  return new Accounts(homeDirectory, plainAclFile);
}

function warnOfWhiteLists({ whiteAddresses, byKey }: Accounts, consequence: string): void {
  const ofAccounts = Array.from(byKey.values(), ({ config }) => config.whiteRemoteAddress).filter(Boolean);
  const addresses = [...new Set([...whiteAddresses, ...ofAccounts])].join(", ");
  if (addresses !== "") {
    logger.warn("the white-listed addresses {addresses} {consequence}", { addresses, consequence });
  }
}
