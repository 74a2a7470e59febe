// SPDX-License-Identifier: Apache-2.0
/** Decides on the requests of all protocols, by either generation of access control. */
import type { Clock } from "../base/loop/clock.ts";
import type { HostAddress } from "../remoting/connection.ts";
import {
  type Access,
  AccessDenied,
  AccessSuspended,
  type Admitted,
  ALWAYS_SUPER_USER,
  type Caller,
  type ChangeListener,
  type Need,
  OWN_ENTRY,
  type UserStatus,
} from "./access.ts";
import type { Admission } from "./admission.ts";
import { Refusals } from "./audit.ts";
import { GUESS_WINDOW_MS, GuessLimit } from "./guess_limit.ts";
import type { ClientPort } from "./lending.ts";
import { type AuthenticationFailure, type Refusal, type Scheme, shown } from "./scheme.ts";

const THROTTLED: Refusal = {
  reason: "throttled",
  remark: `too many wrong signatures for this user from this address; retry in ${GUESS_WINDOW_MS / 1000} s.`,
};

export class AccessControl implements Access {
  readonly isEnabled = true;
  readonly #scheme: Scheme;
  readonly #guesses: GuessLimit;
  readonly #admission: Admission | undefined;
  /**
   * The users and secrets that each connection has signed with, by its address object. This never replaces
   * the check of a signature.
   */
  readonly #proven = new WeakMap<HostAddress, Map<string, string>>();

  constructor(
    scheme: Scheme,
    clock: Clock,
    readonly isDryRun: () => boolean,
    readonly refusals = new Refusals(clock),
    admission?: Admission,
  ) {
    this.#scheme = scheme;
    this.#admission = admission;
    this.#guesses = new GuessLimit(clock);
  }

  /** Also in a dry run, which may have ended meanwhile. */
  get isSuspended(): boolean {
    return this.#admission?.obstacle !== undefined;
  }

  check(caller: Caller, needsOf: () => readonly Need[]): void {
    if (this.isSuspended && !this.#isSpared(caller)) throw this.#suspension();
    const refusal = this.#judge(caller, needsOf, () => this.authenticate(caller));
    if (refusal !== undefined) this.#refuse(caller, needsOf, refusal);
  }

  mayLend(port: ClientPort): boolean {
    return !this.isDryRun() || !this.refusals.waivers.hasRecent(port);
  }

  recheck(caller: Admitted, needsOf: () => readonly Need[]): void {
    if (this.isSuspendedFor(caller.username)) throw this.#suspension();
    const refusal = this.#judge(caller, needsOf, () => this.#authenticateAgain(caller));
    if (refusal !== undefined) this.#refuse(caller, needsOf, refusal);
  }

  provenUser({ username, source }: Pick<Admitted, "username" | "source">): string | undefined {
    return username && this.provenSecret(source, username) !== undefined ? username : undefined;
  }

  isSuper(username: string): boolean {
    return this.#scheme.identity(username)?.isSuper ?? false;
  }

  statusOf(username: string): UserStatus {
    if (this.isDryRun() || this.isSuspended) return "enabled";
    const identity = this.#scheme.identity(username);
    if (identity === undefined) return this.#scheme.lacksUsers() ? "disabled" : "deleted";
    return identity.isDisabled ? "disabled" : "enabled";
  }

  onChange(listener: ChangeListener): void {
    this.#scheme.onChange(listener);
  }

  /** @throws AccessDenied unless this is a dry run */
  #refuse(caller: Admitted, needsOf: () => readonly Need[], refusal: Refusal): void {
    const isDryRun = this.isDryRun() && !needsOf().includes(ALWAYS_SUPER_USER);
    this.refusals.add(caller, refusal, isDryRun);
    if (isDryRun) return;
    const { code, remark } = this.#scheme.response(refusal.remark);
    throw new AccessDenied(refusal.need === undefined ? "authentication" : "authorization", remark, code);
  }

