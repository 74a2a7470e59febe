// SPDX-License-Identifier: Apache-2.0
export interface BannerFacts {
  readonly nameServers: string;
  readonly broker: { readonly address: string; readonly grpcAddress?: string | undefined };
  readonly consoleUrl?: string | undefined;
  readonly storeDirectory: string;
}

const DEFAULT_NAME_SERVER = "127.0.0.1:9876";
const LABEL_WIDTH = 14;

/** What a new user needs after `rmq standalone`: what to connect to, where the data is, how to stop. */
export function banner({ nameServers, broker, consoleUrl, storeDirectory }: BannerFacts): string {
  const option = nameServers === DEFAULT_NAME_SERVER ? "" : ` -n ${nameServers}`;
  const rows = Object.entries({
    "Name server": `${nameServers} (namesrvAddr of remoting clients)`,
    "gRPC": broker.grpcAddress && `${broker.grpcAddress} (endpoint of 5.x gRPC clients)`,
    "Console": consoleUrl,
    "Broker": broker.address,
    "Data": storeDirectory,
    "Try": `rmq topic create hello${option}`,
  });
  const lines = rows.filter(([, text]) => text).map(([label, text]) =>
    `  ${label.padEnd(LABEL_WIDTH)}${text}\n`
  );
  return `\nrmq is ready.\n\n${lines.join("")}\nPress Ctrl-C to stop. The data is kept.\n`;
}
