// SPDX-License-Identifier: Apache-2.0
/** Evaluates the shipped alert rules on scraped metrics, with Prometheus's own `promtool`. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { isOnPath } from "../failover/server.ts";

export const promtoolMissing = isOnPath("promtool") ? undefined : "promtool is not installed";

const rulesOf = (name: string) =>
  fileURLToPath(new URL(`../../../conf/prometheus/${name}.yml`, import.meta.url));
const RULES = { rocketmq: rulesOf("rmq-alerts"), "rocketmq-controller": rulesOf("rmq-controller-alerts") };
const USED = new Set(Object.values(RULES).flatMap((path) => readFileSync(path, "utf8").match(/\w+/g)));

/** Longer than any rule looks back, and than any rule waits. */
const [BEFORE_MINUTES, AFTER_MINUTES] = [70, 30];

export interface Target {
  readonly job: keyof typeof RULES;
  readonly instance: string;
}

/** Values by series, such as `up{job="rocketmq",instance="127.0.0.1:5557"}`. */
export type Scrape = ReadonlyMap<string, number>;

/** Like Prometheus: adds the target's labels and `up`. */
export async function scrape(targets: readonly Target[], timeoutMs: number): Promise<Scrape> {
  const series = new Map<string, number>();
  for (const { job, instance } of targets) {
    const own = `job="${job}",instance="${instance}"`;
    const text = await fetch(`http://${instance}/metrics`, { signal: AbortSignal.timeout(timeoutMs) })
      .then((response) => response.text(), () => undefined);
    series.set(`up{${own}}`, Number(text !== undefined));
    for (const [, name, labels, value] of text?.matchAll(/^(\w+)\{(.*)\} (\S+)$/gm) ?? []) {
      // The time of a test of rules begins at 0.
      const epoch = name.endsWith("_timestamp_seconds") ? Date.now() / 1000 : 0;
      if (USED.has(name)) series.set(`${name}{${own},${labels}}`, Number(value) - epoch);
    }
  }
  return series;
}

/**
 * Plays `before` for 70 minutes, during which no alert may fire, and then `after` for 30.
 * @param alert must fire in the second part; undefined if none may
 */
export async function assertAlert(directory: string, before: Scrape, after: Scrape, alert?: string) {
  const valuesOf = (series: string) =>
    `${before.has(series) ? before.get(series) + "+0" : "_"}x${
      BEFORE_MINUTES - Number(before.has(series))
    } ` +
    (after.has(series) ? `${after.get(series)}+0x${AFTER_MINUTES}` : "stale");
  const all = [...new Set([...before.keys(), ...after.keys()])];
  const fired = (labels: string, minute: number, names: string[]) => ({
    expr: `group by (alertname) (max_over_time(ALERTS{alertstate="firing"${labels}}[1d]))`,
    eval_time: `${minute}m`,
    exp_samples: names.map((name) => ({ labels: `{alertname="${name}"}`, value: 1 })),
  });
  const end = BEFORE_MINUTES + AFTER_MINUTES;
  const path = join(directory, "rules_test.json");
  writeFileSync(
    path,
    JSON.stringify({
      rule_files: Object.entries(RULES).filter(([job]) => all.some((one) => one.includes(`job="${job}"`)))
        .map(([, file]) => file),
      evaluation_interval: "1m",
      tests: [{
        interval: "1m",
        input_series: all.map((series) => ({ series, values: valuesOf(series) })),
        promql_expr_test: [
          fired("", BEFORE_MINUTES - 1, []),
          alert === undefined ? fired("", end, []) : fired(`,alertname="${alert}"`, end, [alert]),
        ],
      }],
    }),
  );
  await promisify(execFile)("promtool", ["test", "rules", path])
    .catch(({ stdout, stderr }) => assert.fail(`${stdout}${stderr}`));
}
