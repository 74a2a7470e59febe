// SPDX-License-Identifier: Apache-2.0
/** The shipped alert rules, on the metrics of a mirror's target. */
import { LinkApi, mirrorLinks } from "../../../src/requests/mirrors.ts";
import { testUnless } from "../../harness/skips.ts";
import { assertAlert, promtoolMissing, scrape } from "../../system/health/alerts.ts";
import { twoSites } from "./sites.ts";

testUnless(promtoolMissing)("alerts tell of a mirror that is behind, and of missed messages", async () => {
  await using sites = await twoSites({
    westPairs: ["metricsExporterType=PROM", "metricsPromExporterHost=127.0.0.1", "metricsPromExporterPort=0"],
  });
  const { west, mirrors } = sites;
  const instance = `127.0.0.1:${west.members[0].broker!.metricsPort}`;
  const ofMirror = async () =>
    new Map(
      [...await scrape([{ job: "rocketmq", instance }], 60_000)].filter(([name]) => /^rmq_mirror/.test(name)),
    );
  const directory = mirrors.environment.XDG_CONFIG_HOME;
  await mirrors.copy("orders");
  const healthy = await ofMirror();

  // The test takes the mirror's place, in order not to wait for minutes.
  const [link] = (await mirrorLinks(west.master()))!;
  const api = new LinkApi(west.master(), link, "test");
  await api.claim({ ...link, isForced: true });
  const completeMs = Date.now() - 120_000;
  await api.update({
    action: "checkpoint",
    groups: [],
    completeMs,
    progress: link.progress!,
    sourceSets: [],
  });
  await assertAlert(directory, healthy, await ofMirror(), "RmqMirrorFallsBehind");

  const gap = { topic: "orders", queueId: 0, from: 0, next: 3, missedCount: 3, isRewind: false, delayMs: 0 };
  await api.append({ ...gap, lastOffset: undefined, lastBornMs: 0, lastBodyCrc: 0, lastStoreMs: 0 });
  await assertAlert(directory, healthy, await ofMirror(), "RmqMirrorMissedMessages");

  await mirrors.json("cutover", ["--source-lost", "--yes"]);
  const afterCutover = await ofMirror();
  await assertAlert(directory, afterCutover, afterCutover);
});