  /** Undefined if the caller is the enabled user that it claims to be. */
  authenticate(caller: Caller): Refusal | undefined {
    const { username, source } = caller;
    if (!username) return this.#failure("unsigned", "");
    const identity = this.#scheme.identity(username);
    if (identity === undefined) return this.#failure("unknown_user", username);
    if (identity.isDisabled) return this.#failure("disabled_user", username);
    // A guesser behind the same address must not lock out connections that know the secret.
    const isProven = this.provenSecret(source, username) !== undefined;
    if (!isProven && this.#guesses.isReached(username, source.host)) return THROTTLED;
    if (!caller.isSignedWith(identity.secret)) {
      this.#guesses.add(username, source.host);
      return this.#failure("wrong_signature", username);
    }
    if (!isProven) {
      this.#proven.set(source, (this.#proven.get(source) ?? new Map()).set(username, identity.secret));
    }
    return undefined;
  }

  /** A changed password is not counted as a guess: that would lock out the clients that have the new one. */
  #authenticateAgain({ username, source }: Admitted): Refusal | undefined {
    if (!username) return this.#failure("unsigned", "");
    if (this.provenSecret(source, username) !== undefined) return undefined;
    const identity = this.#scheme.identity(username);
    if (identity === undefined) return this.#failure("unknown_user", username);
    return this.#failure(identity.isDisabled ? "disabled_user" : "wrong_signature", username);
  }

  /** The current secret of an enabled user, if this connection has signed with it before. */
  provenSecret(source: HostAddress, username: string): string | undefined {
    const identity = this.#scheme.identity(username);
    const secret = this.#proven.get(source)?.get(username);
    return identity?.isDisabled === false && identity.secret === secret ? secret : undefined;
  }

  /** Whether the connection has signed as a user who has since been disabled or deleted. */
  hasRevokedUser(source: HostAddress): boolean {
    const usernames = [...this.#proven.get(source)?.keys() ?? []];
    return usernames.some((username) => this.#scheme.identity(username)?.isDisabled ?? true);
  }

  /** Whether a connection that has been admitted as this user must end, because clients are no longer admitted. */
  isSuspendedFor(username: string | undefined): boolean {
    return this.isSuspended && (username === undefined || username !== this.#admission?.ownUser);
  }

  /** Whether a correctly signed request would pass. Nothing is counted or logged. */
  wouldAllow(caller: Admitted, need: Need): boolean {
    if (this.isSuspendedFor(caller.username)) return false;
    if (this.#scheme.waived(caller).authorization) return true;
    return this.provenSecret(caller.source, caller.username ?? "") !== undefined &&
      this.#authorize(caller, [need]) === undefined;
  }

  #suspension(): AccessSuspended {
    return new AccessSuspended(this.#admission?.obstacle ?? "clients are not admitted");
  }

  #isSpared(caller: Caller): boolean {
    const isSpared = !this.isSuspendedFor(caller.username) || this.#admission!.spares(caller.request);
    return isSpared && this.authenticate(caller) === undefined;
  }

  #judge(
    caller: Admitted,
    needsOf: () => readonly Need[],
    authenticate: () => Refusal | undefined,
  ): Refusal | undefined {
    const waived = this.#scheme.waived(caller);
    const needed = () =>
      needsOf().filter((need) => waived.authorization ? need === ALWAYS_SUPER_USER : !need.onlyNarrows);
    // Rights belong to a user, so a request that needs any is authenticated in spite of a white list.
    if (waived.authentication && needed().length === 0) return undefined;
    return authenticate() ?? this.#authorize(caller, needed());
  }

  #authorize(caller: Admitted, needs: readonly Need[]): Refusal | undefined {
    const { username = "" } = caller;
    if (this.#scheme.identity(username)?.isSuper) return undefined;
    for (const need of needs) {
      if (need === OWN_ENTRY) continue;
      const remark = this.#scheme.denial(username, need, caller);
      if (remark !== undefined) return { reason: "no_permission", remark, need };
    }
    return undefined;
  }

  #failure(reason: AuthenticationFailure, username: string): Refusal {
    return { reason, remark: this.#scheme.remarkFor(reason, shown(username)) };
  }
}
