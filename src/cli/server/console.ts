// SPDX-License-Identifier: Apache-2.0
/** `rmq console`, and the console that a broker or name server opens. Its code is loaded only when one runs. */
import { getLogger } from "@logtape/logtape";
import { listenProblem } from "../../base/net/listen_problem.ts";
import { messageOf } from "../../base/message_of.ts";
import { UsageError } from "../../base/usage_error.ts";
import type { ClusterOptions } from "../../admin/cluster.ts";
import { brokerKeys, type BrokerSettings } from "../../config/broker_settings.ts";
import { DEFAULT_CONSOLE_PORT } from "../../config/keys/console.ts";
import type { NameServerSettings } from "../../config/name_server_settings.ts";
import type { ConsoleOptions, RunningConsole } from "../../console/console.ts";
import { clusterOptions, helpOption } from "../command/common_options.ts";
import { describeOptions, parseOptions } from "../command/args.ts";
import type { Command, Surroundings } from "../command/command.ts";
import { credentialsOf } from "../command/credentials.ts";
import { printHelp } from "../command/help_text.ts";
import { configureLogging, logOptions } from "../process/logging.ts";

const logger = getLogger(["rmq", "console"]);

const TIMEOUT_MS = 5000;

const { json: _, ...connectionOptions } = clusterOptions;

const options = {
  port: { value: "PORT", help: `Port to listen on (default ${DEFAULT_CONSOLE_PORT}); 0 picks a free one` },
  bind: {
    value: "ADDRESS",
    help: "Address to listen on (default 127.0.0.1). Others need\n--access-key and --url",
  },
  url: {
    value: "URL",
    help: "The https:// address that people open. Without --https-cert,\na proxy must terminate TLS",
  },
  "https-cert": { value: "FILE", help: "PEM certificate chain, to serve HTTPS" },
  "https-key": { value: "FILE", help: "PEM private key of that certificate" },
  "read-only": { help: "Reject all changes" },
  ...connectionOptions,
  ...logOptions,
  help: helpOption,
} as const;

export const consoleCommand: Command = {
  summary: "Run the web console for a cluster",
  options,
  help: `Runs the web console for a cluster of rmq or Apache RocketMQ.

  rmq console [options]

${describeOptions(options)}
With access control, --access-key names the account that collects the figures, and people log in with their own
accounts. Changes are logged to console.log. See docs/operate/console.md.
`,
  async run(args, surroundings) {
    const given = parseOptions(options, args);
    const { environment } = surroundings;
    if (given.help) {
      printHelp(surroundings, consoleCommand.help);
      return 0;
    }
    const { numberOption } = await import("../admin/command.ts");
    const { clusterOptionsOf } = await import("../admin/cluster_options.ts");
    const { withContext } = await import("../admin/contexts.ts");
    await configureLogging(given, "console", surroundings);
    const running = await openConsole(clusterOptionsOf(withContext(given, environment), environment), {
      port: numberOption("--port", given.port, DEFAULT_CONSOLE_PORT, { max: 65_535 }),
      bindAddress: given.bind ?? "127.0.0.1",
      publicUrl: given.url,
      tls: certificateOf(given["https-cert"], given["https-key"], "--https-cert and --https-key"),
      isReadOnly: given["read-only"],
    });
    await serve(running, "console serves", surroundings);
    return 0;
  },
};

function certificateOf(certPath: string | undefined, keyPath: string | undefined, names: string) {
  if (certPath && keyPath) return { certPath, keyPath };
  if (certPath || keyPath) throw new UsageError(`${names} must be used together.`);
  return undefined;
}

/** @param cluster its credentials are the observer's account */
export async function openConsole(
  cluster: ClusterOptions,
  site: Omit<ConsoleOptions, "connect" | "account" | "brokerDefaults" | "runQuery">,
): Promise<RunningConsole> {
  const { startConsole } = await import("../../console/console.ts");
  const { Cluster } = await import("../../admin/cluster.ts");
  const { runQuery } = await import("./console_queries.ts");
  const defaults = Object.entries(brokerKeys).flatMap(([name, { fallback }]) =>
    typeof fallback === "string" ? [[name, fallback] as const] : []
  );
  return await startConsole({
    ...site,
    connect: (credentials) => new Cluster({ ...cluster, credentials }),
    account: cluster.credentials,
    brokerDefaults: new Map(defaults),
    runQuery,
  }).catch((error) => {
    if (error.syscall !== "listen") throw error;
    const problem = `the console can't listen on ${site.bindAddress}:${site.port}: ${listenProblem(error)}`;
    throw new Error(problem, { cause: error });
  });
}

/**
 * Opens the console of a broker or name server, if it has one.
 * @param defaultPort used if `consolePort` is unset. Nobody asked for that port, so a busy one only warns.
 */
export async function openOwnConsole(
  settings: BrokerSettings | NameServerSettings,
  nameServers: readonly string[],
  defaultPort = 0,
): Promise<RunningConsole | undefined> {
  // The console lends the server's client certificate to its readers, which nobody may get unasked.
  const port = settings.consolePort ?? (settings.tls.server.clientAuth === "require" ? 0 : defaultPort);
  if (port === 0) return undefined;
  if (nameServers.length === 0) throw new Error("consolePort needs the name servers: set -n or namesrvAddr");
  const cluster = {
    nameServers: (settings.consoleNameServers.length > 0 ? settings.consoleNameServers : nameServers).join(
      ";",
    ),
    timeoutMs: TIMEOUT_MS,
    credentials: accountOf(settings),
    tls: settings.tls.client,
  };
  return await openConsole(cluster, {
    port,
    bindAddress: settings.consoleBindAddress,
    publicUrl: settings.consoleUrl,
    tls: certificateOf(
      settings.consoleCertPath,
      settings.consoleKeyPath,
      "consoleCertPath and consoleKeyPath",
    ),
    isReadOnly: settings.consoleReadOnly,
  }).catch((error) => {
    if (settings.consolePort !== undefined || error.cause?.syscall !== "listen") throw error;
    logger.warn("{problem}; running without it. Set consolePort to another port, or to 0", {
      problem: messageOf(error),
    });
    return undefined;
  });
}

function accountOf(settings: BrokerSettings | NameServerSettings): ClusterOptions["credentials"] {
  const { consoleAccessKey: accessKey, consoleSecretKeyFile: file } = settings;
  if (accessKey && file) return credentialsOf({ "access-key": accessKey, "secret-key-file": file });
  if (accessKey || file) {
    throw new UsageError("consoleAccessKey and consoleSecretKeyFile must be used together.");
  }
  return settings.innerCredentials ?? settings.initialUser;
}

/** Reports readiness and waits until the process is asked to stop. Then stops the console, if there is one. */
export async function serve(
  running: RunningConsole | undefined,
  status: string,
  surroundings: Surroundings,
): Promise<void> {
  if (running) surroundings.print(`The console is at ${running.url}\n`);
  surroundings.ready?.(status);
  await surroundings.stopRequested;
  await running?.stop();
}
