// SPDX-License-Identifier: Apache-2.0
import { existsSync, readdirSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { Document } from "yaml";
import { splitAddresses } from "../../../base/net/addresses.ts";
import { rmqCommand } from "../../../base/text/command_line.ts";
import { printable } from "../../../base/text/printable.ts";
import { replaceFile } from "../../../base/os/replace_file.ts";
import { UsageError } from "../../../base/usage_error.ts";
import { ROUTE_POLL_MS } from "../../../protocol/client_timing.ts";
import type { Given, Options } from "../../command/args.ts";
import { adminCommand, numberOption } from "../command.ts";
import {
  descriptionFile,
  descriptionOf,
  type Layout,
  LAYOUTS,
  readDocument,
  SET_SIZES,
  textOf,
} from "../../../deploy/description.ts";
import { layoutOf, placesOf, readBrokerFiles, settingsOf } from "../../../deploy/from_apache.ts";
import { generate, writeGenerated } from "../../../deploy/generate.ts";
import {
  defaultBrokersPerHost,
  MAX_BROKERS_PER_HOST,
  NAME_SERVER_COUNT,
  newSets,
} from "../../../deploy/placement.ts";
import { SECRETS } from "../../../deploy/secrets.ts";
import { managedBrokerKeys } from "../../../deploy/server_settings.ts";
import { hostsSite, storeOf } from "../../../deploy/site.ts";
import { saveContext } from "./save_context.ts";

const CERTIFICATE_MS = 730 * 86_400_000;

const options = {
  "hosts": { value: "HOSTS", help: "IP addresses or names of the hosts, separated by commas" },
  "from": {
    help:
      "Take names, hosts, ports and settings from the FILEs: the\nconfiguration of existing brokers, also in DLedger mode",
  },
  "layout": { value: "NAME", help: `${LAYOUTS.join(", ")} (default failover)` },
  "brokers-per-host": {
    value: "N",
    help: "Add sets until every host has this many brokers\n(default 1, or 2 in a layout with pairs)",
  },
  "etcd": { value: "URLS", help: "Use an existing etcd: its client URLs, separated by commas" },
  "etcd-ca": { value: "FILE", help: "Authorities for the certificates of that etcd (PEM)" },
  "etcd-cert": { value: "FILE", help: "Client certificate for that etcd (PEM)" },
  "etcd-key": { value: "FILE", help: "Its private key" },
  "etcd-user": { value: "NAME", help: "A user of that etcd who may read and write /rmq/CLUSTER/" },
  "etcd-password-file": { value: "FILE", help: "File containing that user's password" },
} as const satisfies Options;

export const initCommand = adminCommand({
  name: "init",
  summary: "Describe a secured cluster, and generate the files of its hosts",
  help: "Writes FOLDER/cluster.yml, and from it each host's configuration, certificates and systemd units, " +
    "a scrape configuration for Prometheus, and a context. The cluster is named after the folder, and has " +
    "access control, TLS, gRPC and the console. Run it again after editing cluster.yml: it changes only " +
    "what the edit affects, and never replaces a secret. See docs/deploy/production.md.",
  isLocal: true,
  operands: [{ name: "FOLDER" }, { name: "FILE", isOptional: true, isRepeated: true }],
  options,
  examples: [
    [
      "cluster init prod --hosts 10.0.0.1,10.0.0.2,10.0.0.3",
      "One set of three brokers with automatic failover",
    ],
    ["cluster init prod --brokers-per-host 3", "Grow it to three sets, with a master on each host"],
    ["cluster init pairs --hosts mq1,mq2 --layout 2m-2s-sync", "Two masters and two slaves, crosswise"],
    ["cluster init prod --from conf/dledger/broker*.conf", "A cluster that takes over from those brokers"],
  ],
  async run({ given, operands: [folder, ...paths], out, surroundings }) {
    const file = descriptionFile(folder);
    const isNew = !existsSync(file);
    if (given.from !== paths.length > 0) {
      throw new UsageError(
        given.from ? "--from needs the files of the brokers." : `unexpected argument "${paths[0]}".`,
      );
    }
    if (given.from && !isNew) throw new Error(`${file} exists, and --from describes only a new cluster.`);
    const { document, notes } = isNew
      ? newDocument(folder, given, paths)
      : { document: readDocument(folder), notes: [] };
    const before = isNew ? undefined : JSON.stringify(document);
    if (!isNew) grow(document, file, given);
    setEtcd(document, given);
    const site = hostsSite(folder, descriptionOf(document.toJS(), file));
    const generated = await generate(site);
    const isEdited = JSON.stringify(document) !== before;
    if (isEdited) replaceFile(file, textOf(document));
    const changed = [...isEdited ? ["cluster.yml"] : [], ...writeGenerated(site, generated)];
    saveContext(site, surroundings);

    if (changed.length === 0) return await out.line("Nothing changed.");
    if (isNew) await out.line(`Wrote ${file}, and from it the files under ${join(folder, "hosts")}.`);
    for (const path of isNew ? [] : changed) {
      await out.line(`${existsSync(join(folder, path)) ? "Wrote" : "Deleted"} ${join(folder, path)}`);
    }
    await out.line();
    await out.table({
      columns: [{ head: "SET" }, { head: "PORT", isNumber: true }, { head: "MASTER" }, { head: "SLAVES" }],
      rows: site.description.sets.map(({ name, port, hosts: [master, ...slaves] }) => {
        return [name, port, master, slaves.join(", ") || "-"];
      }),
    });
    if (notes.length > 0) await out.line();
    for (const note of notes) await out.line(printable(note));
    await out.line();
    await out.facts([
      ["Back up", join(folder, SECRETS)],
      ["Try it here", rmqCommand`cluster up ${folder} --local`],
      ["Deploy it", rmqCommand`cluster deploy ${folder}`],
    ]);
  },
});

/** @param paths of `--from` */
export function newDocument(folder: string, given: Given<typeof options>, paths: readonly string[]) {
  if (given.hosts === undefined && !given.from) {
    throw new UsageError("--hosts is required for a new cluster.");
  }
  // Later runs delete what they did not generate under hosts/.
  if (existsSync(folder) && readdirSync(folder).length > 0) {
    throw new Error(`${folder} is not empty, and has no cluster.yml. Choose a new folder.`);
  }
  const files = readBrokerFiles(paths);
  const layout = LAYOUTS.find((one) => one === (given.layout ?? (given.from ? layoutOf(files) : "failover")));
  if (layout === undefined) {
    throw new UsageError(`--layout takes ${LAYOUTS.join(", ")}, not ${given.layout}.`);
  }
  const hosts = given.hosts === undefined ? undefined : splitAddresses(given.hosts);
  const needed = Math.max(2, SET_SIZES[layout]);
  if (hosts !== undefined && hosts.length < needed) {
    throw new UsageError(`the layout ${layout} needs at least ${needed} hosts.`);
  }
  const { name, ...places } = given.from ? placesOf(files, layout, hosts) : {
    name: basename(resolve(folder)),
    hosts: hosts!,
    nameServers: hosts!.slice(0, NAME_SERVER_COUNT),
    sets: [],
  };
  const isGrown = !given.from || given["brokers-per-host"] !== undefined;
  const added = isGrown ? newSets(layout, places.hosts, brokersPerHost(given, layout), places.sets) : [];
  const described = {
    name,
    layout,
    ...places,
    sets: [...places.sets, ...added],
    // Brokers that are taken over come with tables of their own.
    ...layout === "failover" && !given.from && { catalogSet: added[0].name },
    certificatesValidUntil: new Date(Date.now() + CERTIFICATE_MS).toISOString().split("T")[0],
  };
  const site = hostsSite(folder, descriptionOf(described, descriptionFile(folder)));
  const { settings, notes } = settingsOf(files, layout, managedBrokerKeys(site));
  if (given.from) {
    notes.push(
      `Before you deploy, put each set's store in ${
        storeOf(site, places.hosts[0], { name: "SET" })
      } on one of its hosts.`,
      "The cluster requires TLS and credentials of every client. See docs/from-apache/dledger.md.",
    );
  }
  const brokerSettings = {
    flushDiskType: "ASYNC_FLUSH",
    fileReservedTime: 72,
    // Brokers that are taken over may have groups that nobody runs any more.
    ...!given.from && { keepUntilConsumed: true },
    ...layout === "failover" && { shutdownForwardTime: ROUTE_POLL_MS },
    ...settings,
  };
  const document = new Document({ ...described, brokerSettings }, { aliasDuplicateObjects: false });
  document.commentBefore =
    " An rmq cluster. The first host of a set is its master. See docs/deploy/production.md.";
  return { document, notes };
}

function brokersPerHost(given: Given<typeof options>, layout: Layout): number {
  const bounds = { min: 1, max: MAX_BROKERS_PER_HOST };
  return numberOption("--brokers-per-host", given["brokers-per-host"], defaultBrokersPerHost(layout), bounds);
}

/** Options only add to an existing cluster. */
function grow(document: Document, file: string, given: Given<typeof options>): void {
  const { layout, hosts: known, sets } = descriptionOf(document.toJS(), file);
  if (given.layout !== undefined && given.layout !== layout) {
    throw new Error(`${file} has the layout ${layout}. For another layout, choose a new folder.`);
  }
  if (given.hosts === undefined && given["brokers-per-host"] === undefined) return;
  const hosts = given.hosts === undefined ? known : splitAddresses(given.hosts);
  const dropped = known.find((host) => !hosts.includes(host));
  if (dropped !== undefined) throw new Error(`--hosts lacks ${dropped}. To remove a host, edit ${file}.`);
  for (const host of hosts.filter((one) => !known.includes(one))) document.addIn(["hosts"], host);
  for (const set of newSets(layout, hosts, brokersPerHost(given, layout), sets)) {
    document.addIn(["sets"], document.createNode(set));
  }
}

function setEtcd(document: Document, given: Given<typeof options>): void {
  const pathOf = (file: string | undefined) => file && resolve(file);
  const etcd = {
    endpoints: given.etcd && splitAddresses(given.etcd),
    caFile: pathOf(given["etcd-ca"]),
    certFile: pathOf(given["etcd-cert"]),
    keyFile: pathOf(given["etcd-key"]),
    user: given["etcd-user"],
    passwordFile: pathOf(given["etcd-password-file"]),
  };
  for (const [key, value] of Object.entries(etcd)) {
    if (value !== undefined) document.setIn(["etcd", key], document.createNode(value));
  }
}
