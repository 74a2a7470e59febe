// SPDX-License-Identifier: Apache-2.0
/**
 * `rmq/standing.json`: what a member of a controlled set tells `rmq store backup`, which reads only files.
 * It is rewritten in place and never synced, so it needs no free space and does not hold up the broker.
 */
import { Buffer } from "node:buffer";
import { constants } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { getLogger } from "@logtape/logtape";
import * as v from "valibot";
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { messageOf } from "../../base/message_of.ts";
import { type ContentOf, OwnFiles, ownPath } from "../files/own_files.ts";
import { isGone, type StoreReader } from "../inspect/reader.ts";

const logger = getLogger(["rmq", "store"]);

const FILE_BYTES = 256;
const UPDATE_MS = 1000;
/** An unchanged standing is written this often, which shows that the broker is alive. */
export const STANDING_RENEW_MS = 10_000;

export type MemberPosition = ContentOf<typeof OwnFiles.standing>;
type Facts = Omit<MemberPosition, "timeMs">;

export class MemberPositionWriter {
  readonly #path: string;
  readonly #facts: () => Facts;
  readonly #timer: Timer;
  #written = { text: "", timeMs: 0 };
  #writing: Promise<void> | undefined;
  #hasFailed = false;

  constructor(storeDirectory: string, clock: Clock, facts: () => Facts) {
    this.#path = ownPath(storeDirectory, OwnFiles.standing);
    this.#facts = facts;
    this.#timer = clock.every(UPDATE_MS, () => this.#update());
    this.#update();
  }

  async stop(): Promise<void> {
    this.#timer.cancel();
    await this.#writing;
  }

  #update(): void {
    const facts = this.#facts();
    const text = JSON.stringify(facts);
    // Readers compare it with their own time, and with that of a file.
    const timeMs = Date.now();
    const isFresh = text === this.#written.text &&
      Math.abs(timeMs - this.#written.timeMs) < STANDING_RENEW_MS;
    if (isFresh || this.#writing !== undefined) return;
    const content = JSON.stringify({ ...facts, timeMs }).padEnd(FILE_BYTES);
    this.#writing = writeFile(this.#path, content, { flag: constants.O_WRONLY | constants.O_CREAT }).then(
      () => {
        this.#written = { text, timeMs };
        this.#hasFailed = false;
      },
      (error) => {
        if (!this.#hasFailed) {
          logger.warn("backups of this member may fail: {error}", {
            error: messageOf(error),
          });
        }
        this.#hasFailed = true;
      },
    ).finally(() => {
      this.#writing = undefined;
    });
  }
}

/** Undefined if the store's last broker wrote none: it is in no controlled set, or is another program. */
export function readStanding(reader: StoreReader, storeDirectory: string): MemberPosition | undefined {
  const read = () => Buffer.from(reader.read(ownPath(storeDirectory, OwnFiles.standing))).toString();
  try {
    let text = read();
    // A read may overlap a write.
    for (let again = read(); again !== text; again = read()) text = again;
    const standing = v.parse(OwnFiles.standing.schema, JSON.parse(text));
    const openedMs = reader.stat(join(storeDirectory, "abort"))?.modifiedMs ?? 0;
    return standing.timeMs >= Math.floor(openedMs) ? standing : undefined;
  } catch (error) {
    if (isGone(error) || error instanceof SyntaxError || v.isValiError(error)) return undefined;
    throw error;
  }
}
