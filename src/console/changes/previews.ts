// SPDX-License-Identifier: Apache-2.0
import { randomUUID } from "node:crypto";
import { keyToDrop } from "../login/fair_share.ts";
import { Refusal, type View } from "../view.ts";
import type { Plan } from "./change.ts";

const MAX_PREVIEWS = 32;
const LIFETIME_MS = 900_000;

/** What a reader was shown. It stays here, so that a password in the form never returns to a page. */
export interface Preview {
  readonly form: URLSearchParams;
  readonly nowMs: number;
  readonly basis: string;
  readonly pinned: Plan | undefined;
  /** Set by the first confirmation; a double click or a reload gets the same result. */
  resultPath?: Promise<string>;
}

/** The previews that can be confirmed, by token. */
export class Previews {
  readonly #byToken = new Map<string, Pick<View, "path" | "user"> & { preview: Preview }>();
  /** The latest running confirmation, by path. */
  readonly #turns = new Map<string, Promise<unknown>>();

  add(view: View, preview: Preview): string {
    for (const [token, { preview }] of this.#byToken) {
      if (isExpired(preview)) this.#byToken.delete(token);
    }
    if (this.#byToken.size >= MAX_PREVIEWS) {
      this.#byToken.delete(keyToDrop(this.#byToken, ({ user }) => user));
    }
    const token = randomUUID();
    this.#byToken.set(token, { path: view.path, user: view.user, preview });
    return token;
  }

  /** Runs confirmations of the same form one after the other, so that each sees what the last one did. */
  inTurn<T>({ path }: View, confirm: () => Promise<T>): Promise<T> {
    const turn = this.#turns.get(path)?.then(confirm, confirm) ?? confirm();
    this.#turns.set(path, turn);
    return turn.finally(() => this.#turns.get(path) === turn && this.#turns.delete(path));
  }

  /** @throws Refusal */
  get(view: View, token: string): Preview {
    const known = this.#byToken.get(token);
    if (known && known.path === view.path && known.user === view.user && !isExpired(known.preview)) {
      return known.preview;
    }
    throw new Refusal(
      "This preview has expired. Check Changes, then fill in the form again.",
      "预览已过期。请先查看“变更”，再重新填写。",
      409,
    );
  }
}

function isExpired({ nowMs }: Preview): boolean {
  return Date.now() - nowMs > LIFETIME_MS;
}
