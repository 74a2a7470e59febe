// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import { listenProblem } from "../../base/net/listen_problem.ts";
import type { Configuration } from "../../config/configuration.ts";
import { loadNameServerConfiguration } from "../../config/name_server_config.ts";
import type { NameServerSettings } from "../../config/name_server_settings.ts";
import { type NameServer, startNameServer } from "../../namesrv/name_server.ts";
import { describeOptions, parseOptions } from "../command/args.ts";
import type { Command, Surroundings } from "../command/command.ts";
import { printHelp } from "../command/help_text.ts";
import { openOwnConsole, serve } from "./console.ts";
import { liveConfig } from "./live_config.ts";
import { configureLogging, logOptions } from "../process/logging.ts";
import { markNameServer } from "../process/running.ts";
import { setOptions, setSources } from "./set_options.ts";

const logger = getLogger(["rmq", "config"]);

const options = {
  configFile: {
    short: "c",
    value: "FILE",
    help: "Configuration file (Java properties with Apache RocketMQ's keys)",
  },
  ...setOptions,
  printConfigItem: { short: "p", help: "Print all keys with their values, and exit" },
  namesrvAddr: { short: "n", value: "ADDRS", help: "Ignored; accepted for compatibility with Apache" },
  ...logOptions,
  help: { short: "h", help: "Show this help" },
} as const;

export const namesrvCommand: Command = {
  summary: "Run a name server",
  options,
  help: `Runs a name server: brokers register with it, and clients ask it for the routes of topics.

  rmq namesrv [options]

${describeOptions(options)}
By default it listens on port 9876 (listenPort). Without -c it reads ~/namesrv/namesrv.properties, if present.
SIGTERM or SIGINT stops it.
`,
  async run(args, surroundings) {
    const given = parseOptions(options, args);
    const { print } = surroundings;
    if (given.help) {
      printHelp(surroundings, namesrvCommand.help);
      return 0;
    }
    await configureLogging(given, "namesrv", surroundings);
    const { configuration, readFile } = loadNameServerConfiguration({
      file: given.configFile,
      overriding: setSources(given),
    });
    for (const warning of configuration.warnings) logger.warn("{warning}", { warning });
    if (given.printConfigItem) {
      print(configuration.print("all"));
      return 0;
    }
    if (readFile !== undefined) print(`load config properties file OK, ${readFile}\n`);
    const nameServer = await runNameServer(configuration, surroundings);
    try {
      const ownAddress = nameServer.address.replace(/^0\.0\.0\.0:/, "127.0.0.1:");
      await serve(
        await openOwnConsole(configuration.settings, [ownAddress]),
        "name server serves",
        surroundings,
      );
    } finally {
      await nameServer.stop();
    }
    return 0;
  },
};

/** Starts a name server, marks it for `rmq shutdown` and prints Apache's boot line. */
export async function runNameServer(
  configuration: Configuration<NameServerSettings>,
  { print }: Pick<Surroundings, "print">,
): Promise<NameServer> {
  const nameServer = await listening(configuration);
  configuration.onChange((settings) => nameServer.applySettings(settings));
  const lookup = await listeningForLookups(configuration.settings, nameServer.port).catch(async (error) => {
    await nameServer.stop();
    throw error;
  });
  const mark = await markNameServer(configuration.settings.kvTableFile, nameServer.port);
  print(`The Name Server boot success. serializeType=JSON, address ${nameServer.address}\n`);
  const stop = async () => {
    await lookup?.stop();
    await nameServer.stop();
    mark.remove();
  };
  return { ...nameServer, stop };
}

/** Starts the HTTP server from which clients look up name servers, if one is configured. */
async function listeningForLookups(settings: NameServerSettings, ownPort: number) {
  const { bindAddress, nsaddrHttpPort } = settings;
  if (nsaddrHttpPort === 0) return undefined;
  // Loaded on demand: most name servers have no HTTP port, and start faster without this code.
  const { httpApp } = await import("../../base/http/app.ts");
  const { listenHttp } = await import("../../base/http/listen.ts");
  const { nameServerList } = await import("../../base/http/name_servers.ts");
  const app = httpApp({ nameServers: nameServerList(settings, ownPort) });
  return await orProblem(listenHttp(app, bindAddress, nsaddrHttpPort), `${bindAddress}:${nsaddrHttpPort}`);
}

async function orProblem<T>(listening: Promise<T>, address: string): Promise<T> {
  try {
    return await listening;
  } catch (error) {
    // The error may come from the KV table instead.
    if ((error as { syscall?: string }).syscall !== "listen") throw error;
    throw new Error(`the name server can't listen on ${address}: ${listenProblem(error)}`, { cause: error });
  }
}

async function listening(configuration: Configuration<NameServerSettings>): Promise<NameServer> {
  const { settings } = configuration;
  const address = `${settings.bindAddress}:${settings.listenPort}`;
  return await orProblem(startNameServer(settings, { config: liveConfig(configuration) }), address);
}
