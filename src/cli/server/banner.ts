// SPDX-License-Identifier: Apache-2.0
import { rmqCommand, shellWord } from "../../base/text/command_line.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";

export interface BannerFacts {
  readonly nameServers: string;
  readonly broker: {
    readonly address: string;
    readonly grpcAddress?: string | undefined;
    readonly protocols?: ReadonlyMap<string, { readonly address: string }>;
  };
  readonly consoleUrl?: string | undefined;
  readonly storeDirectory: string;
  readonly settings: Pick<BrokerSettings, "tls">;
}

const DEFAULT_NAME_SERVER = "127.0.0.1:9876";
const LABEL_WIDTH = 14;

/** What a new user needs after `rmq standalone`: what to connect to, where the data is, how to stop. */
export function banner({ nameServers, broker, consoleUrl, storeDirectory, settings }: BannerFacts): string {
  const create = nameServers === DEFAULT_NAME_SERVER
    ? "rmq topic create hello"
    : rmqCommand`topic create hello -n ${nameServers}`;
  const amqp = broker.protocols?.get("amqp")?.address;
  const rows = Object.entries({
    "Name server": `${nameServers} (namesrvAddr of remoting clients)`,
    "gRPC": broker.grpcAddress && `${broker.grpcAddress} (endpoint of 5.x gRPC clients)`,
    "MQTT": broker.protocols?.get("mqtt")?.address,
    "JMS": amqp &&
      `amqp${settings.tls.server.mode === "enforcing" ? "s" : ""}://${amqp} (Qpid JMS, AMQP 1.0)`,
    "Console": consoleUrl,
    "Broker": broker.address,
    "Data": storeDirectory,
    "Try": [create, ...tlsArguments(settings.tls).map(shellWord)].join(" "),
  });
  const lines = rows.filter(([, text]) => text).map(([label, text]) =>
    `  ${label.padEnd(LABEL_WIDTH)}${text}\n`
  );
  return `\nrmq is ready.\n\n${lines.join("")}\nPress Ctrl-C to stop. The data is kept.\n`;
}

/** If TLS is required, a command connects the way the broker connects to its name server. */
function tlsArguments({ server, client = {} }: BrokerSettings["tls"]): string[] {
  if (server.mode !== "enforcing") return [];
  const { trustCertPath, certPath = "FILE", keyPath = "FILE" } = client;
  return [
    ...server.certPath && trustCertPath ? ["--tls-ca", trustCertPath] : ["--tls-verify", "none"],
    ...server.clientAuth === "require" ? ["--tls-cert", certPath, "--tls-key", keyPath] : [],
  ];
}
