// SPDX-License-Identifier: Apache-2.0
/** The decisions and remarks of ACL 2.0. [RMQ DefaultAuthenticationHandler, AclAuthorizationHandler] */
import { ResponseCode } from "../../protocol/response_code.ts";
import { type Scheme, shown } from "../scheme.ts";
import type { Users } from "./users.ts";

export interface UserChecks {
  readonly authenticationEnabled: boolean;
  readonly authorizationEnabled: boolean;
  readonly authenticationWhitelist: readonly string[];
  readonly authorizationWhitelist: readonly string[];
}

export function userScheme(users: Users, checks: UserChecks): Scheme {
  return {
    identity: (username) => users.get(username),
    lacksUsers: () => !users.isEdited,
    onChange: (listener) => users.onChange(listener),
    waived: ({ request }) => ({
      authentication: !checks.authenticationEnabled || checks.authenticationWhitelist.includes(request),
      authorization: !checks.authorizationEnabled || checks.authorizationWhitelist.includes(request),
    }),
    denial(username, need, { source, request }) {
      if (need.actions.length === 0) {
        return `User:${username} has no permission for request ${request}, which needs a super user.`;
      }
      if (need.isAnyTopic && users.get(username)?.rules.allowsMessages) return undefined;
      if (need.isAnyResource && users.get(username)?.rules.allowsSomewhere(need, source.ip)) return undefined;
      const rule = users.get(username)?.rules.deciding(need, source.ip);
      if (rule?.decision === "Allow") return undefined;
      const resource = `${need.type}:${shown(need.name)}`;
      const reason = rule === undefined ? "no matched policies" : "the decision is deny";
      return `User:${username} has no permission to access ${resource} from ${source.host}, ${reason}.`;
    },
    remarkFor: (failure, username) => ({
      unsigned: "username cannot be null.",
      unknown_user: `User:${username} is not found.`,
      disabled_user: `User:${username} is disabled.`,
      wrong_signature: "check signature failed.",
    }[failure]),
    response: (remark) => ({ code: ResponseCode.NO_PERMISSION, remark }),
  };
}
