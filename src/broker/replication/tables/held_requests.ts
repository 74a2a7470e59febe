// SPDX-License-Identifier: Apache-2.0
/** Holds one request of each slave until the master's tables change, so that the slave copies a change at once. */
import type { Clock } from "../../../base/loop/clock.ts";
import { alignedDelayMs } from "../../../base/loop/periodic_tasks.ts";
import type { Response } from "../../../remoting/command.ts";
import { LATER, type Request } from "../../../remoting/request.ts";

export class HeldRequests<Slave> {
  readonly #clock: Clock;
  readonly #holdMs: number;
  readonly #answers = new Map<Slave, () => void>();

  /** @param holdMs after which a request is answered without a change; well below the slave's timeout */
  constructor(clock: Clock, holdMs: number) {
    this.#clock = clock;
    this.#holdMs = holdMs;
  }

  /** Answers the slave's earlier request, if one waits. @param response is called when the answer is due */
  hold(slave: Slave, request: Request, response: () => Response): typeof LATER {
    this.answer(slave);
    const timer = this.#clock.after(alignedDelayMs(this.#clock, this.#holdMs), () => this.answer(slave));
    this.#answers.set(slave, () => {
      timer.cancel();
      request.respond(response());
    });
    request.release();
    return LATER;
  }

  answer(slave: Slave): void {
    const answer = this.#answers.get(slave);
    this.#answers.delete(slave);
    answer?.();
  }

  answerAll(): void {
    for (const slave of [...this.#answers.keys()]) this.answer(slave);
  }
}
