// SPDX-License-Identifier: Apache-2.0
import { basename, join, resolve } from "node:path";
import { getLogger } from "@logtape/logtape";
import { requireBrokerPlatform } from "../../base/runtime/libc.ts";
import { type RunningBroker, startBroker } from "../../broker/broker.ts";
import { loadBrokerConfiguration } from "../../config/broker_config.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import type { Configuration } from "../../config/configuration.ts";
import type { GrpcSecurity, LoadedWithProxy } from "../../config/local_proxy.ts";
import { type Source, sourceOfKey } from "../../config/sources.ts";
import type { RunningProxy } from "../../proxy/proxy.ts";
import { describeOptions, type Given, parseOptions } from "../command/args.ts";
import { allLogDirectories, type LogPlaces } from "../../store/files/log_directories.ts";
import { UsageError } from "../../base/usage_error.ts";
import type { Command, Surroundings } from "../command/command.ts";
import { printHelp } from "../command/help_text.ts";
import { amqpServers } from "./amqp.ts";
import { type GrpcDefault, grpcServers } from "./grpc.ts";
import { openOwnConsole, serve } from "./console.ts";
import { liveConfig } from "./live_config.ts";
import { mqttServers } from "./mqtt.ts";
import { setOptions, setSources } from "./set_options.ts";
import { logAssumptions } from "../process/assumptions.ts";
import { logAs } from "../process/log_format.ts";
import { configureLogging, logOptions } from "../process/logging.ts";
import { markBroker } from "../process/running.ts";

const logger = getLogger(["rmq", "config"]);

const options = {
  configFile: {
    short: "c",
    value: "FILE",
    multiple: true,
    help:
      "Configuration file (Java properties with Apache RocketMQ's keys). Repeat it to run several brokers,\n" +
      "one thread each; every broker needs its own store and ports",
  },
  namesrvAddr: {
    short: "n",
    value: "ADDRS",
    help: "Name servers as host:port, separated by ; (overrides all other sources)",
  },
  ...setOptions,
  printConfigItem: { short: "p", help: "Print all keys with their values, and exit" },
  printImportantConfig: { short: "m", help: "Print the important keys only, and exit" },
  "give-up-slave-log": {
    help:
      "Start a master even if a slave has messages beyond the master's log; those\nmessages are lost (docs/on-call/slave.md)",
  },
  "enable-proxy": { help: "Also serve gRPC clients, on port 8081 unless grpcServerPort is set" },
  proxyConfigPath: {
    value: "FILE",
    help:
      "With --enable-proxy: settings of the gRPC port (also -pc; default:\n$ROCKETMQ_HOME/conf/rmq-proxy.json)",
  },
  ...logOptions,
  help: { short: "h", help: "Show this help" },
} as const;

export const brokerCommand: Command = {
  summary: "Run a broker: a master, or a slave",
  options,
  help: `Runs a broker, which stores messages and delivers them to consumers.

  rmq broker [options]

${describeOptions(options)}
By default it listens on port 10911 (listenPort) and on 10909 for older clients, and keeps messages in ~/store
(storePathRootDir). Without -c it reads config/broker.properties in the store, if present.
docs/reference/configuration.md lists all keys. SIGTERM, SIGINT or \`rmq shutdown broker\` stops it; a second
signal exits immediately. To manage running brokers, use \`rmq broker list\`, \`status\`, \`config get\`, \`config set\`,
\`drain\`, \`resume\` and \`clean\`.
`,
  async run(args, surroundings) {
    const given = parseOptions(options, args.map((arg) => arg === "-pc" ? "--proxyConfigPath" : arg));
    const { print } = surroundings;
    if (given.help) {
      printHelp(surroundings, brokerCommand.help);
      return 0;
    }
    if (given.proxyConfigPath !== undefined && !given["enable-proxy"]) {
      throw new UsageError("-pc configures the gRPC port: add --enable-proxy.");
    }
    if (given.configFile.length > 1) return await runSeveral(given, surroundings);
    await configureLogging(given, "broker", surroundings);
    const [file] = given.configFile;
    const sources = { file, overriding: overridingOf(given) };
    const { configuration, readFile, grpcSecurity, remotingProxy, proxyWarnings = [] }: LoadedWithProxy =
      given["enable-proxy"]
        ? (await import("../../config/local_proxy.ts")).loadBrokerWithProxy(sources, given.proxyConfigPath)
        : loadBrokerConfiguration(sources);
    logAsBroker(configuration.settings);
    for (const warning of [...configuration.warnings, ...proxyWarnings]) {
      logger.warn("{warning}", { warning });
    }
    if (given.printConfigItem) {
      print(configuration.print("all"));
      return 0;
    }
    if (given.printImportantConfig) {
      print(configuration.print("important"));
      return 0;
    }
    if (file === undefined && readFile !== undefined) {
      print(`load config properties file OK, ${readFile}\n`);
    }
    if (given["give-up-slave-log"] && configuration.settings.brokerRole === "SLAVE") {
      throw new UsageError(
        "--give-up-slave-log is for a master. To reset a slave, move its store away and start it again.",
      );
    }
    const broker = await runBroker(configuration, surroundings, {
      givesUpSlaveLog: given["give-up-slave-log"],
      grpc: given["enable-proxy"] ? "on" : "off",
      grpcSecurity,
    });
    if (broker === undefined) return 0;
    let proxy: RunningProxy | undefined;
    try {
      const { settings } = configuration;
      proxy = remotingProxy &&
        await (await import("../../proxy/proxy.ts")).startProxy(remotingProxy, undefined);
      const running = await openOwnConsole(settings, settings.nameServerAddresses);
      await serve(running, `broker ${broker.name} serves at ${broker.address}`, surroundings);
    } finally {
      await Promise.resolve(proxy?.stop()).finally(() => broker.stop());
    }
    return 0;
  },
};

