// SPDX-License-Identifier: Apache-2.0
/** Rebuilds a cluster's folder from its hosts. They have everything but the keys of the authorities. */
import { existsSync, mkdirSync, renameSync } from "node:fs";
import { basename, dirname, join, posix, relative, resolve } from "node:path";
import { replaceFile, replaceSecretFile } from "../../../base/os/replace_file.ts";
import { printable } from "../../../base/text/printable.ts";
import { UsageError } from "../../../base/usage_error.ts";
import { confirm } from "../../command/confirm.ts";
import { adminCommand } from "../command.ts";
import { type Described, describedIn } from "../../../deploy/deployment.ts";
import { descriptionFile, hasOwnEtcd, isPlainHost } from "../../../deploy/description.ts";
import type { Fleet } from "../../../deploy/fleet.ts";
import { IGNORED } from "../../../deploy/generate.ts";
import { givenFilesOf } from "../../../deploy/given_files.ts";
import { filesIn, listConfiguration, settingsIn, type Survey } from "../../../deploy/host_state.ts";
import { resume } from "../../../deploy/journal.ts";
import { innerCredentialsIn, jsonSetting } from "../../../deploy/refusals.ts";
import { latestRevision, noteRevisions, revisionIn } from "../../../deploy/revision.ts";
import {
  AUTHORITY_NAMES,
  certificatesIn,
  isCertificateOf,
  newAuthorityCertificate,
  newKey,
  readIfPresent,
  SECRETS,
} from "../../../deploy/secrets.ts";
import { dryRunOption, fleetOptions, folderOperand, withFleet } from "./fleet.ts";
import { saveContext } from "./save_context.ts";

const NO_REVISION =
  "has no description of this cluster. Hosts get one with each deployment by 0.3.0 or later";

export const fetchCommand = adminCommand({
  name: "fetch",
  summary: "Get the folder of a deployed cluster from its hosts",
  help: "Writes the description, the secrets and the certificates that were last deployed. A file that it " +
    "replaces is kept as NAME.bak. The hosts don't have the keys of the authorities: without those, new " +
    "certificates need `rmq cluster rotate FOLDER authority`.",
  isLocal: true,
  operands: [folderOperand, { name: "HOST", isOptional: true }],
  options: {
    directory: { value: "DIR", help: "The cluster's configuration on HOST (default /etc/rmq/FOLDER)" },
    ...dryRunOption,
    ...fleetOptions,
  },
  examples: [
    ["cluster fetch prod 10.0.0.1", "Rebuild a lost folder"],
    ["cluster fetch prod", "Bring an older copy of the folder up to date"],
  ],
  run: (context) =>
    withFleet(context, async (fleet) => {
      const { given, operands: [folder, host], out, surroundings } = context;
      resume(folder, "fetch");
      const directory = given.directory ?? posix.join("/etc/rmq", basename(resolve(folder)));
      const first = host === undefined
        ? describedIn(folder)
        : await describedOn(fleet, folder, host, directory);
      // The first description may be an old one, which lacks hosts.
      const known = latestRevision(await fleet.survey(first.site));
      if (known === undefined) throw new Error(`each host that answers ${NO_REVISION}.`);
      const survey = await fleet.survey(describedIn(folder, known.description).site);
      const latest = latestRevision(survey) ?? known;
      const described = describedIn(folder, latest.description);
      const files = [...await folderFiles(described, survey)].filter(([path, content]) =>
        readIfPresent(path) !== content
      );
      await out.line(`Revision ${latest.number}, deployed at ${printable(latest.time)}:`);
      for (const [path] of files) {
        await out.line(`  ${existsSync(path) ? "replace" : "write"} ${printable(path)}`);
      }
      if (given["dry-run"]) return;
      if (files.some(([path]) => existsSync(path))) {
        await confirm(surroundings, given.yes, "Replace these files");
      }
      for (const [path, content] of files) {
        keepAndWrite(folder, path, content);
      }
      noteRevisions(folder, [latest]);
      saveContext(described.site, surroundings);
      for (const name of AUTHORITY_NAMES) {
        const [key, cert] = ["key", "pem"].map((ending) => join(folder, SECRETS, `${name}.${ending}`));
        if (existsSync(key) && isCertificateOf(readIfPresent(cert)!, readIfPresent(key)!)) continue;
        if (existsSync(key)) renameSync(key, `${key}.bak`);
        fleet.operator.warn(`${key} is missing. Restore it, or run \`rmq cluster rotate FOLDER authority\`.`);
      }
    }),
});

