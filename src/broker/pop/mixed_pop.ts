// SPDX-License-Identifier: Apache-2.0
/**
 * A pop in a group whose members filter its topic differently. It reads what any member wants. Another member's
 * message moves to the retry topic without an attempt, so that it holds up nothing. In that topic, and where messages
 * must stay in place, the pop ends before it.
 */
import type { MessageFilter } from "../../store/types.ts";
import type { Clients } from "../clients/clients.ts";
import { unionOf } from "../filter/coverage.ts";
import type { Subscription } from "../filter/subscription.ts";

type Properties = ReadonlyMap<string, string>;

export class MixedPop {
  readonly filter: MessageFilter | undefined;
  /** The first message of each queue at which the pop has ended. */
  readonly left: Properties[] = [];
  readonly #own: Subscription;
  readonly #others: readonly Subscription[];

  /** Undefined if the pop can skip all that its own filter rejects. */
  static of(
    clients: Pick<Clients, "wanted" | "isGuarded">,
    group: string,
    own: Subscription,
  ): MixedPop | undefined {
    if (own.filter === undefined) return undefined;
    const others = clients.wanted.get(group)?.topic(own.topic)?.filters
      .filter(({ subString, text }) => subString !== own.subString && text !== own.text);
    return others?.length && clients.isGuarded(group) ? new MixedPop(own, others) : undefined;
  }

  private constructor(own: Subscription, others: readonly Subscription[]) {
    this.#own = own;
    this.#others = others;
    this.filter = unionOf([own, ...others]);
  }

  /** Which members want a message. */
  wantedBy(properties: Properties): "this" | "others" | "none" {
    if (this.#own.selects(properties)) return "this";
    return this.#others.some((other) => other.selects(properties)) ? "others" : "none";
  }
}
