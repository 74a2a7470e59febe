// SPDX-License-Identifier: Apache-2.0
/** What must hold for each way to break a cluster: `rmq doctor`, the console and the alerts all tell. */
import assert from "node:assert/strict";
import { openConsole } from "../../../src/cli/server/console.ts";
import { Visitor } from "../../unit/console/scene.ts";
import { type Skip, testUnless } from "../../harness/skips.ts";
import { sparingly } from "../../harness/until.ts";
import { assertAlert, promtoolMissing, type Scrape, scrape } from "./alerts.ts";
import { Site } from "./site.ts";

export interface Expected {
  /** The codes of all the problems that doctor finds, the headline first. */
  readonly codes: readonly string[];
  /** What doctor and the console say, all findings joined. */
  readonly cause: RegExp;
  readonly remedy: RegExp;
  readonly alert: string;
  readonly skip?: Skip;
}

interface Check {
  readonly code: string;
  readonly state: string;
  readonly check: string;
  readonly finding: string;
  readonly advice: string | null;
}

export async function doctor(site: Site): Promise<{ status: number; checks: Check[] }> {
  const { status, out, err } = await site.rmq.run(["doctor", "--json", ...site.arguments]);
  assert.equal(err, "");
  return { status, checks: JSON.parse(out).checks };
}

/** Waits until doctor finds exactly these problems. */
export async function problems(site: Site, ...codes: string[]): Promise<Check[]> {
  let [status, found] = [0, [] as Check[]];
  const wanted = codes.toSorted().join();
  await sparingly(async () => {
    const result = await doctor(site);
    [status, found] = [result.status, result.checks.filter(({ state }) => state === "problem")];
    return found.map(({ code }) => code).sort().join() === wanted;
  }).catch(() => assert.fail(`wanted [${wanted}], found ${JSON.stringify(found, null, 1)}`));
  assert.equal(status, codes.length === 0 ? 0 : 1);
  return found.sort((a, b) => codes.indexOf(a.code) - codes.indexOf(b.code));
}

/** A console that opens only now, and so has not seen what happened. */
export async function visitConsole(site: Site): Promise<Visitor> {
  const opened = await openConsole(site.connection, {
    port: 0,
    bindAddress: "127.0.0.1",
    isReadOnly: false,
    roundMs: 100,
  });
  site.defer(() => opened.stop());
  const visitor = new Visitor(opened.url);
  if (site.access.credentials !== undefined) await visitor.logIn(site.access.credentials);
  return visitor;
}

/** @param run builds a cluster, awaits `isHealthy`, and then breaks it */
export function fault(
  name: string,
  expected: Expected,
  run: (site: Site, isHealthy: () => Promise<void>) => Promise<unknown>,
): void {
  const { codes, cause, remedy, alert, skip } = expected;
  testUnless(skip, promtoolMissing)(name, { timeout: 240_000 }, () =>
    Site.with(async (site) => {
      let before!: Scrape;
      await run(site, async () => {
        before = await healthyScrape(site);
      });

      const found = await problems(site, ...codes);
      assert.match(found.map(({ check, finding }) => `${check}: ${finding}`).join(" "), cause);
      assert.match(found.map(({ advice }) => advice).join(" "), remedy);

      const visitor = await visitConsole(site);
      let cards: string[] = [];
      await sparingly(async () => {
        cards = (await visitor.get("/")).html.match(/<div class="notice bad">.*?<\/div>/gs) ?? [];
        return cards.length === 1 && cause.test(textOf(cards[0]));
      }).catch(() =>
        assert.fail(`wanted one card with ${cause}, found ${JSON.stringify(cards.map(textOf))}`)
      );

      await untilAlert(site, before, alert);
    }));
}

/** Waits until the cluster is healthy, and returns its metrics. */
export async function healthyScrape(site: Site): Promise<Scrape> {
  await problems(site);
  let series!: Scrape;
  await sparingly(async () => !isInTransit(series = await scrape(site.targets, site.access.timeoutMs)));
  return series;
}

export async function untilAlert(site: Site, before: Scrape, alert: string): Promise<void> {
  const fires = async () =>
    assertAlert(site.directory, before, await scrape(site.targets, site.access.timeoutMs), alert);
  await sparingly(() => fires().then(() => true, () => false)).catch(fires);
}

/** A slave connects, a broker registers and a controller's metrics follow a moment after a start. */
function isInTransit(series: Scrape): boolean {
  const valuesOf = (name: string) =>
    [...series].filter(([one]) => one.startsWith(`${name}{`)).map(([, value]) => value);
  const flags = [
    "rmq_slave_following",
    "rmq_ready",
    "rmq_name_servers_registered",
    "rmq_member_controller_reachable",
  ];
  const [inSyncCount = 0] = valuesOf("rmq_controller_set_members_in_sync");
  return flags.flatMap(valuesOf).includes(0) ||
    inSyncCount !== valuesOf("rmq_member_controller_reachable").length;
}

function textOf(html: string): string {
  return html.replace(/<\/?code>/g, "`").replace(/<small>.*?<\/small>/gs, " ").replace(/<[^>]*>/g, "")
    .replaceAll("&#39;", "'").replaceAll("&quot;", '"');
}
