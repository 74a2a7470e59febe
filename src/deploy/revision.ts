// SPDX-License-Identifier: Apache-2.0
/**
 * Every host keeps the description that was last deployed, with a revision. A folder notes the revisions that it
 * has seen, so that an older copy of it can't undo what another one has deployed.
 */
import { join } from "node:path";
import * as v from "valibot";
import { replaceFile } from "../base/os/replace_file.ts";
import { printable } from "../base/text/printable.ts";
import type { HostState, Survey } from "./host_state.ts";
import { digestOf } from "./programs.ts";
import { readIfPresent, SECRETS } from "./secrets.ts";

export const REVISION_ON_HOST = "deployed.json";
const REVISION_IN_FOLDER = "revision";
const SHARED_SECRETS = [
  "admin.secret",
  "inner.secret",
  "password.key",
  "ca.pem",
  "ca.next.pem",
  "ca.former.pem",
];

const schema = v.object({
  number: v.number(),
  /** The digest of the description and the secrets. */
  digest: v.string(),
  time: v.string(),
  hosts: v.array(v.string()),
  /** The text of `cluster.yml`. */
  description: v.string(),
});

export type Revision = v.InferOutput<typeof schema>;

/** What a folder has, and what it knows of the hosts. */
export interface FolderRevision {
  readonly digest: string;
  readonly seenDigests: readonly string[];
}

/** Undefined if the host has none, as after a deployment by 0.2.0, or a damaged one. */
export function revisionIn(config: HostState["files"]["config"]): Revision | undefined {
  try {
    return v.parse(schema, JSON.parse(config.get(REVISION_ON_HOST) ?? ""));
  } catch {
    // The next deployment writes it.
    return undefined;
  }
}

export function latestRevision({ states }: Survey): Revision | undefined {
  return [...states.values()].flatMap(({ files }) => revisionIn(files.config) ?? [])
    .sort((a, b) => b.number - a.number).at(0);
}

/** @param description the text of `cluster.yml` */
export function folderRevision(folder: string, description: string): FolderRevision {
  const secrets = SHARED_SECRETS.map((name) => readIfPresent(join(folder, SECRETS, name))?.trim());
  return {
    digest: digestOf(JSON.stringify([description, ...secrets])),
    seenDigests: readIfPresent(join(folder, REVISION_IN_FOLDER))?.match(/\b[\da-f]{64}\b/g) ?? [],
  };
}

/** Before a deployment, a folder notes both the hosts' revision and its own, since it may be interrupted. */
export function noteRevisions(folder: string, revisions: readonly (Revision | undefined)[]): void {
  const lines = new Set(revisions.flatMap((one) => one ? `${one.number} ${one.digest}\n` : []));
  replaceFile(join(folder, REVISION_IN_FOLDER), [...lines].join(""));
}

/** @throws Error if the hosts have a revision that the folder has never seen */
export function requireCurrent(survey: Survey, { digest, seenDigests }: FolderRevision): void {
  const latest = latestRevision(survey);
  if (latest === undefined || [digest, ...seenDigests].includes(latest.digest)) return;
  throw new Error(
    `the hosts have revision ${latest.number}, deployed at ${
      printable(latest.time)
    } from another copy of this ` +
      "folder. Get it with `rmq cluster fetch`, or undo it with `rmq cluster deploy --overwrite`.",
  );
}
