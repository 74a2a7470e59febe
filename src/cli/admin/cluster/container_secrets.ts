// SPDX-License-Identifier: Apache-2.0
/** The secrets of the container files with failover. All containers of a kind share one certificate. */
import { chmodSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { splitAddresses } from "../../../base/net/addresses.ts";
import { replaceFile, replaceSecretFile } from "../../../base/os/replace_file.ts";
import { UsageError } from "../../../base/usage_error.ts";
import { writeProperties } from "../../../config/properties_file.ts";
import { adminCommand } from "../command.ts";
import { isPlainHost } from "../../../deploy/description.ts";
import {
  ADMIN_SECRET,
  newPassword,
  newPasswordKey,
  readIfPresent,
  SECRETS,
  Secrets,
} from "../../../deploy/secrets.ts";
import { accountSettings, ADMIN } from "../../../deploy/server_settings.ts";
import { folderOperand } from "./fleet.ts";

/** The directory in the folder that the containers mount. */
export const MOUNTED = "mounted";
export const ACCOUNTS_FILE = "accounts.properties";

/** The name under which the others reach a container; `index` counts from 0. */
export const CONTAINER_HOSTS = {
  compose: (name: string, index: number) => `${name}-${index + 1}`,
  kubernetes: (name: string, index: number) => `rmq-ha-${name}-${index}.rmq-ha-${name}`,
};

export const secretsCommand = adminCommand({
  name: "secrets",
  summary: "Make the passwords and certificates of the container files with failover",
  help:
    `PLATFORM is compose or kubernetes. The containers get the files in FOLDER/${MOUNTED}. Certificates ` +
    "last two to three years, and a run in a later year renews them. It never replaces a password or an " +
    "authority. See docs/deploy/containers.md.",
  isLocal: true,
  operands: [folderOperand, { name: "PLATFORM" }],
  options: { names: { value: "NAMES", help: "Further names of the servers, such as a load balancer's" } },
  examples: [[
    "cluster secrets rmq-ha kubernetes",
    `Write rmq-ha/${MOUNTED}, from which to create the Secret`,
  ]],
  async run({ given, operands: [folder, platform], out }) {
    if (platform !== "compose" && platform !== "kubernetes") {
      throw new UsageError(`PLATFORM is compose or kubernetes, not ${platform}.`);
    }
    const further = splitAddresses(given.names ?? "");
    const wrong = further.find((name) => !isPlainHost(name));
    if (wrong !== undefined) throw new UsageError(`--names takes IP addresses and host names, not ${wrong}.`);
    const hostsOf = (name: string) => [0, 1, 2].map((index) => CONTAINER_HOSTS[platform](name, index));
    const names = {
      server: [...new Set([...hostsOf("namesrv"), ...hostsOf("broker-a"), ...further])],
      etcd: hostsOf("etcd"),
    };
    const { files, authority } = await secretFiles(folder, names);
    for (const directory of [SECRETS, MOUNTED]) {
      mkdirSync(join(folder, directory), { recursive: true });
      chmodSync(join(folder, directory), 0o700);
    }
    for (const [path, content] of files) {
      if (readIfPresent(join(folder, path)) !== content) replaceSecretFile(join(folder, path), content);
    }
    // This file comes last, because it marks a folder whose secrets are complete.
    replaceFile(join(folder, "ca.pem"), authority);
    await out.facts([
      ["For the containers", join(folder, MOUNTED)],
      ["Authority", join(folder, "ca.pem")],
      ["User", `${ADMIN}, with the password in ${join(folder, ADMIN_SECRET)}`],
    ]);
  },
});

/** Writes nothing. @returns the files by their paths in the folder, new secrets first */
async function secretFiles(folder: string, names: Record<"server" | "etcd", readonly string[]>) {
  const secrets = new Secrets(folder);
  const accounts = accountSettings({
    admin: (await secrets.shared("admin.secret", newPassword)).trim(),
    inner: (await secrets.shared("inner.secret", newPassword)).trim(),
    innerUser: "inner",
  });
  const mounted: Record<string, string> = {
    [ACCOUNTS_FILE]: writeProperties(Object.entries(accounts)),
    "password.key": await secrets.shared("password.key", newPasswordKey),
  };
  for (const [stem, name] of [["server", "ca"], ["etcd", "etcd-ca"]] as const) {
    const authority = await secrets.authority(name, `rmq containers ${name}`);
    const { key, cert } = await secrets.identity(`${stem}.key`, authority, {
      names: names[stem],
      notAfter: new Date(Date.UTC(new Date().getUTCFullYear() + 3, 0)),
      known: readIfPresent(join(folder, MOUNTED, `${stem}.pem`)),
    });
    Object.assign(mounted, {
      [`${stem}.key`]: key,
      [`${stem}.pem`]: cert,
      [`${name}.pem`]: authority.trusted,
    });
  }
  const paths = Object.entries(mounted).map(([name, content]) => [`${MOUNTED}/${name}`, content] as const);
  return { files: new Map([...secrets.made, ...paths]), authority: mounted["ca.pem"] };
}
