// SPDX-License-Identifier: Apache-2.0
import { brokerConfig } from "../../../requests/brokers.ts";
import { UsageError } from "../../../base/usage_error.ts";
import {
  type Answers,
  type Broker,
  type BrokerChoice,
  type Cluster,
  identityOf,
  memberName,
} from "../../../admin/cluster.ts";
import { adminCommand, brokerOptions } from "../command.ts";
import type { Output } from "../../command/output.ts";
import { chosenSettings, parseChanges, requireKeys, settingLines } from "../../command/settings.ts";
import { parseSettings } from "../../../requests/settings_text.ts";
import { applySettings, previewSettings, unsetSettings } from "../../../admin/brokers/broker_changes.ts";

const get = adminCommand({
  name: "config get",
  summary: "Show broker configuration, including defaults",
  help: "KEY is an Apache RocketMQ configuration key, or a pattern with * and ?.",
  operands: [{ name: "KEY", isOptional: true, isRepeated: true }],
  options: brokerOptions,
  examples: [
    ["broker config get -b broker-a", "Show every key of one broker"],
    ["broker config get fileReservedTime 'flush*'", "Compare some keys across all brokers"],
  ],
  json: `{"brokers": [{"cluster", "broker", "id", "address", "config": {key: text}}], "failures"}`,
  async run({ cluster, given, operands, out }) {
    const answers = await cluster.each(await cluster.brokers(given), async (broker) => {
      return parseSettings(await brokerConfig(broker));
    });
    if (out.isJson) {
      const brokers = answers.map(([broker, config]) => ({
        ...identityOf(broker),
        config: Object.fromEntries(chosenSettings(config, operands)),
      }));
      await out.json({ brokers, failures: cluster.failures });
    } else {
      for (const [broker, config] of answers) {
        const prefix = answers.length === 1 ? "" : `${broker.name}[${broker.id}] `;
        await out.write(settingLines(chosenSettings(config, operands), prefix));
      }
    }
    const named = answers.find(([broker]) => operands.includes(broker.name))?.[0].name;
    if (named !== undefined) throw new UsageError(`${named} is a broker, not a key; use --broker ${named}.`);
    requireKeys(operands, answers.map(([, config]) => config), "broker");
  },
});

const set = adminCommand({
  name: "config set",
  summary: "Change the configuration of running brokers",
  help: "Requires --broker or --cluster. Each broker saves the change to its configuration file and " +
    "reports any keys that need a restart. In a controlled set, most keys that are changed on the master apply " +
    "to all members (docs/deploy/failover.md). With --slaves, a member that is offline counts as a failure.",
  operands: [{ name: "KEY=VALUE", isRepeated: true }],
  options: {
    ...brokerOptions,
    slaves: { help: "Include slaves (for a single slave, pass its address to --broker)" },
  },
  examples: [
    ["broker config set -b broker-a fileReservedTime=48", "Keep messages for two days on one master"],
    ["broker config set -c DefaultCluster maxMessageSize=8388608", "Change all masters of a cluster"],
  ],
  json: `{"brokers": [{"cluster", "broker", "id", "address", "remark"}], "failures"}`,
  async run({ cluster, given, operands, out }) {
    requireChoice(given);
    const answers = await applySettings(
      cluster,
      await previewSettings(cluster, parseChanges(operands), given),
    );
    await report(cluster, out, answers, "changed");
  },
});

const unset = adminCommand({
  name: "config unset",
  summary: "Leave keys that were set for a controlled set to the configuration files again",
  help: "Requires --broker or --cluster. Every member keeps its current value, until you edit its file and " +
    "restart it. Other brokers have nothing to unset.",
  operands: [{ name: "KEY", isRepeated: true }],
  options: brokerOptions,
  examples: [[
    "broker config unset -b broker-a fileReservedTime",
    "Let each member's file decide the retention",
  ]],
  json: `{"brokers": [{"cluster", "broker", "id", "address", "remark"}], "failures"}`,
  async run({ cluster, given, operands, out }) {
    requireChoice(given);
    await report(cluster, out, await unsetSettings(cluster, operands, given), "unset");
  },
});

function requireChoice({ cluster, broker }: BrokerChoice): void {
  if (cluster === undefined && broker === undefined) {
    throw new UsageError("--broker or --cluster is required.");
  }
}

async function report(
  { failures }: Cluster,
  out: Output,
  answers: Answers<Broker, string | undefined>,
  done: string,
): Promise<void> {
  if (out.isJson) {
    const brokers = answers.map(([broker, remark]) => ({ ...identityOf(broker), remark: remark || null }));
    return await out.json({ brokers, failures });
  }
  for (const [broker, remark] of answers) {
    await out.line(`${memberName(broker)}: ${done}.${remark ? ` ${remark}` : ""}`);
  }
}

export const brokerConfigCommands = [get, set, unset];
