// SPDX-License-Identifier: Apache-2.0
import { clusterChecks } from "../../../admin/checks/cluster_checks.ts";
import { describeClusterFinding } from "../../../admin/checks/cluster_findings.ts";
import { checksOf, printChecks } from "../doctor/report.ts";
import { clusterSecurity } from "../doctor/security.ts";
import { describeSecurityFinding } from "../doctor/security_findings.ts";
import { describeProbeFinding } from "../probe/findings.ts";
import { probeFindings } from "../probe/probe.ts";
import { asAdministrator } from "./administrator.ts";
import type { Fleet } from "./fleet.ts";
import type { Site } from "./site.ts";

/** Prints what `rmq doctor --probe` finds in the cluster, without the checks that pass. @returns the status */
export function finalCheck(site: Site, { out, surroundings }: Fleet): Promise<number> {
  return asAdministrator(site, async (cluster) => {
    const findings = [
      ...checksOf(await clusterChecks(cluster), describeClusterFinding),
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
