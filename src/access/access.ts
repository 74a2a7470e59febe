// SPDX-License-Identifier: Apache-2.0
/** Access control as the server of any protocol sees it. */
import type { Action, ResourceType } from "../protocol/bodies/users.ts";
import { parseLiteQueue } from "../protocol/lite.ts";
import { DLQ_PREFIX, isDlqTopic, isRetryTopic, RETRY_PREFIX } from "../protocol/message/retry_topic.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { ResponseError } from "../protocol/response_error.ts";
import type { HostAddress } from "../remoting/connection.ts";
import type { Lender } from "./lending.ts";

/** A right that a request needs. */
export interface Need {
  readonly type: ResourceType;
  readonly name: string;
  /** Alternatives: one is enough. */
  readonly actions: readonly Action[];
  /** The whole MQTT topic or filter, for rules whose name has a slash. */
  readonly mqtt?: { readonly topic: string; readonly clientId: string };
  /** See `ANY_TOPIC`. */
  readonly isAnyTopic?: true;
  /** A rule that allows the action on any resource is enough. */
  readonly isAnyResource?: true;
  /** The request passes without this right, and its response shows less; see `gate/visibility.ts`. */
  readonly onlyNarrows?: true;
  /** The right that decides if no rule matches this one. */
  readonly otherwise?: Need;
}

/** The sender of a request, as the request states it. */
export interface Caller {
  /** Undefined if the request is not signed. */
  readonly username: string | undefined;
  readonly source: HostAddress;
  /** The name in white lists and the audit log: a request code in decimal, or a full gRPC message name. */
  readonly request: string;
  /** Whether the request was signed with `secret`. Must compare in constant time. */
  isSignedWith(secret: string): boolean;
}

/** A caller that has passed `Access.check` on its connection. */
export type Admitted = Omit<Caller, "isSignedWith">;

export type UserStatus = "enabled" | "disabled" | "deleted";

/** @param keepsStatuses true if `statusOf` is the same as before for every user who was enabled */
export type ChangeListener = (keepsStatuses?: boolean) => void;

export interface Access extends Lender {
  /** False if every request passes. It may change while the server runs. */
  readonly isEnabled: boolean;
  /** True while `check` throws `AccessSuspended` for clients. */
  readonly isSuspended?: boolean;
  /**
   * Authenticates the caller, then authorizes every need. Refusals are counted and logged.
   * @param needs called only after authentication
   * @throws AccessDenied
   */
  check(caller: Caller, needs: () => readonly Need[]): void;
  /**
   * Like `check`, for a request that is served after it has waited. The user must still exist, be enabled and have
   * the password that the connection has proven.
   */
  recheck(caller: Admitted, needs: () => readonly Need[]): void;
  /** The caller's name, if its connection has proven the password. A dry run and white lists admit others too. */
  provenUser(caller: Pick<Admitted, "username" | "source">): string | undefined;
  /** For state that outlives a connection. Every user is enabled as long as refusals are not enforced. */
  statusOf(username: string): UserStatus;
  /** Calls `listener` after every change of users or rules that may take a right away. */
  onChange(listener: ChangeListener): void;
}

export class AccessDenied extends ResponseError {
  constructor(
    readonly stage: "authentication" | "authorization",
    remark: string,
    code: number = ResponseCode.NO_PERMISSION,
  ) {
    super(code, remark);
  }
}

/** The server's users may be outdated; see `Admission`. The credentials may be right, so a client should try another server. */
export class AccessSuspended extends AccessDenied {
  constructor(obstacle: string) {
    super("authentication", obstacle, ResponseCode.SERVICE_NOT_AVAILABLE);
  }
}

/** Lets every request pass. */
export const OPEN_ACCESS: Access = {
  isEnabled: false,
  mayLend: () => false,
  check() {},
  recheck() {},
  provenUser: () => undefined,
  statusOf: () => "enabled",
  onChange() {},
};

/** A lite topic stands for its parent. A retry topic stands for its group, and sending to it is part of consuming. */
export function onTopic(name: string, ...actions: Action[]): Need {
  if (isDlqTopic(name)) return onDeadLetters(name, actions);
  if (!isRetryTopic(name)) return { type: "Topic", name: parseLiteQueue(name)?.parent ?? name, actions };
  return onGroup(name.slice(RETRY_PREFIX.length), ...actions.map((one) => one === "Pub" ? "Sub" : one));
}

/** Dead letters belong to their group. Reading them is inspecting it, which its consumers may not. */
function onDeadLetters(name: string, actions: Action[]): Need {
  const ofGroup = actions.filter((one) => one !== "Pub").map((one) => one === "Sub" ? "Get" : one);
  const need: Need = { type: "Topic", name, actions };
  return ofGroup.length === 0
    ? need
    : { ...need, otherwise: onGroup(name.slice(DLQ_PREFIX.length), ...ofGroup) };
}

export function onGroup(name: string, ...actions: Action[]): Need {
  return { type: "Group", name, actions };
}

export function onCluster(name: string, ...actions: Action[]): Need {
  return { type: "Cluster", name, actions };
}

/** No rule grants this need: only super users and the admins of ACL 1.0 have it. */
export const SUPER_USER: Need = onCluster("*");

/** Like `SUPER_USER`, for requests that could undo access control. No white list or dry run waives it. */
export const ALWAYS_SUPER_USER: Need = onCluster("*");

/** For what takes room in a broker without naming a topic. A user who may not send or consume anything lacks it. */
export const ANY_TOPIC: Need = { type: "Topic", name: "(any)", actions: ["Pub", "Sub"], isAnyTopic: true };

/** Every user has this right, but only with a valid signature. */
export const OWN_ENTRY: Need = onCluster("*");
