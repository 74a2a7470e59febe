// SPDX-License-Identifier: Apache-2.0
/**
 * `rmq/master.json`: the master's last known addresses. With them, a restarted slave can replicate, and check
 * the master before acting for it, even if no name server lists the master. The file also records divergence,
 * so that a diverged slave serves no consumers after a restart.
 */
import { getLogger } from "@logtape/logtape";
import { decoderOf, OwnFiles } from "../../../store/files/own_files.ts";
import type { JsonFile } from "../../state/json_file.ts";

const logger = getLogger(["rmq", "broker"]);

export interface MasterPlace {
  /** Request address. */
  readonly address: string;
  /** Replication address, if known. */
  readonly haAddress: string | undefined;
}

export class MasterNote {
  readonly #file: JsonFile;
  #place: MasterPlace | undefined;
  #hasOtherLog = false;

  /** @throws ConfigFileError */
  constructor(file: JsonFile) {
    this.#file = file;
    const stored = file.load(decoderOf(OwnFiles.master));
    if (stored?.address) this.#place = { address: stored.address, haAddress: stored.haAddress || undefined };
    this.#hasOtherLog = stored?.hasOtherLog ?? false;
  }

  /** Undefined if no master was ever known. */
  get place(): MasterPlace | undefined {
    return this.#place;
  }

  /** Whether the logs had diverged at the last comparison. */
  get hasOtherLog(): boolean {
    return this.#hasOtherLog;
  }

  /** Best effort: if the write fails, the next start only has to wait for a name server. */
  keep(place: MasterPlace): void {
    if (place.address === this.#place?.address && place.haAddress === this.#place.haAddress) return;
    this.#place = place;
    this.#write();
  }

  /** Records the result of a log comparison. */
  keepOtherLog(hasOtherLog: boolean): void {
    if (hasOtherLog === this.#hasOtherLog) return;
    this.#hasOtherLog = hasOtherLog;
    this.#write();
  }

  #write(): void {
    try {
      this.#file.write({ ...this.#place, hasOtherLog: this.#hasOtherLog });
    } catch (error) {
      logger.warn("can't update rmq/master.json: {error}", { error });
    }
  }
}
