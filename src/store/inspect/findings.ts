// SPDX-License-Identifier: Apache-2.0
/** The findings of `rmq store verify`. Severity `wrong` needs an operator's action; a `note` does not. */

export type Severity = "wrong" | "note";

interface KindText {
  readonly severity: Severity;
  readonly means: string;
  readonly todo: string;
}

const REPAIR = "Stop the broker, then run `rmq store verify DIR --repair` to rebuild it from the log.";
const SAVE_LOG =
  "Copy the log before starting a broker. If possible, restore the file from a slave or a backup.";
const IN_RECOVERY =
  "If recovery reaches this offset, rmq refuses to start or truncates the log; Apache truncates it.";

const KINDS = {
  LOG_FILE_MISSING: {
    severity: "wrong",
    means: "The messages of the missing file are lost. rmq does not start with a gap in the log.",
    todo: "Restore the file from a slave or a backup. Failing that, move away the files before the gap.",
  },
  LOG_FILE_SIZE: {
    severity: "wrong",
    means: "Apache does not start with log files of different sizes; rmq only extends a short last file.",
    todo: "If a copy was truncated, copy it again. If mappedFileSizeCommitLog was changed, change it back.",
  },
  LOG_FILE_NAME: {
    severity: "wrong",
    means: "Brokers find messages only in a log file that is named after the offset of its first byte.",
    todo: "Restore the file's original name, or move it out of the store.",
  },
  FOREIGN_FILE: {
    severity: "wrong",
    means: "Apache does not start with an unknown file in this directory; rmq ignores it.",
    todo: "Move it out of the store.",
  },
  STRAY_FILE: {
    severity: "note",
    means: "The file is not part of the store; brokers ignore it.",
    todo: "Remove it if it is not needed.",
  },
  EMPTY_FILE: {
    severity: "note",
    means: "A crash interrupted the file's creation; the next start removes it.",
    todo: "None needed.",
  },
  RECORD_DAMAGED: {
    severity: "wrong",
    means: `The messages that were stored here are unreadable. ${IN_RECOVERY}`,
    todo: SAVE_LOG,
  },
  RECORD_CRC: {
    severity: "wrong",
    means: `The body is corrupt; clients reject it. ${IN_RECOVERY}`,
    todo: SAVE_LOG,
  },
  RECORD_PROPERTIES_CRC: {
    severity: "wrong",
    means: "A field other than the body may be corrupt.",
    todo: SAVE_LOG,
  },
  RECORD_FIELDS: {
    severity: "wrong",
    means: "The record is intact, but consumers may fail to receive or decode it.",
    todo: "Inspect it with `rmq store dump DIR --from OFFSET --limit 1 --body`, and check its producer.",
  },
  STORE_TIME_BACK: {
    severity: "wrong",
    means: "The clock was set back. Searches and offset resets by time may miss nearby messages.",
    todo: "Keep the clock from going backwards. The problem ends when the log file expires.",
  },
  BLANK_SIZE: {
    severity: "wrong",
    means: "The filler at the end of the file has the wrong length. Brokers continue in the next file.",
    todo: "Check the disk for errors.",
  },
  BEHIND_END: {
    severity: "wrong",
    means: "Invalid data follows the last message. rmq zeroes it at startup; Apache overwrites it over time.",
    todo: "Start the broker. If the machine did not crash, check the disk for errors.",
  },
  TORN_END: {
    severity: "note",
    means: "The last write before an unclean shutdown is incomplete, and was not acknowledged as durable.",
    todo: "None: the next start truncates it.",
  },
  QUEUE_OFFSET_GAP: {
    severity: "wrong",
    means: "The messages with these queue offsets are lost. Consumers skip them.",
    todo: "See the other findings for this part of the log. A slave or a backup may have the messages.",
  },
  QUEUE_OFFSET_WRONG: {
    severity: "wrong",
    means: "The message's queue offset is invalid or already taken, so consumers do not receive it.",
    todo: "Inspect it with `rmq store dump DIR --from OFFSET --limit 1 --body`, and resend it if needed.",
  },
  QUEUE_RESTARTED: {
    severity: "note",
    means: "The topic was deleted and recreated; its earlier messages expire with their log files.",
    todo: "None needed.",
  },
  TOPIC_DELETED: {
    severity: "note",
    means: "The topic was deleted; its messages expire with their log files.",
    todo: "None needed.",
  },
  QUEUE_FILES: {
    severity: "wrong",
    means: "A broker fails to start, or does not find this queue's messages.",
    todo: REPAIR,
  },
  QUEUE_KIND: {
    severity: "wrong",
    means: "Apache does not start. rmq rebuilds the topic's queues from the log at startup.",
    todo: "Start rmq's broker once, or remove this directory.",
  },
  QUEUE_ENTRY_WRONG: {
    severity: "wrong",
    means: "Consumers receive no message, or the wrong message, at this offset.",
    todo: REPAIR,
  },
  QUEUE_ENTRY_BEHIND_END: {
    severity: "wrong",
    means: "The queue points past the end of the log: the log was truncated, or is from another store.",
    todo: "If the log is a copy, check that it is complete. --repair or the next start truncates the queue.",
  },
  QUEUE_ENTRY_MISSING: {
    severity: "wrong",
    means: "Messages in the log are missing from the queue, so consumers do not receive them.",
    todo: REPAIR,
  },
  QUEUE_BEHIND_LOG: {
    severity: "note",
    means: "The last messages are not in their queue yet.",
    todo: "None: a running broker adds them within about a second; otherwise the next start does.",
  },
  QUEUE_AHEAD_OF_LOG: {
    severity: "note",
    means: "The end of the log was lost in an unclean shutdown, such as a power failure.",
    todo: "None: the next start truncates the queue.",
  },
  QUEUE_TORN: {
    severity: "note",
    means: "These entries were not flushed before an unclean shutdown.",
    todo: "None: the next start rebuilds this part of the queue.",
  },
  INDEX_UNFINISHED: {
    severity: "note",
    means: "After an unclean shutdown, the next start removes the file and indexes only what it replays.",
    todo: "For a complete index, run `rmq store verify DIR --repair --all` before the next start.",
  },
  INDEX_FILE: {
    severity: "wrong",
    means: "Queries by key miss this file's messages; a broker renames the file or fails to start.",
    todo: REPAIR,
  },
  INDEX_ENTRY_WRONG: {
    severity: "wrong",
    means: "A query by key leads to an offset that holds no message with this key.",
    todo: REPAIR,
  },
  INDEX_KEY_MISSING: {
    severity: "wrong",
    means: "The message is not found by its key.",
    todo: REPAIR,
  },
  INDEX_CHAIN: {
    severity: "wrong",
    means: "The hash table does not lead to all entries: some messages are not found by key.",
    todo: REPAIR,
  },
  INDEX_INCOMPLETE: {
    severity: "note",
    means: "Queries by key miss these messages. This is normal after a crash or with messageIndexEnable off.",
    todo: "None. --repair --all indexes all messages (add --configFile if no index file exists).",
  },
  CONSUMER_OFFSET_AHEAD: {
    severity: "wrong",
    means: "The group will miss messages up to its offset. rmq corrects this at startup; Apache does not.",
    todo: "Start rmq, or reset the group: `mqadmin resetOffsetByTime`.",
  },
  CONSUMER_OFFSET_BEHIND: {
    severity: "note",
    means: "Messages expired before the group consumed them; it resumes at the start of the queue.",
    todo: "None, if the group is no longer in use.",
  },
  CONSUMER_OFFSET_NO_QUEUE: {
    severity: "note",
    means: "The queue has no files: its topic was deleted, or it never held a message.",
    todo: "If you recreate the topic, reset the group, or it may skip the first messages.",
  },
  DELAY_OFFSET_AHEAD: {
    severity: "wrong",
    means: "Delayed messages up to this offset would be skipped. Brokers correct the offset at startup.",
    todo: "Start the broker, then check that delayed messages arrive.",
  },
  DELAY_OFFSET_BEHIND: {
    severity: "note",
    means: "Delayed messages expired before they were delivered.",
    todo: "The messages cannot be recovered; find out why delivery stalled.",
  },
  CONFIG_UNREADABLE: {
    severity: "wrong",
    means: "The .bak is unreadable too. rmq does not start; Apache deletes the file and may fail to start.",
    todo: "Fix either file by hand, or restore it from a backup, before starting a broker.",
  },
  CONFIG_FROM_BACKUP: {
    severity: "wrong",
    means: "The file is unreadable, so brokers use its older .bak.",
    todo: "Check what the .bak lacks. Copy the broken file if you need it: the next change overwrites it.",
  },
  CONFIG_ONLY_BACKUP: {
    severity: "note",
    means: "A broker stopped while writing the file; brokers use the .bak.",
    todo: "None needed.",
  },
  CONFIG_BACKUP_UNREADABLE: {
    severity: "note",
    means: "The file is intact, but its .bak is unusable.",
    todo: "None: the next change writes both.",
  },
  JOURNAL_UNREADABLE: {
    severity: "wrong",
    means: "The last changes to groups or consumer offsets exist only in the journal. rmq does not start.",
    todo: "Restore the files from a backup, or move them away, then check your groups and their offsets.",
  },
  TOPICS_JOURNAL_UNREADABLE: {
    severity: "wrong",
    means: "Topics created just before a crash exist only in the journal. rmq does not start.",
    todo: "Restore the files from a backup, or move them away and recreate the topics topics.json lacks.",
  },
  CHECKPOINT_VALUE: {
    severity: "wrong",
    means: "After a crash a broker would check the wrong part of the log, or all of it.",
    todo: "Remove the file while no broker runs: the next start after a crash then checks the whole log.",
  },
  CHECKPOINT_AHEAD: {
    severity: "wrong",
    means: "The end of the log is lost, including messages that had been flushed.",
    todo: "If the log is a copy, check that it is complete. A slave or a backup may have the rest.",
  },
  CHECKPOINT_MISSING: {
    severity: "note",
    means: "After a crash a broker checks the whole log.",
    todo: "None: the broker creates it.",
  },
  REPAIR_INTERRUPTED: {
    severity: "wrong",
    means: "A repair was interrupted; some queues or the index may be missing.",
    todo: "Run `rmq store verify DIR --repair` again before a broker starts.",
  },
  UNREADABLE: {
    severity: "wrong",
    means: "The data could not be read, so it was not checked.",
    todo: "Check the file's permissions, and check the disk for errors.",
  },
} as const satisfies Record<string, KindText>;

