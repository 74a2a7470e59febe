// SPDX-License-Identifier: Apache-2.0
/** Scrapes a broker's metrics and reads them with an independent parser of the Prometheus format. */
import assert from "node:assert/strict";
import parsePrometheus from "parse-prometheus-text-format";
import type { TestCluster } from "./cluster.ts";

export interface Metric {
  name: string;
  type: string;
  metrics: { value?: string; labels?: Record<string, string> }[];
}

/** Metrics by name. */
export async function page(cluster: TestCluster, path = "/metrics"): Promise<Map<string, Metric>> {
  const response = await fetch(`http://127.0.0.1:${cluster.broker.metricsPort}${path}`);
  assert.match(response.headers.get("content-type")!, /^text\/plain; version=0\.0\.4/);
  const metrics = parsePrometheus(await response.text()) as Metric[];
  return new Map(metrics.map((metric) => [metric.name, metric]));
}

/** The only sample of a metric with these labels. */
export function sample(metrics: Map<string, Metric>, name: string, labels: Record<string, string> = {}) {
  const found =
    metrics.get(name)?.metrics.filter((one) =>
      Object.entries(labels).every(([key, value]) => one.labels?.[key] === value)
    ) ?? [];
  assert.equal(found.length, 1, `${found.length} samples of ${name} ${JSON.stringify(labels)}`);
  return found[0];
}

/** Scrapes until the page meets the condition, or returns the last page after ten seconds. */
export async function pageWhen(
  cluster: TestCluster,
  isRight: (metrics: Map<string, Metric>) => boolean,
): Promise<Map<string, Metric>> {
  const deadline = Date.now() + 10_000;
  const isRightYet = (metrics: Map<string, Metric>) => {
    try {
      return isRight(metrics);
    } catch {
      return false; // a required sample is still missing
    }
  };
  for (;;) {
    const metrics = await page(cluster);
    if (isRightYet(metrics) || Date.now() > deadline) return metrics;
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}
