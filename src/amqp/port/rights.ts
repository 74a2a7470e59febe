// SPDX-License-Identifier: Apache-2.0
/** The login of one connection, and the rights that it has used. */
import type { Access, Caller, Need } from "../../access/access.ts";
import { isSamePassword } from "../../access/passwords.ts";
import { messageOf } from "../../base/message_of.ts";
import type { HostAddress } from "../../remoting/connection.ts";
import type { Login } from "../channel.ts";

export class Rights {
  readonly #access: Access;
  readonly #onChecked: () => void;
  #caller: Caller;
  /** Undefined until the first check has passed. */
  #granted: Map<string, Need> | undefined;

  /** @param onChecked called when a check has passed, perhaps only because of a dry run */
  constructor(access: Access, source: HostAddress, onChecked: () => void) {
    this.#onChecked = onChecked;
    this.#access = access;
    this.#caller = { username: undefined, source, request: "amqp", isSignedWith: () => false };
  }

  /** Undefined until access control has accepted the login. */
  get user(): string | undefined {
    return this.#access.isEnabled && this.#granted !== undefined ? this.#caller.username : undefined;
  }

  get provenUser(): string | undefined {
    return this.#access.provenUser(this.#caller);
  }

  /** @returns the reason for a refusal */
  authorize(needs: readonly Need[], login?: Login): string | undefined {
    if (login !== undefined) {
      const isSignedWith = (secret: string) => isSamePassword(login.password, secret);
      this.#caller = { ...this.#caller, username: login.username, isSignedWith };
    }
    const refusal = this.#refusal(needs);
    if (refusal !== undefined) return refusal;
    this.#granted ??= new Map();
    for (const need of needs) this.#granted.set(needKey(need), need);
    return undefined;
  }

  /** Checks the login and all granted rights again. @returns the reason if one is gone */
  review(): string | undefined {
    const refusal = this.#granted && this.#refusal([...this.#granted.values()]);
    if (refusal !== undefined) this.#granted = undefined;
    return refusal;
  }

  #refusal(needs: readonly Need[]): string | undefined {
    try {
      this.#access.check(this.#caller, () => needs);
      this.#onChecked();
      return undefined;
    } catch (error) {
      return messageOf(error);
    }
  }
}

export function needKey({ type, name, actions }: Need): string {
  return `${type} ${name} ${actions}`;
}