export type Kind = keyof typeof KINDS;

/** All occurrences of one kind in one file or queue. */
export interface Finding {
  readonly severity: Severity;
  readonly kind: Kind;
  /** A file or a directory. */
  readonly file: string;
  /** Byte position; undefined if the finding concerns the whole file. */
  readonly position: number | undefined;
  /** Describes the first occurrence. */
  readonly what: string;
  readonly means: string;
  readonly todo: string;
  readonly count: number;
  /** Describes the last occurrence; undefined if there is only one. */
  readonly last: string | undefined;
}

/** Further findings are only counted. */
const MAX_LISTED: Readonly<Record<Severity, number>> = { wrong: 1000, note: 200 };

export interface FindingPlace {
  readonly file: string;
  readonly position?: number;
  /** Key for grouping findings; defaults to the file. */
  readonly within?: string;
}

/** Collects findings, one per kind and file. */
export class Findings {
  #byPlace = new Map<string, { -readonly [K in keyof Finding]: Finding[K] }>();
  #listed: Record<Severity, number> = { wrong: 0, note: 0 };
  #unlisted: Record<Severity, number> = { wrong: 0, note: 0 };

  add(kind: Kind, place: FindingPlace, what: string): void {
    const key = `${kind} ${place.within ?? place.file}`;
    const known = this.#byPlace.get(key);
    if (known !== undefined) {
      known.count++;
      known.last = what;
      return;
    }
    const text: KindText = KINDS[kind];
    if (this.#listed[text.severity] >= MAX_LISTED[text.severity]) {
      this.#unlisted[text.severity]++;
      return;
    }
    this.#listed[text.severity]++;
    this.#byPlace.set(key, {
      ...text,
      kind,
      file: place.file,
      position: place.position,
      what,
      count: 1,
      last: undefined,
    });
  }

  /** Problems before notes, grouped by kind, the log before derived data. */
  get list(): Finding[] {
    const order = Object.keys(KINDS);
    const all = [...this.#byPlace.values()].sort((a, b) => order.indexOf(a.kind) - order.indexOf(b.kind));
    return [
      ...all.filter((one) => one.severity === "wrong"),
      ...all.filter((one) => one.severity === "note"),
    ];
  }

  get wrongCount(): number {
    return this.#listed.wrong + this.#unlisted.wrong;
  }

  /** Found, but not in the list. */
  get unlistedCount(): number {
    return this.#unlisted.wrong + this.#unlisted.note;
  }
}
