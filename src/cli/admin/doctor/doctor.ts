// SPDX-License-Identifier: Apache-2.0
import { basename } from "node:path";
import { machineChecks } from "./machine.ts";
import { loadBrokerConfiguration } from "../../../config/broker_config.ts";
import { sourceOfPairs } from "../../../config/sources.ts";
import { adminCommand } from "../command.ts";
import { clusterHealth } from "../../../admin/checks/cluster_checks.ts";
import { describeError } from "../../../admin/checks/sentences.ts";
import { type ClusterFinding, describeClusterFinding } from "../../../admin/checks/cluster_findings.ts";
import { definitionFindings, describeDefinitionFinding } from "./definitions.ts";
import { describeMachineFinding, machineFinding } from "./findings.ts";
import { type Check, checksOf, printChecks } from "./report.ts";
import { runningBrokerPairs } from "./running.ts";
import { Cluster } from "../../../admin/cluster.ts";
import { clusterSecurity, fileSecurity } from "./security.ts";
import { describeSecurityFinding } from "./security_findings.ts";
import { describeProbeFinding } from "../probe/findings.ts";
import { probeFindings } from "../probe/probe.ts";
import { UsageError } from "../../../base/usage_error.ts";

export const doctorCommand = adminCommand({
  name: "doctor",
  summary: "Check this machine, its cluster and the consumer groups for problems",
  help:
    "Changes nothing, unless it probes. Without --configFile, checks the store, port and address of a broker that runs " +
    "here, or else the defaults. Exits with status 1 if it finds a problem. Text output is in Chinese if " +
    "the locale is (LANG=zh_CN.UTF-8); --json is always in English.",
  options: {
    configFile: { short: "c", value: "FILE", help: "Configuration file of the broker on this machine" },
    local: { help: "Check only this machine" },
    probe: {
      help:
        "Also send and receive a message through every master and each\nof its open protocols, in the topic RMQ_PROBE",
    },
  },
  examples: [
    ["doctor", "Check this machine, the name server at 127.0.0.1:9876, its brokers and their groups"],
    [
      "doctor -c /etc/rmq/broker-a.properties -n 10.0.0.1:9876",
      "Check a configuration before starting a broker",
    ],
    ["doctor --probe", "Also show how long a message takes through each master and protocol"],
  ],
  json:
    `{"checks": [{"check", "state": ok|warning|problem, "finding", "advice", "code", "values": {name: value}}],
 "problems", "warnings"}`,
  async run(context) {
    const { given, out, surroundings } = context;
    // Servers that fail or are absent are findings, and are not reported a second time.
    const cluster = context.cluster.asking();
    if (given.local && given.probe) throw new UsageError("--probe needs the cluster; leave out --local.");
    const local = await localChecks(given.configFile, given.local ? undefined : cluster);
    const checks = [
      ...local,
      ...given.local ? [] : await remoteChecks(cluster),
      ...checksOf(given.probe ? await probeFindings(cluster) : [], describeProbeFinding),
    ];
    await printChecks(checks, out, surroundings);
    return checks.some(({ state }) => state === "problem") ? 1 : 0;
  },
});

async function remoteChecks(cluster: Cluster): Promise<Check[]> {
  const { findings } = await clusterHealth(cluster);
  const [definitions, security] = findings.some(({ code }) => code === "checksNarrowed")
    ? [[], []]
    : await Promise.all([definitionFindings(cluster), clusterSecurity(cluster)]);
  // The security checks say more about a certificate that they have seen in a handshake.
  const isRepeat = ({ code, values: { broker } }: ClusterFinding) =>
    code.startsWith("brokerCertificate") &&
    security.some(({ code, values }) => code.startsWith("certificateExpir") && values.server === broker);
  return [
    ...checksOf(findings.filter((finding) => !isRepeat(finding)), describeClusterFinding),
    ...checksOf(definitions, describeDefinitionFinding),
    ...checksOf(security, describeSecurityFinding),
  ];
}

async function localChecks(
  file: string | undefined,
  cluster: Cluster | undefined,
): Promise<Check[]> {
  try {
    const overriding = file === undefined
      ? [sourceOfPairs("the running broker", await runningBrokerPairs(cluster))]
      : [];
    const { configuration } = loadBrokerConfiguration({ file, overriding });
    const { settings, warnings } = configuration;
    const machine = [
      ...file === undefined ? [] : warnings.map((text) => machineFinding("configurationWarning", { text })),
      ...await machineChecks(settings),
    ];
    const security = file === undefined ? [] : fileSecurity(basename(file), configuration);
    return [...checksOf(machine, describeMachineFinding), ...checksOf(security, describeSecurityFinding)];
  } catch (error) {
    const invalid = machineFinding("configurationInvalid", { text: describeError(error) });
    return checksOf([invalid], describeMachineFinding);
  }
}
