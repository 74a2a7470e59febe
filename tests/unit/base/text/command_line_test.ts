// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { clusterFinding, describeClusterFinding } from "../../../../src/admin/checks/cluster_findings.ts";
import { rmqCommand } from "../../../../src/base/text/command_line.ts";
import { printable } from "../../../../src/base/text/printable.ts";
import { parseCommandLine } from "../../../../src/cli/command/args.ts";

const NAMES = [
  "plain",
  "x;echo INJECTED",
  "$(echo a)",
  "`echo a`",
  "it's",
  "a\\'; echo b #",
  "a\nb\x1b[2J",
  "订单 *",
  "~",
  "",
  "-x",
  "--yes",
  "a\u202eb",
];

/** The arguments that bash passes to `rmq`. */
function argumentsOf(line: string): string[] {
  const script = `rmq() { printf '%s\\0' "$@"; }; ${line}`;
  return execFileSync("bash", ["-c", script], { encoding: "utf8" }).split("\0").slice(0, -1);
}

test("every name reaches the command as it is, as an operand and as the value of an option", () => {
  const options = {
    broker: { short: "b", value: "NAME", help: "" },
    topic: { value: "NAME", help: "" },
    yes: { help: "" },
  };
  for (const name of NAMES) {
    const line = rmqCommand`group skip ${name} ${[1, 2]} -b ${name} --topic ${name}`;
    assert.equal(line, printable(line));
    assert.doesNotMatch(line, /`/);
    assert.deepEqual(parseCommandLine(options, argumentsOf(line).slice(2), 3), {
      given: { broker: name, topic: name, yes: false },
      operands: [name, "1", "2"],
    });
  }
});

test("advice quotes the names in its commands, in both languages", () => {
  const finding = clusterFinding("groupPaused", { group: "MQTT_x;echo INJECTED", count: 1 });
  for (const language of ["en", "zh"] as const) {
    assert.match(
      describeClusterFinding(finding, language).advice!,
      /`rmq group resume 'MQTT_x;echo INJECTED'`/,
    );
  }
  const dashed = clusterFinding("deadLetters", { group: "-g", count: 1, ageMs: 0 });
  assert.match(describeClusterFinding(dashed, "en").advice!, /`rmq dlq resend --all -- -g`/);
});

test("no alert puts a label into a command, because Prometheus can't quote it", () => {
  const directory = new URL("../../../../conf/prometheus/", import.meta.url);
  for (const file of readdirSync(directory)) {
    assert.doesNotMatch(readFileSync(new URL(file, directory), "utf8"), /\brmq( [\w-]+)+ ['"]?\{\{/);
  }
});
