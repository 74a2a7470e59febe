// SPDX-License-Identifier: Apache-2.0
/** `cluster.yml`: the one file from which all files of a cluster's hosts are generated. */
import { existsSync, readFileSync } from "node:fs";
import { isIP } from "node:net";
import { join } from "node:path";
import * as v from "valibot";
import { type Document, isScalar, parseDocument, visit } from "yaml";
import { isHost } from "../base/net/addresses.ts";
import { parseLocation } from "../base/objects/object_store.ts";
import { ENDPOINT_FORM, isEndpoint } from "../base/objects/s3_access.ts";
import { parseDuration } from "../base/text/time_text.ts";
import { printable } from "../base/text/printable.ts";
import { isHostAndPort } from "../config/kinds.ts";
import { isTopicPattern, MIN_MIRROR_BYTES_PER_SECOND } from "../protocol/bodies/mirror.ts";

export const LAYOUTS = ["failover", "2m-noslave", "2m-2s-async", "2m-2s-sync"] as const;
export type Layout = typeof LAYOUTS[number];

/** Brokers in a new set. */
export const SET_SIZES: Readonly<Record<Layout, number>> = {
  "failover": 3,
  "2m-noslave": 1,
  "2m-2s-async": 2,
  "2m-2s-sync": 2,
};

const text = v.pipe(v.string(), v.regex(/^\P{Cc}+$/u, "must be one line of text"));
/** Names become parts of file names and of systemd's unit names. */
const name = v.pipe(v.string(), v.regex(/^[a-z\d][\w-]{0,39}$/i, "must be 1 to 40 letters, digits, _ and -"));
const host = v.pipe(v.string(), v.check(isPlainHost, "must be an IP address or a host name, without a port"));
const hosts = v.pipe(
  v.array(host),
  v.nonEmpty("must name a host"),
  v.check((list) => new Set(list.map((one) => one.toLowerCase())).size === list.length, "names a host twice"),
);
const PORT_RANGE = "must be a port from 1026 to 65534";
const port = v.pipe(v.number(), v.integer(), v.minValue(1026, PORT_RANGE), v.maxValue(65_534, PORT_RANGE));
/** Brokers split the path of their log at commas. */
const directory = v.pipe(text, v.regex(/^\/[^,]*$/, "must be an absolute path without a comma"));
const settings = v.optional(
  v.record(v.string(), v.pipe(v.union([v.string(), v.number(), v.boolean()]), v.transform(String))),
  {},
);

const duration = v.pipe(
  v.string(),
  v.check((given) => (parseDuration(given) ?? 0) >= 1000, "must be a time such as 5m or 14d"),
);
const backupLocation = v.pipe(
  text,
  v.check(
    (given) => /^(\/|s3:)/.test(given) && parseLocation(given) !== undefined,
    "must be an absolute path or s3://BUCKET/PREFIX",
  ),
);

const brokerSet = v.strictObject({
  name,
  hosts,
  port,
  grpcPort: port,
  metricsPort: port,
  mqttPort: v.optional(port),
  amqpPort: v.optional(port),
});

/** Paths are on this machine, relative to the description. */
const mirrorSource = v.strictObject({
  /** The name by which the cluster knows its source. */
  from: name,
  topics: v.pipe(
    v.array(
      v.pipe(v.string(), v.check(isTopicPattern, "must be a topic's name, in which * stands for any text")),
    ),
    v.nonEmpty("must name a topic"),
  ),
  /** One copies, and the others stand by. */
  hosts,
  nameServers: v.pipe(
    v.array(v.pipe(v.string(), v.check(isHostAndPort, "must be host:port"))),
    v.nonEmpty("must name a name server"),
  ),
  accessKey: v.optional(text),
  secretKeyFile: v.optional(text),
  caFile: v.optional(text),
  certFile: v.optional(text),
  keyFile: v.optional(text),
  tlsVerify: v.optional(v.picklist(["name", "chain", "none"], "must be name, chain or none")),
  maxBytesPerSecond: v.optional(v.pipe(
    v.number(),
    v.safeInteger(),
    v.minValue(MIN_MIRROR_BYTES_PER_SECOND, `must be at least ${MIN_MIRROR_BYTES_PER_SECOND}`),
  )),
});

