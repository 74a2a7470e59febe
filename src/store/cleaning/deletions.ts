// SPDX-License-Identifier: Apache-2.0
/**
 * Runs the log's and the tier's deletions one after the other, so that their watcher sees each loss once. A full disk
 * may be waiting for its turn, so a deletion that has begun must not wait for object storage or for the tier.
 */
import { serially } from "../../base/loop/serially.ts";
import type { DeletionPlace, DeletionWatcher, EndDeletion } from "../types.ts";

export class Deletions {
  watcher: DeletionWatcher = async () => async () => {};
  readonly #serially = serially();

  begin(place: DeletionPlace): Promise<EndDeletion> {
    const begun = Promise.withResolvers<EndDeletion>();
    const ended = Promise.withResolvers<boolean>();
    const turn: Promise<void> = this.#serially(async () => {
      const afterDeletion = await this.watcher(place);
      begun.resolve((isEarly) => {
        ended.resolve(isEarly);
        return turn;
      });
      await afterDeletion(await ended.promise);
    });
    return begun.promise;
  }
}
