// SPDX-License-Identifier: Apache-2.0
import { existsSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { getLogger } from "@logtape/logtape";
import { UsageError } from "../../base/usage_error.ts";
import { sourceOfKey, sourceOfPairs } from "../../config/sources.ts";
import { describeOptions, type Given, parseOptions } from "../command/args.ts";
import type { Command } from "../command/command.ts";
import { printHelp } from "../command/help_text.ts";
import { configureLogging, logOptions } from "../process/logging.ts";
import { DEFAULT_GRPC_PORT } from "./grpc.ts";

const logger = getLogger(["rmq", "config"]);

const options = {
  namesrvAddr: { short: "n", value: "ADDRS", help: "Name servers as host:port, separated by ;" },
  proxyConfigPath: {
    short: "c",
    value: "FILE",
    help: "Configuration file (JSON, with Apache's keys; default: $ROCKETMQ_HOME/conf/rmq-proxy.json)",
  },
  brokerConfigPath: {
    value: "FILE",
    help:
      "With -pm local: the broker's configuration file (also -bc; default: $ROCKETMQ_HOME/conf/broker.conf)",
  },
  set: { value: "KEY=VALUE", multiple: true, help: "Set a key, overriding the file; may be repeated" },
  ...logOptions,
  help: { short: "h", help: "Show this help" },
} as const;

const MODE = "proxyMode=";
/** The two-letter options of Apache's `mqproxy`. */
const APACHE_OPTIONS = new Map([["-pc", "-c"], ["-pm", "--set"], ["-bc", "--brokerConfigPath"]]);

function withoutApacheOptions(args: readonly string[]): string[] {
  return args.flatMap((arg, at) => {
    if (args[at - 1] === "-pm") return [`${MODE}${arg}`];
    return [APACHE_OPTIONS.get(arg) ?? arg];
  });
}

/** Apache's local mode is a broker and its proxy in one process. */
function asBrokerArgs(given: Given<typeof options>): string[] {
  const inHome = join(process.env.ROCKETMQ_HOME ?? "", "conf", "broker.conf");
  const hasDefault = Boolean(process.env.ROCKETMQ_HOME) && existsSync(inHome);
  const values = {
    "-c": given.brokerConfigPath ?? (hasDefault ? inHome : undefined),
    "-pc": given.proxyConfigPath,
    "-n": given.namesrvAddr,
    ...Object.fromEntries(
      Object.keys(logOptions).map((name) => [`--${name}`, given[name as keyof typeof logOptions]]),
    ),
  };
  return [
    "--enable-proxy",
    ...Object.entries(values).flatMap(([option, value]) => value === undefined ? [] : [option, value]),
    ...given.set.filter((pair) => !pair.startsWith(MODE)).flatMap((pair) => ["--set", pair]),
  ];
}

export const proxyCommand: Command = {
  summary: "Run a gateway for gRPC and remoting clients in front of a cluster",
  options,
  help:
    `Runs a stateless gateway: clients connect to it alone, and it forwards their calls to the brokers, rmq's or
Apache's. Clients that can reach every broker need none: see \`rmq broker --enable-proxy\`.

  rmq proxy [options]

${describeOptions(options)}
It serves gRPC clients on port ${DEFAULT_GRPC_PORT} (grpcServerPort), and remoting clients if remotingListenPort is set.
docs/deploy/proxy.md lists its keys. SIGTERM or SIGINT stops it.
`,
  async run(args, surroundings) {
    const given = parseOptions(options, withoutApacheOptions(args));
    if (given.help) {
      printHelp(surroundings, proxyCommand.help);
      return 0;
    }
    const mode = given.set.findLast((pair) => pair.startsWith(MODE))?.slice(MODE.length);
    if (mode?.toUpperCase() === "LOCAL") {
      return await (await import("./broker.ts")).brokerCommand.run(asBrokerArgs(given), surroundings);
    }
    if (given.brokerConfigPath !== undefined && mode === undefined) {
      throw new UsageError("-bc configures a broker: add -pm local.");
    }
    await configureLogging(given, "proxy", surroundings);
    const { namesrvAddr } = given;
    const { settings, warnings } = (await import("../../config/proxy_config.ts")).loadProxyConfiguration({
      file: given.proxyConfigPath,
      overriding: [
        sourceOfPairs("--set", given.set),
        ...namesrvAddr === undefined ? [] : [sourceOfKey("-n", "namesrvAddr", namesrvAddr)],
      ],
    });
    for (const warning of warnings) logger.warn("{warning}", { warning });
    const { startProxy } = await import("../../proxy/proxy.ts");
    const proxy = await startProxy(settings, settings.grpcPort ?? DEFAULT_GRPC_PORT);
    surroundings.print(`rocketmq-proxy startup successfully, port ${proxy.port}\n`);
    surroundings.ready?.(`proxy serves at port ${proxy.port}`);
    await surroundings.stopRequested;
    await proxy.stop();
    return 0;
  },
};