const schema = v.strictObject({
  name,
  layout: v.picklist(LAYOUTS, `must be one of ${LAYOUTS.join(", ")}`),
  hosts,
  nameServers: hosts,
  sets: v.pipe(v.array(brokerSet), v.nonEmpty("must have a broker set")),
  /** The set that keeps the catalog. */
  catalogSet: v.optional(name),
  certificatesValidUntil: v.pipe(v.string(), v.isoDate("must be a date such as 2030-12-31")),
  /** Further names in every host's certificate, such as a load balancer's. */
  certificateNames: v.optional(hosts),
  /** The operator's own certificates for clients. Paths are as for `etcd`, and `{host}` stands for each host. */
  certificates: v.optional(v.strictObject({ caFile: text, certFile: text, keyFile: text })),
  backup: v.optional(v.strictObject({
    location: backupLocation,
    every: v.optional(duration, "5m"),
    keep: v.optional(duration, "14d"),
    endpoint: v.optional(v.pipe(text, v.check(isEndpoint, `must be ${ENDPOINT_FORM}`))),
    region: v.optional(text),
    credentialsFile: v.optional(text),
  })),
  /** The clusters that this one is a copy of. */
  mirrors: v.optional(v.array(mirrorSource)),
  /** An existing etcd. Paths are on this machine, relative to the description. */
  etcd: v.optional(v.strictObject({
    endpoints: v.pipe(v.array(text), v.nonEmpty("must name a URL")),
    caFile: v.optional(text),
    certFile: v.optional(text),
    keyFile: v.optional(text),
    user: v.optional(text),
    passwordFile: v.optional(text),
  })),
  directories: v.optional(
    v.strictObject({
      config: v.optional(directory, "/etc/rmq"),
      data: v.optional(directory, "/var/lib/rmq"),
      logs: v.optional(directory, "/var/log/rmq"),
    }),
    {},
  ),
  ports: v.optional(
    v.strictObject({
      nameServer: v.optional(port, 9876),
      console: v.optional(port, 8876),
      controller: v.optional(port, 9878),
      controllerMetrics: v.optional(port, 5558),
      // Not etcd's usual ports: Debian's package starts an etcd of its own on those.
      etcd: v.optional(port, 9879),
      etcdPeer: v.optional(port, 9880),
    }),
    {},
  ),
  brokerSettings: settings,
  nameServerSettings: settings,
});

export type Description = v.InferOutput<typeof schema>;
export type MirrorSource = v.InferOutput<typeof mirrorSource>;
export type BrokerSet = v.InferOutput<typeof brokerSet>;

/** Excludes what ssh would read as an option, and what a certificate can't name. */
export function isPlainHost(host: string): boolean {
  return isHost(host) && !/^-|%|\.$/.test(host) && host.length <= 200;
}

export const descriptionFile = (folder: string) => join(folder, "cluster.yml");

export const hasFailover = ({ layout }: Description) => layout === "failover";
export const hasOwnEtcd = (description: Description) => hasFailover(description) && !description.etcd;

export function addressOf(host: string, port: number): string {
  return isIP(host) === 6 ? `[${host}]:${port}` : `${host}:${port}`;
}

/** The description with its comments. @throws Error if it is missing or not YAML */
export function readDocument(folder: string): Document {
  const file = descriptionFile(folder);
  if (!existsSync(file)) {
    throw new Error(`${file} does not exist. Create it with \`rmq cluster init NAME --hosts HOSTS\`.`);
  }
  const document = parseDocument(readFileSync(file, "utf8"));
  if (document.errors.length > 0) throw new Error(`${file}: ${document.errors[0].message}`);
  return document;
}

/** The paths of `hosts`, and of the hosts of each set and mirror. */
export function hostListsOf(document: Document): (string | number)[][] {
  const each = (key: string) =>
    (document.toJS()[key] as unknown[] | undefined ?? []).map((_, at) => [key, at, "hosts"]);
  return [["hosts"], ...each("sets"), ...each("mirrors")];
}

/** Lists of hosts take one line. */
export function textOf(document: Document): string {
  visit(document, {
    Seq(_, list) {
      if (list.range === undefined && list.items.every(isScalar)) list.flow = true;
    },
  });
  return document.toString({ flowCollectionPadding: false, lineWidth: 0 });
}

/** @throws Error that names the file and the key */
export function readDescription(folder: string): Description {
  return descriptionOf(readDocument(folder).toJS(), descriptionFile(folder));
}