async function describedOn(
  fleet: Fleet,
  folder: string,
  host: string,
  directory: string,
): Promise<Described> {
  if (!isPlainHost(host)) throw new UsageError(`HOST must be an IP address or a host name, not ${host}.`);
  const revision = revisionIn(filesIn(await fleet.ssh.run(host, listConfiguration(directory)), "config"));
  if (revision === undefined) throw new Error(`${directory} on ${host} ${NO_REVISION}.`);
  return describedIn(folder, revision.description);
}

/** The contents of the folder's files, by their paths. The description comes last. */
export async function folderFiles({ site, text }: Described, survey: Survey): Promise<Map<string, string>> {
  const { folder, description } = site;
  const files = new Map<string, string>();
  const add = (path: string, content: string | undefined) => {
    // A host's description must not place files elsewhere on this machine.
    const isInside = !relative(folder, resolve(folder, path)).startsWith("..");
    if (content && isInside && !files.has(resolve(folder, path))) files.set(resolve(folder, path), content);
  };
  const addSecret = (name: string, content: string | undefined) => add(`${SECRETS}/${name}`, content);
  const number = latestRevision(survey)?.number;
  for (const [host, { files: { config } }] of survey.states) {
    if (revisionIn(config)?.number !== number) continue;
    const properties = [...config].find(([name]) => name.endsWith(".properties"))?.[1];
    const inner = innerCredentialsIn(properties);
    const line = (value: string | undefined) => value && `${value}\n`;
    addSecret("admin.secret", line(jsonSetting(properties, "initAuthenticationUser")?.password));
    addSecret("inner.secret", line(inner?.secretKey));
    addSecret("inner.user", line(inner?.accessKey));
    addSecret("password.key", config.get("password.key"));
    add("ca.pem", config.get("ca.pem"));
    const trusted = {
      "ca": config.get(description.certificates ? "cluster-ca.pem" : "ca.pem"),
      "etcd-ca": hasOwnEtcd(description) ? config.get("etcd-ca.pem") : undefined,
    };
    for (const name of AUTHORITY_NAMES) {
      const [cert, ...others] = certificatesIn(trusted[name] ?? "");
      const next = readIfPresent(join(folder, SECRETS, `${name}.next.pem`));
      addSecret(`${name}.pem`, cert);
      addSecret(`${name}.former.pem`, others.filter((one) => one !== next).join(""));
    }
    for (const stem of hasOwnEtcd(description) ? ["server", "etcd"] : ["server"]) {
      addSecret(`${host}.${stem}.key`, config.get(`${stem}.key`));
    }
    for (const name of ["server.pem", "etcd.pem", "etcd.key", "etcd-ca.pem"]) {
      add(`hosts/${host}/config/${name}`, config.get(name));
    }
    for (const { name, path } of givenFilesOf(site, host)) add(path, config.get(name));
    const passwordFile = description.etcd?.passwordFile;
    if (passwordFile) {
      add(passwordFile, line(settingsIn(config.get("namesrv.properties")).get("controllerEtcdPassword")));
    }
  }
  if (!hasOwnEtcd(description) && !existsSync(join(folder, SECRETS, "etcd-ca.pem"))) {
    // Every folder has this authority, although no host uses it.
    const key = newKey();
    addSecret("etcd-ca.key", key);
    addSecret("etcd-ca.pem", await newAuthorityCertificate(`rmq ${description.name} etcd`, key));
  }
  if (!existsSync(join(folder, ".gitignore"))) add(".gitignore", IGNORED);
  add(descriptionFile(folder), text);
  return files;
}

function keepAndWrite(folder: string, path: string, content: string): void {
  const isPublic = ["ca.pem", ".gitignore"].some((name) => path === resolve(folder, name));
  mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
  const former = readIfPresent(path);
  if (former !== undefined) replaceSecretFile(`${path}.bak`, former);
  (isPublic ? replaceFile : replaceSecretFile)(path, content);
}