/** The port tells the members of a set apart, whose roles and ids may change. */
function logAsBroker({ brokerName, listenPort }: BrokerSettings): void {
  logAs(listenPort === 0 ? brokerName : `${brokerName}:${listenPort}`);
}

function overridingOf(given: Given<typeof options>): Source[] {
  const { namesrvAddr } = given;
  const nameServers = namesrvAddr === undefined ? [] : [sourceOfKey("-n", "namesrvAddr", namesrvAddr)];
  return [...setSources(given), ...nameServers];
}

/** Runs one broker per file. If one exits, all stop, so that a supervisor restarts the process. */
async function runSeveral(given: Given<typeof options>, surroundings: Surroundings): Promise<number> {
  const { inWorker, stopRequested } = surroundings;
  if (given.printConfigItem || given.printImportantConfig) {
    throw new UsageError("-p and -m print one configuration: give -c once.");
  }
  const files = new Set(given.configFile.map((file) => resolve(file)));
  if (files.size < given.configFile.length) throw new UsageError("the same file is given twice.");
  if (given["give-up-slave-log"]) {
    throw new UsageError("--give-up-slave-log is for one broker: give -c once.");
  }
  const overriding = overridingOf(given);
  requireNoSharing(given.configFile.map((file) => {
    return { file, ...loadBrokerConfiguration({ file, overriding }).configuration.settings };
  }));
  if (inWorker === undefined) throw new UsageError("several brokers can't be run from here: give -c once.");
  const common = [
    ...given.namesrvAddr === undefined ? [] : ["-n", given.namesrvAddr],
    ...given["enable-proxy"] ? ["--enable-proxy"] : [],
    ...given.proxyConfigPath === undefined ? [] : ["-pc", given.proxyConfigPath],
    ...given.set.flatMap((pair) => ["--set", pair]),
    ...given["set-file"] === undefined ? [] : ["--set-file", given["set-file"]],
    ...Object.keys(logOptions).flatMap((name) => {
      const value = given[name as keyof typeof logOptions];
      return value === undefined || name === "log-dir" ? [] : [`--${name}`, value];
    }),
  ];
  // Each broker logs to its own directory: two threads cannot rotate the same file.
  const logDirectory = given["log-dir"] ?? surroundings.logDirectory ?? "none";
  const logNames = uniqueNames(given.configFile);
  let startingCount = files.size;
  const ready = () => {
    if (--startingCount === 0) surroundings.ready?.(`${files.size} brokers serve`);
  };
  const brokers = given.configFile.map((file, index) => {
    const complain = (text: string) => surroundings.complain(text.replace(/^(?=.)/gm, `${file}: `));
    const logs = ["--log-dir", logDirectory === "none" ? "none" : join(logDirectory, logNames[index])];
    return inWorker(
      ["broker", "-c", file, ...common, ...logs],
      { ...surroundings, complain, ready },
      files.size,
    );
  });
  const ends = brokers.map(({ ended }) => ended);
  await Promise.race([stopRequested, ...ends]);
  for (const broker of brokers) broker.stop();
  return Math.max(...await Promise.all(ends));
}

