// SPDX-License-Identifier: Apache-2.0
/** The followers that are connected to the home, and how far each has copied. */
import { atMost } from "../../base/loop/at_most.ts";
import type { Clock } from "../../base/loop/clock.ts";
import type { Connection } from "../../remoting/connection.ts";

interface Progress {
  readonly name: string;
  counter: number;
  /** The follower has missed a deadline, and is not waited for until it confirms a stamp again. */
  isLate: boolean;
}

export class Followers {
  readonly #clock: Clock;
  readonly #byConnection = new Map<Connection, Progress>();
  #next = Promise.withResolvers<void>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** @param counter undefined for a follower that has yet to compare its tables */
  note(connection: Connection, name: string, counter: number | undefined): void {
    let progress = this.#byConnection.get(connection);
    if (progress === undefined) {
      progress = { name, counter: 0, isLate: false };
      this.#byConnection.set(connection, progress);
      connection.onClose(() => {
        this.#byConnection.delete(connection);
        this.#wake();
      });
    }
    if (counter === undefined) return;
    progress.counter = counter;
    progress.isLate = false;
    this.#wake();
  }

  /** Waits for all but `asker`, for `waitMs` at most. @returns the names of those that have the change */
  async reach(counter: number, waitMs: number, asker?: string): Promise<string[]> {
    const awaited = () =>
      [...this.#byConnection.values()].filter((one) =>
        one.counter < counter && !one.isLate && one.name !== asker
      );
    const copies = async () => {
      while (awaited().length > 0) await this.#next.promise;
    };
    await atMost(this.#clock, waitMs, copies());
    for (const progress of awaited()) progress.isLate = true;
    this.#wake();
    return [...this.#byConnection.values()].filter((one) => one.counter >= counter).map(({ name }) => name);
  }

  #wake(): void {
    this.#next.resolve();
    this.#next = Promise.withResolvers();
  }
}
