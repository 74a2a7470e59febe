// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { nextUrgentTurn, Slices } from "../../base/loop/slices.ts";
import type { Family, Labels } from "../../base/metric_family.ts";

const logger = getLogger(["rmq", "broker"]);

export interface PageOptions {
  /** Iterated for each scrape. */
  families: Iterable<Family>;
  /** The labels of every sample. */
  labels: Labels;
  /** Limit per family. Without it, names chosen by clients could exhaust the collector's memory. */
  maxSamples: number;
  clock: Pick<Clock, "monotonicMs">;
}

/** Samples rendered at a time. */
const PIECE_LENGTH = 200;

interface Value {
  readonly labels: Record<string, string | number>;
  readonly value: number;
  readonly metricName: string;
}

/** The text that Prometheus reads. */
export interface MetricsPage {
  contentType: string;
  text(): Promise<string>;
}

/** Renders families on demand. prom-client is imported lazily because most brokers export no metrics. */
export async function metricsPage(
  { families, labels, maxSamples, clock }: PageOptions,
): Promise<MetricsPage> {
  const { Registry } = await import("prom-client");
  const registry = new Registry();
  registry.setDefaultLabels(labels);
  /** The samples that prom-client renders next. */
  let values: Value[] = [];
  const register = ({ name, help, type }: Family) => {
    const get = () => ({ name, help, type, aggregator: "omit", values });
    // The shape that prom-client's registry uses for metrics of other processes.
    registry.registerMetric(
      { name, help, type, get } as unknown as Parameters<typeof registry.registerMetric>[0],
    );
  };
  const text = async () => {
    const page = {};
    // Rendering thousands of topics and groups takes long, so yield regularly.
    const slices = new Slices(clock);
    const texts: string[] = [];
    for (const family of families) {
      if (registry.getSingleMetric(family.name) === undefined) register(family);
      const pieces: string[] = [];
      for (const piece of piecesOf(family, page, maxSamples, slices)) {
        values = piece;
        const lines = await registry.getSingleMetricAsString(family.name);
        pieces.push(pieces.length === 0 ? lines : withoutHeading(lines));
        if (slices.isOver) await slices.pause(nextUrgentTurn);
      }
      texts.push(pieces.join("\n"));
    }
    return `${texts.join("\n\n")}\n`;
  };
  return { contentType: registry.contentType, text };
}

/** Yields at least one piece, which may be empty. */
function* piecesOf(
  family: Family,
  page: object,
  maxSamples: number,
  slices: Slices,
): Generator<Value[]> {
  let values: Value[] = [];
  let count = 0;
  try {
    for (const { labels, value, suffix = "" } of family.samples(page)) {
      if (count >= maxSamples) break;
      if (Number.isNaN(value)) continue;
      count++;
      values.push({ labels: { ...labels }, value, metricName: family.name + suffix });
      if (values.length < PIECE_LENGTH && !slices.isOver) continue;
      yield values;
      values = [];
    }
  } catch (error) {
    logger.error("the metric {name} can't be collected: {error}", { name: family.name, error });
  }
  if (values.length > 0 || count === 0) yield values;
}

/** Strips the HELP and TYPE lines. */
function withoutHeading(lines: string): string {
  return lines.slice(lines.indexOf("\n", lines.indexOf("\n") + 1) + 1);
}