/** The file names without extensions, numbered where they would collide. */
function uniqueNames(files: readonly string[]): string[] {
  const names = new Set<string>();
  for (const file of files) {
    const name = basename(file).replace(/\.[^.]*$/, "");
    let own = name;
    for (let number = 2; names.has(own); number++) own = `${name}-${number}`;
    names.add(own);
  }
  return [...names];
}

/**
 * Checked before any broker starts: a log outside its store has no lock, and two brokers that share a log
 * overwrite each other's messages.
 * @throws UsageError if two brokers use the same store, log or port
 */
function requireNoSharing(
  brokers: readonly (LogPlaces & { file: string; storeDirectory: string; listenPort: number })[],
): void {
  const takers = new Map<string, string>();
  for (const { file, storeDirectory, listenPort, ...places } of brokers) {
    const wanted = [
      `the store ${storeDirectory} (storePathRootDir)`,
      ...allLogDirectories(places).map((log) => `the log ${log} (storePathCommitLog)`),
    ];
    if (listenPort > 0) wanted.push(`the port ${listenPort} (listenPort)`);
    for (const one of wanted) {
      const other = takers.get(one);
      if (other !== undefined) {
        throw new UsageError(`${other} and ${file} both want ${one}: give each its own.`);
      }
      takers.set(one, file);
    }
  }
}

/** Adds the store directory to a system error. */
function withStorePath(error: unknown, storeDirectory: string): unknown {
  if (!(error instanceof Error) || !("syscall" in error)) return error;
  return new Error(`the store ${storeDirectory} (storePathRootDir) can't be opened: ${error.message}`, {
    cause: error,
  });
}

/**
 * Starts a broker, writes its pid file and prints Apache's boot line.
 * @param givesUpSlaveLog start even if a slave has messages beyond this master's log
 * @returns undefined if a stop was requested during the start
 */
export async function runBroker(
  configuration: Configuration<BrokerSettings>,
  { print, stopRequested, program }: Pick<Surroundings, "print" | "stopRequested" | "program">,
  { givesUpSlaveLog = false, grpc, grpcSecurity, mqtt, amqp }: {
    givesUpSlaveLog?: boolean;
    grpc?: GrpcDefault;
    grpcSecurity?: GrpcSecurity | undefined;
    mqtt?: "if-free";
    amqp?: "if-free";
  } = {},
): Promise<RunningBroker | undefined> {
  const { storeDirectory, nameServerAddresses, nameServerLookupUrl } = configuration.settings;
  requireBrokerPlatform();
  logAsBroker(configuration.settings);
  logAssumptions(configuration);
  const stopping = new AbortController();
  void stopRequested.then(() => stopping.abort());
  const broker = await startBroker({
    settings: () => configuration.settings,
    config: liveConfig(configuration),
    configBlackList: configuration.blackList,
    givesUpSlaveLog,
    grpcChecks: grpcSecurity?.checks,
    servers: [
      ...grpcServers(
        { ...configuration.settings, tls: grpcSecurity?.tls ?? configuration.settings.tls },
        grpc,
      ),
      ...mqttServers(configuration.settings, mqtt),
      ...amqpServers(configuration.settings, program, amqp === "if-free"),
    ],
    stopping: stopping.signal,
  }).catch((error) => {
    if (error === stopping.signal.reason) return undefined;
    throw withStorePath(error, storeDirectory);
  });
  if (broker === undefined) return undefined;
  const mark = markBroker(storeDirectory);
  if (nameServerAddresses.length === 0 && nameServerLookupUrl === undefined) {
    logger.warn(
      "no name server is named, so clients don't find this broker: set -n, namesrvAddr or NAMESRV_ADDR",
    );
  }
  const nameServers = configuration.entries.get("namesrvAddr");
  print(
    `The broker[${broker.name}, ${broker.address}] boot success. serializeType=JSON` +
      `${nameServers ? ` and name server is ${nameServers}` : ""}\n`,
  );
  const stop = async () => {
    await broker.stop();
    mark.remove();
  };
  return { ...broker, stop };
}
