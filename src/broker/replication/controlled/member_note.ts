// SPDX-License-Identifier: Apache-2.0
/** `rmq/member.json`: what a member must remember about itself across restarts. */
import { type ContentOf, decoderOf, OwnFiles } from "../../../store/files/own_files.ts";
import type { JsonFile } from "../../state/json_file.ts";

type Content = ContentOf<typeof OwnFiles.member>;

export interface StartFacts {
  /** Undefined if the system has none. */
  readonly bootId: string | undefined;
  /** The last run acknowledged bytes that it had not flushed, and did not stop cleanly. */
  readonly hadUnflushed: boolean;
  /** The broker has an id but no epochs, so its log may have been removed. */
  readonly lacksEpochs: boolean;
  /** See `MessageStore.hasLostEnd`. */
  readonly hasLostEnd?: boolean;
}

export class MemberNote {
  readonly #file: JsonFile;
  #content: Content;

  /** Only a reboot loses unflushed bytes; those of a killed process stay in the page cache. @throws ConfigFileError */
  constructor(file: JsonFile, { bootId, hadUnflushed, lacksEpochs, hasLostEnd }: StartFacts) {
    this.#file = file;
    const stored = file.load(decoderOf(OwnFiles.member));
    const wasRebooted = bootId === undefined || bootId !== stored?.bootId;
    const mayLackEnd = (stored?.mayLackEnd ?? false) || lacksEpochs || hasLostEnd ||
      (hadUnflushed && wasRebooted);
    this.#content = {
      bootId,
      mayLackEnd,
      masterEpoch: stored?.masterEpoch ?? 0,
      lacksUntilMs: stored?.lacksUntilMs ?? 0,
      isIntact: (stored?.isIntact ?? false) && !mayLackEnd,
      memberIds: stored?.memberIds ?? [],
    };
    if (wasRebooted || mayLackEnd !== stored?.mayLackEnd) this.#save({});
  }

  /** The log may lack messages that this member once reported. */
  get mayLackEnd(): boolean {
    return this.#content.mayLackEnd;
  }

  /** The last epoch in which this broker was master; 0 if none. A cut can remove it from the epoch file. */
  get masterEpoch(): number {
    return this.#content.masterEpoch;
  }

  /** Until this time, the log lacks messages that a full disk made this member delete early. */
  get lacksUntilMs(): number {
    return this.#content.lacksUntilMs;
  }

  /** This member has lost nothing since it was last in sync. Unlike the doubt of `mayLackEnd`, no wait restores it. */
  get isIntact(): boolean {
    return this.#content.isIntact;
  }

  /** The members of the set, for a controller that has lost its record. */
  get memberIds(): readonly number[] {
    return this.#content.memberIds;
  }

  /** @throws ResponseError if the write fails */
  noteMembers(ids: readonly number[]): void {
    const memberIds = [...new Set(ids)].sort((a, b) => a - b);
    if (memberIds.join() !== this.memberIds.join()) this.#save({ memberIds });
  }

  /** @throws ResponseError if the write fails */
  noteInSync(): void {
    if (!this.isIntact) this.#save({ isIntact: true });
  }

  /** @throws ResponseError if the write fails */
  noteEarlyDeletion(lacksUntilMs: number): void {
    this.#save({ lacksUntilMs });
  }

  /** @throws ResponseError if the write fails */
  clearDoubt(): void {
    this.#save({ mayLackEnd: false });
  }

  /** A master's log is complete by definition. @throws ResponseError if the write fails */
  beginAsMaster(masterEpoch: number): void {
    this.#save({ masterEpoch, mayLackEnd: false, isIntact: true });
  }

  #save(changes: Partial<Content>): void {
    const content = { ...this.#content, ...changes };
    this.#file.write(content);
    this.#content = content;
  }
}
