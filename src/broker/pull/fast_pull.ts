// SPDX-License-Identifier: Apache-2.0
/**
 * The fast path of a pull that finds messages. It spares the parsing of the header and the ordinary access
 * check. The rules and the read are those of every pull, so nothing here can be stale.
 * A pull that turns out to wait or to fail is handed over to the ordinary path, which tracks and answers it.
 */
import { commandOf, type FastPath, type FastPeer, type FastRequest } from "../../remoting/fast_path.ts";
import { PullScan } from "../../remoting/pull_scan.ts";
import { LATER } from "../../remoting/request.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import type { ReadableQueues } from "../../store/types.ts";
import { type Call, RequestCall } from "../call.ts";
import { encodePullResult, type PullOperation, type PullResult } from "./pull_message.ts";

export interface FastPullOptions {
  pull: PullOperation;
  store: Pick<ReadableQueues, "maxOffset">;
  /** The queues of a static topic may be logical ones. */
  isStatic(topic: string): boolean;
}

export function fastPulls(options: FastPullOptions): FastPath[] {
  const scan = new PullScan();
  return [RequestCode.PULL_MESSAGE, RequestCode.LITE_PULL_MESSAGE].map((requestCode) => ({
    requestCode,
    readPull({ code, bytes, headerStart, headerEnd }) {
      if (!scan.read(code, bytes, headerStart, headerEnd)) return undefined;
      const { topic, queueId, queueOffset } = scan.query;
      return !options.isStatic(topic) && queueOffset < options.store.maxOffset(topic, queueId)
        ? scan
        : undefined;
    },
    serve(request) {
      const call = new FastPull(request, scan.opaque);
      options.pull(scan.query, call, requestCode === RequestCode.LITE_PULL_MESSAGE);
      call.leaveFastPath();
      return true;
    },
  }));
}

class FastPull implements Call<PullResult> {
  readonly connection: FastPeer;
  readonly user: string | undefined;
  readonly #opaque: number;
  readonly #startMs: number;
  /** Undefined once the pull is answered or handed over. */
  #request: FastRequest | undefined;
  /** Stays undefined if the ordinary path has refused the pull. */
  #ordinary: Call<PullResult> | undefined;

  constructor(request: FastRequest, opaque: number) {
    this.connection = request.peer;
    this.user = request.user;
    this.#opaque = opaque;
    this.#startMs = request.observer === undefined ? 0 : performance.now();
    this.#request = request;
  }

  answer(result: PullResult): void {
    const request = this.#request;
    if (request === undefined) return this.#ordinary?.answer(result);
    this.#request = undefined;
    const { code: requestCode, observer } = request;
    this.connection.respond(commandOf(requestCode, this.#opaque), encodePullResult(result));
    if (observer === undefined) return;
    const ms = performance.now() - this.#startMs;
    observer({ requestCode, responseCode: result.code, isOneway: false, wasHeld: false, ms });
  }

  fail(error: unknown): void {
    this.leaveFastPath();
    this.#ordinary?.fail(error);
  }

  release(): void {
    this.leaveFastPath();
    this.#ordinary?.release();
  }

  unwatch(): void {
    this.leaveFastPath();
    this.#ordinary?.unwatch?.();
  }

  /** Hands the pull over, unless it is answered. */
  leaveFastPath(): void {
    const request = this.#request;
    if (request === undefined) return;
    this.#request = undefined;
    request.handOver((ordinary) => {
      this.#ordinary = new RequestCall(ordinary, encodePullResult);
      return LATER;
    });
  }
}
