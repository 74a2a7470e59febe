// SPDX-License-Identifier: Apache-2.0
/** The problems that `rmq top` shows below its tables: those of `rmq doctor`, one line each. */
import type { Cluster } from "../../../admin/cluster.ts";
import { clusterHealth } from "../../../admin/checks/cluster_checks.ts";
import { describeClusterFinding } from "../../../admin/checks/cluster_findings.ts";
import { problemsOf } from "../../../admin/checks/problems.ts";

export interface TopProblem {
  readonly code: string;
  readonly state: "problem" | "warning";
  readonly text: string;
}

export async function topProblems(cluster: Cluster): Promise<TopProblem[]> {
  const { findings } = await clusterHealth(cluster);
  return problemsOf(findings).map(({ state, findings: [headline] }) => {
    const { subject, finding } = describeClusterFinding(headline, "en");
    return { code: headline.code, state, text: `${subject}: ${finding}` };
  });
}
