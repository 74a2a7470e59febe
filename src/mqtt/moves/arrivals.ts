// SPDX-License-Identifier: Apache-2.0
/** Answers the question "adopt". Each other master has one move to this one at a time. */
import { messageOf } from "../../base/message_of.ts";
import { refused } from "../../protocol/response_error.ts";
import type { AdoptionStep, AdoptionVerdict, Questions } from "../cluster/questions.ts";
import { Adoption } from "./adoption.ts";
import { type MoveContext, STEP_TIMEOUT_MS } from "./steps.ts";

export interface ArrivalsContext extends MoveContext {
  readonly departures: { readonly isLeaving: boolean };
}

export class Arrivals {
  readonly #context: ArrivalsContext;
  /** By the giver's name. */
  readonly #open = new Map<string, { readonly adoption: Adoption; heardMs: number }>();

  constructor(context: ArrivalsContext) {
    this.#context = context;
    context.store.onLoss(() => this.#open.forEach(({ adoption }) => adoption.abort()));
  }

  /** @throws ResponseError */
  async answer(
    giver: string,
    { moveId, sets, step }: Questions["adopt"]["question"],
  ): Promise<AdoptionVerdict[]> {
    const { restored, clock } = this.#context;
    await restored;
    let open = this.#open.get(giver);
    if (open?.adoption.moveId !== moveId) {
      if (step.kind !== "sessions" || !step.isFirst) throw refused("the move was given up");
      open?.adoption.abort();
      open = { adoption: new Adoption(this.#context, moveId, sets), heardMs: 0 };
      this.#open.set(giver, open);
    }
    open.heardMs = clock.monotonicMs();
    try {
      return await this.#take(open.adoption, step) ?? [];
    } catch (error) {
      open.adoption.abort();
      throw refused(messageOf(error));
    }
  }

  #take(adoption: Adoption, step: AdoptionStep): Promise<AdoptionVerdict[] | void> | void {
    if (this.#context.departures.isLeaving) throw refused("it moves its own sessions away");
    switch (step.kind) {
      case "sessions":
        return adoption.addSessions(step.rows);
      case "messages":
        return adoption.addMessages(step.messages);
      case "commit":
        return adoption.commit();
      default:
        return adoption.abort();
    }
  }

  onSecond(): void {
    for (const [giver, { adoption, heardMs }] of this.#open) {
      if (this.#context.clock.monotonicMs() - heardMs < STEP_TIMEOUT_MS) continue;
      adoption.abort();
      this.#open.delete(giver);
    }
  }
}
