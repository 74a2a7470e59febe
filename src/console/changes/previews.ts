// SPDX-License-Identifier: Apache-2.0
import { randomUUID } from "node:crypto";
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

const ownerOf = ({ path, user }: View) => JSON.stringify([path, user]);

/** The previews that can be confirmed, by token. */
export class Previews {
  readonly #byToken = new Map<string, { owner: string; preview: Preview }>();

  add(view: View, preview: Preview): string {
    for (const [token, { preview }] of this.#byToken) {
      if (this.#byToken.size >= MAX_PREVIEWS || isExpired(preview)) this.#byToken.delete(token);
    }
    const token = randomUUID();
    this.#byToken.set(token, { owner: ownerOf(view), preview });
    return token;
  }

  /** @throws Refusal */
  get(view: View, token: string): Preview {
    const known = this.#byToken.get(token);
    if (known?.owner === ownerOf(view) && !isExpired(known.preview)) return known.preview;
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
