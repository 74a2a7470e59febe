// SPDX-License-Identifier: Apache-2.0
import type { ReceivedMessage } from "../../client/received_message.ts";

const MAX_REMEMBERED = 50_000;

const keyOf = ({ topic, physicalOffset, storeTimestampMs }: ReceivedMessage) =>
  `${topic} ${physicalOffset} ${storeTimestampMs}`;

/** The dead letters that this console sent again. They stay in their topic, so without a mark they get sent twice. */
export class ResentLetters {
  readonly #times = new Map<string, number>();

  add(letter: ReceivedMessage): void {
    this.#times.set(keyOf(letter), Date.now());
    if (this.#times.size > MAX_REMEMBERED) this.#times.delete(this.#times.keys().next().value!);
  }

  whenMs(letter: ReceivedMessage): number | undefined {
    return this.#times.get(keyOf(letter));
  }
}
