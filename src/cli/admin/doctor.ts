// SPDX-License-Identifier: Apache-2.0
import { Check, machineChecks } from "./doctor_machine.ts";
import { loadBrokerConfiguration } from "../../config/broker_config.ts";
import { counted, wrap } from "../command/text.ts";
import { adminCommand } from "./command.ts";
import { clusterChecks } from "../../client/admin/cluster_checks.ts";
import { describeError } from "../../client/admin/sentences.ts";
import { describeClusterFinding } from "../../client/admin/cluster_findings.ts";

const COLOURS = { ok: "green", warning: "yellow", problem: "red" } as const;

export const doctorCommand = adminCommand({
  name: "doctor",
  summary: "Check this machine and its cluster for problems",
  help: "Changes nothing. Without --configFile, assumes the default broker configuration. Exits with " +
    "status 1 if it finds a problem.",
  options: {
    configFile: { short: "c", value: "FILE", help: "Configuration file of the broker on this machine" },
    local: { help: "Check only this machine" },
  },
  examples: [
    ["doctor", "Check this machine, the name server at 127.0.0.1:9876 and its brokers"],
    [
      "doctor -c /etc/rmq/broker-a.properties -n 10.0.0.1:9876",
      "Check a configuration before starting a broker",
    ],
  ],
  json: `{"checks": [{"check", "state": ok|warning|problem, "finding", "advice"}], "problems", "warnings"}`,
  async run({ cluster, given, out, surroundings }) {
    const checks: Check[] = [];
    try {
      const { settings, warnings } = loadBrokerConfiguration({ file: given.configFile }).configuration;
      for (const warning of given.configFile === undefined ? [] : warnings) {
        checks.push({ check: "configuration", state: "warning", finding: warning });
      }
      checks.push(...await machineChecks(settings));
    } catch (error) {
      checks.push({
        check: "configuration",
        state: "problem",
        finding: describeError(error),
        advice: "The broker will not start with this configuration.",
      });
    }
    for (const one of given.local ? [] : await clusterChecks(cluster)) {
      const { subject, ...text } = describeClusterFinding(one, "en");
      checks.push({ check: subject, state: one.state, ...text });
    }
    const problems = checks.filter(({ state }) => state === "problem").length;
    const warnings = checks.filter(({ state }) => state === "warning").length;
    // Failures are already reported as checks.
    cluster.failures.length = 0;
    if (out.isJson) {
      await out.json({ checks: checks.map((one) => ({ advice: null, ...one })), problems, warnings });
    } else {
      const lineChars = Math.max(60, surroundings.terminal?.columns ?? 110);
      const width = Math.max(...checks.map(({ check }) => check.length));
      for (const { check, state, finding, advice } of checks) {
        const word = out.colour(state.padEnd(7), COLOURS[state]);
        const indent = " ".repeat(7 + 2 + width + 2);
        const lines = wrap(finding, indent, lineChars).trimStart();
        await out.line(`${word}  ${check.padEnd(width)}  ${lines}`);
        if (advice !== undefined) await out.line(out.colour(wrap(advice, indent, lineChars), "dim"));
      }
      await out.line();
      await out.line(
        problems + warnings === 0
          ? "No problems found."
          : `${counted(problems, "problem")}, ${counted(warnings, "warning")}.`,
      );
    }
    return problems > 0 ? 1 : 0;
  },
});