/** @param source names the data in errors @throws Error */
export function descriptionOf(data: unknown, source: string): Description {
  const result = v.safeParse(schema, data);
  const problem = result.success ? contradiction(result.output) : issueText(result.issues[0]);
  if (problem !== undefined) throw new Error(`${source}: ${printable(problem)}.`);
  return result.output as Description;
}

function issueText(issue: v.BaseIssue<unknown>): string {
  const key = v.getDotPath(issue) ?? "the description";
  if (issue.expected === "never") return `${key} is not a known key`;
  if (issue.input === undefined) return `${key} is missing`;
  const rule = issue.message.startsWith("Invalid") ? `has the wrong type (${issue.message})` : issue.message;
  return `${key} ${rule}: ${JSON.stringify(issue.input)}`;
}

function contradiction(description: Description): string | undefined {
  const { layout, hosts, nameServers, sets, etcd, backup, mirrors = [] } = description;
  const unlisted = [...nameServers, ...[...sets, ...mirrors].flatMap((one) => one.hosts)].find((one) =>
    !hosts.includes(one)
  );
  if (unlisted !== undefined) return `${unlisted} has a server, but is not in hosts`;
  const size = SET_SIZES[layout];
  const names = new Set(["namesrv", "etcd"]);
  for (const { name, hosts: { length } } of sets) {
    if (names.has(name)) return `the name ${name} is taken; give the set another one`;
    names.add(name);
    if (length < size) return `${name} has ${length} of the ${size} hosts that the layout ${layout} needs`;
    if (size === 1 && length > 1) {
      return `${name} has ${length} hosts, but the layout ${layout} has no slaves`;
    }
  }
  const { catalogSet } = description;
  if (catalogSet !== undefined && !sets.some(({ name }) => name === catalogSet)) {
    return `catalogSet names ${catalogSet}, which is not in sets`;
  }
  if (etcd !== undefined && !hasFailover(description)) return `the layout ${layout} does not use etcd`;
  if (hasOwnEtcd(description) && nameServers.length < 3) return "etcd needs three hosts in nameServers";
  if (backup?.location.startsWith("s3:") && !(backup.endpoint && backup.credentialsFile)) {
    return "a backup to S3 needs backup.endpoint and backup.credentialsFile";
  }
  if (description.certificates && description.certificateNames) {
    return "certificateNames has no effect on your own certificates";
  }
  const sources = new Set([description.name]);
  for (const { from, accessKey, secretKeyFile, certFile, keyFile } of mirrors) {
    if (sources.has(from)) return `the name ${from} is taken; give the mirror's source another one`;
    sources.add(from);
    if (!accessKey !== !secretKeyFile) {
      return `the mirror from ${from} needs both accessKey and secretKeyFile`;
    }
    if (!certFile !== !keyFile) return `the mirror from ${from} needs both certFile and keyFile`;
  }
  const uses = new Map<string, string>();
  for (const { host, port, server } of portsOf(description)) {
    const address = addressOf(host, port);
    if (uses.has(address)) return `${uses.get(address)} and ${server} both need ${address}`;
    uses.set(address, server);
  }
  return undefined;
}

export interface PortUse {
  readonly host: string;
  readonly port: number;
  readonly server: string;
}

/** Every port of the cluster. A broker's are adjacent, and those of a new set come last. */
export function portsOf(description: Description): PortUse[] {
  const { ports, nameServers, sets } = description;
  const on = (hosts: readonly string[], server: string, list: readonly (number | undefined)[]) =>
    hosts.flatMap((host) => list.flatMap((port) => port === undefined ? [] : { host, port, server }));
  return [
    ...on(nameServers, "namesrv", [ports.nameServer, ports.console]),
    ...hasFailover(description)
      ? on(nameServers, "namesrv", [ports.controller, ports.controllerMetrics])
      : [],
    ...hasOwnEtcd(description) ? on(nameServers, "etcd", [ports.etcd, ports.etcdPeer]) : [],
    ...sets.flatMap(({ name, hosts, port, grpcPort, metricsPort, mqttPort, amqpPort }) =>
      on(hosts, name, [port - 2, port - 1, port, port + 1, grpcPort, metricsPort, mqttPort, amqpPort])
    ),
  ];
}
