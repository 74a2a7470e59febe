// SPDX-License-Identifier: Apache-2.0
/**
 * Pushes metrics by OTLP over gRPC. Nothing is queued: a push that fails is dropped, and the next one carries
 * the totals. [RMQ BrokerMetricsManager, OTLP_GRPC]
 */
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../../../base/loop/clock.ts";
import { messageOf } from "../../../base/message_of.ts";
import { Slices } from "../../../base/loop/slices.ts";
import type { Family } from "../../../base/metric_family.ts";
import type { PageOptions } from "../page.ts";
import { Collector, type CollectorOptions } from "./collector.ts";
import { Deltas, type Point, pointsOf } from "./points.ts";
import { ExportRequest, rejectionOf } from "./request.ts";

const logger = getLogger(["rmq", "broker"]);

export interface PushOptions extends PageOptions, CollectorOptions {
  readonly clock: Clock;
  readonly intervalMs: number;
  /** Per request. Collectors reject requests above 4 MiB by default. */
  readonly maxPoints: number;
  readonly inDelta: boolean;
}

export class MetricsPush {
  readonly #options: PushOptions;
  readonly #startMs: number;
  readonly #timer: Timer;
  readonly #deltas = new Deltas();
  #pushing: Promise<void> | undefined;
  #isFailing = false;

  constructor(options: PushOptions) {
    this.#options = options;
    this.#startMs = options.clock.nowMs();
    this.#timer = options.clock.every(options.intervalMs, () => void this.push());
  }

  /** Joins a push that is under way. Never rejects. */
  push(): Promise<void> {
    this.#pushing ??= this.#pushAll().catch(messageOf).then((problem) => {
      this.#pushing = undefined;
      this.#report(problem);
    });
    return this.#pushing;
  }

  /** Pushes the final totals. */
  async stop(): Promise<void> {
    this.#timer.cancel();
    const wasPushing = this.#pushing !== undefined;
    await this.#pushing;
    // Don't wait for a second timeout.
    if (!(wasPushing && this.#isFailing)) await this.push();
  }

  /** @returns why the collector rejected some points, if it did */
  async #pushAll(): Promise<string | undefined> {
    const { families, labels, clock, maxPoints, inDelta } = this.#options;
    const [page, nowMs, slices] = [{}, clock.nowMs(), new Slices(clock)];
    const collector = new Collector(this.#options);
    let request = new ExportRequest({ labels, nowMs, inDelta });
    const commits: (() => void)[] = [];
    let rejection: string | undefined;
    const send = async () => {
      const response = await collector.export(request.finish());
      for (const commit of commits.splice(0)) commit();
      rejection ??= rejectionOf(response);
      request = new ExportRequest({ labels, nowMs, inDelta });
    };
    try {
      for (const family of families) {
        for (const total of this.#pointsOf(family, page)) {
          if (inDelta && family.type !== "gauge") {
            const [delta, commit] = this.#deltas.of(family.name, total, nowMs);
            request.add(family, delta);
            commits.push(commit);
          } else request.add(family, total);
          if (request.pointCount >= maxPoints) await slices.pause(send);
          else if (slices.isOver) await slices.pause();
        }
      }
      if (request.pointCount > 0) await send();
    } finally {
      collector.close();
    }
    this.#deltas.endRound();
    return rejection;
  }

  *#pointsOf(family: Family, page: object): Generator<Point> {
    let count = 0;
    try {
      for (const point of pointsOf(family.samples(page), this.#startMs)) {
        if (count++ >= this.#options.maxSamples) return;
        yield point;
      }
    } catch (error) {
      logger.error("the metric {name} can't be collected: {error}", { name: family.name, error });
    }
  }

  /** Logs one line when pushes start to fail, and one when they succeed again. */
  #report(problem: string | undefined): void {
    if (this.#isFailing === (problem !== undefined)) return;
    this.#isFailing = !this.#isFailing;
    const { origin } = this.#options;
    if (problem === undefined) logger.info("metrics are pushed to {origin} again", { origin });
    else logger.warn("metrics can't be pushed to {origin}, will retry: {problem}", { origin, problem });
  }
}
