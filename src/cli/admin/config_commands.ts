// SPDX-License-Identifier: Apache-2.0
import { adminCommand } from "./command.ts";
import { changeText, chosenSettings, requireKeys, settingLines } from "../command/settings.ts";
import { parseSettings } from "../../requests/settings_text.ts";

const get = adminCommand({
  name: "get",
  summary: "Show name server configuration, including defaults",
  help: "KEY may be a pattern with * and ?. For brokers, use `rmq broker config get`.",
  operands: [{ name: "KEY", isOptional: true, isRepeated: true }],
  examples: [["config get", "Show every key"], ["config get 'scan*' listenPort", "Show matching keys"]],
  json: `{"nameServers": [{"address", "config": {key: text}}], "failures"}`,
  async run({ cluster, operands, out }) {
    const answers = await cluster.eachNameServer(async (nameServer) => {
      return parseSettings(await nameServer.config());
    });
    if (out.isJson) {
      const nameServers = answers.map(([address, config]) => ({
        address,
        config: Object.fromEntries(chosenSettings(config, operands)),
      }));
      await out.json({ nameServers, failures: cluster.failures });
    } else {
      for (const [address, config] of answers) {
        const prefix = answers.length === 1 ? "" : `${address} `;
        await out.write(settingLines(chosenSettings(config, operands), prefix));
      }
    }
    requireKeys(operands, answers.map(([, config]) => config), "name server");
  },
});

const set = adminCommand({
  name: "set",
  summary: "Change the configuration of running name servers",
  help: "Name servers report any keys that need a restart.",
  operands: [{ name: "KEY=VALUE", isRepeated: true }],
  examples: [["config set notifyMinBrokerIdChanged=true", "Change a key on every name server"]],
  json: `{"nameServers": [addresses], "remarks": [texts], "failures"}`,
  async run({ cluster, operands, out }) {
    const text = changeText(operands);
    const keys = operands.map((pair) => pair.slice(0, pair.indexOf("=")));
    const done = await cluster.eachNameServer(async (nameServer) => {
      const known = parseSettings(await nameServer.config());
      const unknown = keys.filter((key) => !known.has(key));
      if (unknown.length > 0) throw new Error(`unknown key ${unknown.join(", ")}; nothing was changed`);
      return await nameServer.updateConfig(text);
    });
    const nameServers = done.map(([address]) => address);
    const remarks = [...new Set(done.map(([, remark]) => remark).filter((remark) => remark !== undefined))];
    if (out.isJson) return await out.json({ nameServers, remarks, failures: cluster.failures });
    await out.line([`Changed ${keys.join(", ")} on ${nameServers.join(", ")}.`, ...remarks].join(" "));
  },
});

export const configCommands = [get, set];
