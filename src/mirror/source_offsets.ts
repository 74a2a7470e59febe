// SPDX-License-Identifier: Apache-2.0
/** Tells an rmq source how far its topics are copied, so that "keep until consumed" and the removal of a set wait. */
import { inParallel } from "../base/loop/in_parallel.ts";
import { mirrorOffsetsRequest, type MirrorOffsetsResult } from "../protocol/bodies/topic_storage.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseError } from "../protocol/response_error.ts";
import { type AdminPeer, tryJson } from "../requests/ask.ts";

/** The source may have refused the offsets, or lost them in a failover. */
const REPEAT_MS = 60_000;

export interface CopiedQueue {
  readonly topic: string;
  readonly queueId: number;
  readonly next: number;
}

export class SourceOffsets {
  readonly #source: AdminPeer;
  readonly #target: string;
  readonly #report: (line: string) => void;
  readonly #sent = new Map<string, { offsets: string; isKept: boolean; timeMs: number }>();

  constructor(source: AdminPeer, target: string, report: (line: string) => void) {
    this.#source = source;
    this.#target = target;
    this.#report = report;
  }

  async commit(queues: readonly CopiedQueue[]): Promise<void> {
    const timeMs = performance.now();
    await inParallel([...Map.groupBy(queues, ({ topic }) => topic)], async ([topic, some]) => {
      const offsets = some.map(({ queueId, next }) => `${queueId}:${next}`).join();
      const last = this.#sent.get(topic);
      const isDue = last === undefined || timeMs - last.timeMs >= REPEAT_MS ||
        (last.isKept && last.offsets !== offsets);
      if (isDue) this.#sent.set(topic, { offsets, timeMs, isKept: await this.#send(topic, offsets) });
    });
  }

  async remove(queues: readonly CopiedQueue[]): Promise<void> {
    await inParallel([...new Set(queues.map(({ topic }) => topic))], (topic) => this.#send(topic, undefined));
  }

  /** A refusal is no reason to stop copying. @returns whether the source keeps the offsets */
  async #send(topic: string, offsets: string | undefined): Promise<boolean> {
    const fields = mirrorOffsetsRequest.encode({ target: this.#target, topic, offsets });
    try {
      return (await tryJson<MirrorOffsetsResult>(this.#source, RequestCode.SET_MIRROR_OFFSETS, fields))
        ?.isKept ?? false;
    } catch (error) {
      if (!(error instanceof ResponseError)) throw error;
      this.#report(`the source has refused the mirror's offsets in ${topic}: ${error.message}`);
      return false;
    }
  }
}
