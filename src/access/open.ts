// SPDX-License-Identifier: Apache-2.0
/** Opens the access control of a broker or name server. */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../base/loop/clock.ts";
import { printable } from "../base/text/printable.ts";
import type { Dispatch } from "../remoting/dispatch.ts";
import type { Request } from "../remoting/request.ts";
import { Refusals } from "./audit.ts";
import { AccessControl } from "./control.ts";
import { type ConsumesTopic, MAY_CONSUME } from "./copies.ts";
import { callerOf, Gate } from "./gate/gate.ts";
import type { NeedsTable } from "./gate/needs.ts";
import type { AccessLease } from "./lease.ts";
import { passwordWeakness } from "./passwords.ts";
import type { PlainAcl } from "./plain/open.ts";
import type { Quotas } from "./quotas/quotas.ts";
import type { Identity } from "./scheme.ts";
import { requireSuperUser, userHandlers } from "./users/requests.ts";
import { type UserChecks, userScheme } from "./users/scheme.ts";
import type { Users } from "./users/users.ts";

const logger = getLogger(["rmq", "access"]);

export interface AccessOptions {
  readonly clock: Clock;
  readonly users: Users;
  readonly checks: UserChecks;
  readonly needs: NeedsTable;
  readonly consumes?: ConsumesTopic;
  readonly isDryRun: () => boolean;
  /** Counts the connections of users. */
  readonly quotas?: Quotas;
  readonly isSlave?: boolean;
  /** Set on a member of a broker set. The lease applies to `users`. */
  readonly lease?: AccessLease | undefined;
  /** Decides in place of `users`. */
  readonly plain?: PlainAcl | undefined;
}

export interface OpenedAccess {
  /** Undefined if access control is off, like `gate`. */
  readonly control: AccessControl | undefined;
  readonly gate: Gate | undefined;
  /** @throws ResponseError unless the request may change `what`, as it may change rules */
  requireSuperUser(request: Request, what: string): void;
  /** Adds the gate and the handlers for users and accounts. */
  protect(dispatch: Dispatch): void;
}

/** @throws Error if users are required but there is no super user to create them */
export function openAccess(
  { clock, users, checks, needs, consumes = MAY_CONSUME, isDryRun, isSlave = false, lease, plain, quotas }:
    AccessOptions,
): OpenedAccess {
  const checksUsers = checks.authenticationEnabled || checks.authorizationEnabled;
  if (checksUsers && users.superUsers.length === 0) {
    throw new Error(
      'access control needs a super user: set initAuthenticationUser={"username":"…","password":"…"}',
    );
  }
  const ofUsers = new AccessControl(userScheme(users, checks), clock, isDryRun, new Refusals(clock), lease);
  const control = checksUsers ? ofUsers : plain && new AccessControl(plain.scheme, clock, isDryRun);
  const gate = control && new Gate(control, needs, clock, consumes, quotas);
  for (const user of users.superUsers) warnOfWeakPassword(user, user.username);
  plain?.accounts.byKey.forEach(warnOfWeakPassword);
  if (gate !== undefined && isDryRun()) {
    logger.warn("accessDryRun=true: refusals are logged but not enforced");
  }
  const superUserOf = (request: Request) => {
    const user = users.get(request.fields?.AccessKey ?? "");
    return user?.isSuper && ofUsers.authenticate(callerOf(request)) === undefined ? user : undefined;
  };
  return {
    control,
    gate,
    requireSuperUser: (request, what) => requireSuperUser({ users, superUserOf }, request, what),
    protect(dispatch) {
      dispatch.override([...userHandlers({ users, isSlave, superUserOf }), ...plain?.handlers ?? []]);
      if (gate !== undefined) dispatch.guard(gate);
    },
  };
}

function warnOfWeakPassword({ isSuper, secret }: Identity, username: string): void {
  const weakness = isSuper && passwordWeakness(username, secret);
  if (weakness) {
    logger.warn("the password of the super user {name} {weakness}: change it", {
      name: printable(username),
      weakness,
    });
  }
}
