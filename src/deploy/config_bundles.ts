// SPDX-License-Identifier: Apache-2.0
/**
 * A host that misses a deployment gets its files as a bundle, which the name servers keep until it boots. A bundle
 * is sealed with the host's own key, so only the folder can write it and only the host can read it. It has no
 * units and no programs, because the host opens it as the servers' account and not as root.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import * as v from "valibot";
import { PasswordCipher } from "../access/users/password_cipher.ts";
import type { Cluster } from "../admin/cluster.ts";
import { replaceSecretFile } from "../base/os/replace_file.ts";
import { NameServerApi } from "../requests/name_server_api.ts";
import { COMMITMENTS } from "./commitments.ts";
import type { Generated } from "./generate.ts";
import { REVISION_ON_HOST, revisionIn } from "./revision.ts";
import { readIfPresent } from "./secrets.ts";

const SEALING_KEY = "server.key";
/** A file beside the configuration, with the revision of the last bundle that the host has taken. */
const TAKEN = "parcel.taken";

const schema = v.object({
  revision: v.number(),
  files: v.record(v.pipe(v.string(), v.regex(/^\w[\w.-]*$/)), v.string()),
});

type ConfigBundle = v.InferOutput<typeof schema>;

/** The commitments stay as they are: a later deployment reads from them what it has yet to set up. */
export function sealedBundle({ hostFiles }: Generated, host: string, revision: number): string {
  const own = hostFiles.filter((one) =>
    one.host === host && one.place === "config" && one.name !== COMMITMENTS
  );
  const files = Object.fromEntries(own.map(({ name, content }) => [name, content]));
  return new PasswordCipher([files[SEALING_KEY]]).encrypt(JSON.stringify({ revision, files }));
}

export function nameServerAt(cluster: Cluster, address: string): NameServerApi {
  const { peer, timeoutMs } = cluster.at(address);
  return new NameServerApi(peer, timeoutMs);
}

/**
 * Writes the files of the latest bundle, unless the host has that revision. No server of the host may be running.
 * @returns that revision; undefined if there is nothing new @throws Error if no bundle fits the host's key
 */
export function takeBundle(directory: string, sealed: readonly string[]): number | undefined {
  if (sealed.length === 0) return undefined;
  const read = (name: string) => readIfPresent(join(directory, name)) ?? "";
  const cipher = new PasswordCipher([read(SEALING_KEY)]);
  const [latest] = sealed.flatMap((text) => cipher.decrypt(text) ?? [])
    .map((text): ConfigBundle => v.parse(schema, JSON.parse(text))).sort((a, b) => b.revision - a.revision);
  if (latest === undefined) {
    throw new Error("the files that wait for this host are for another key. Run `rmq cluster deploy`.");
  }
  const deployed = revisionIn(new Map([[REVISION_ON_HOST, read(REVISION_ON_HOST)]]));
  if (latest.revision <= Math.max(deployed?.number ?? 0, Number(read(TAKEN)))) return undefined;
  for (const [name, content] of Object.entries(latest.files)) {
    // Only a deployment adds a server.
    if (name.endsWith(".properties") && !existsSync(join(directory, name))) continue;
    if (read(name) !== content) replaceSecretFile(join(directory, name), content);
  }
  replaceSecretFile(join(directory, TAKEN), `${latest.revision}\n`);
  return latest.revision;
}
