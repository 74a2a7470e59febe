// SPDX-License-Identifier: Apache-2.0
import { setTimeout } from "node:timers/promises";
import type { Cluster } from "../../../admin/cluster.ts";
import { clusterChecks } from "../../../admin/checks/cluster_checks.ts";
import { describeClusterFinding } from "../../../admin/checks/cluster_findings.ts";
import type { Context } from "../command.ts";
import { checksOf, printChecks } from "../doctor/report.ts";
import { clusterSecurity } from "../doctor/security.ts";
import { describeSecurityFinding } from "../doctor/security_findings.ts";
import { describeProbeFinding } from "../probe/findings.ts";
import { probeFindings } from "../probe/probe.ts";
import { asAdministrator } from "../../../deploy/administrator.ts";
import type { Site } from "../../../deploy/site.ts";

/** Controllers ask the members of etcd every 10 s. */
const ETCD_SURVEY_MS = 13_000;

/** Prints what `rmq doctor --probe` finds in the cluster, without the checks that pass. @returns the status */
export function finalCheck(
  site: Site,
  { out, surroundings }: Pick<Context, "out" | "surroundings">,
): Promise<number> {
  return asAdministrator(site, async (cluster) => {
    const findings = [
      ...checksOf(await settledChecks(cluster), describeClusterFinding),
      ...checksOf(await clusterSecurity(cluster), describeSecurityFinding),
    ];
    const warnings = Map.groupBy(findings.filter(({ state }) => state === "warning"), ({ code }) => code);
    const checks = [
      ...findings.filter(({ state }) => state === "problem"),
      ...Array.from(warnings.values(), ([first]) => first),
      ...checksOf(await probeFindings(cluster), describeProbeFinding),
    ];
    await out.line();
    await printChecks(checks, out, surroundings);
    if (warnings.size > 0) {
      await out.line("Each kind of warning is shown once; `rmq doctor` lists all.");
    }
    return checks.some(({ state }) => state === "problem") ? 1 : 0;
  });
}

/** The controllers may not have noticed yet that a member of etcd is back. */
async function settledChecks(cluster: Cluster) {
  const findings = await clusterChecks(cluster);
  if (!findings.some(({ code }) => code === "etcdWithoutSpare")) return findings;
  await setTimeout(ETCD_SURVEY_MS);
  return await clusterChecks(cluster);
}
