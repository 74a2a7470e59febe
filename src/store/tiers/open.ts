// SPDX-License-Identifier: Apache-2.0
/** The entry point of tiered storage, loaded only by stores that use it. */
import type { ObjectLocation } from "../../base/objects/object_store.ts";
import { openObjectStore } from "../../base/objects/open.ts";
import type { S3Access } from "../../base/objects/s3_access.ts";
import { FORMAT_FOLDER } from "./format.ts";
import { migrate, type Migrated } from "./migration.ts";
import { Tiers, type TiersOptions } from "./tiers.ts";

export type { Tiers };
export type TiersFactory = (parts: Omit<TiersOptions, "objects" | "retentionMs" | "cacheBytes">) => Tiers;

export interface TierSettings {
  readonly location: ObjectLocation;
  readonly access: S3Access | undefined;
  /** Within the location; the same for a master and its slaves. */
  readonly folder: string;
  readonly retentionMs: number;
  readonly cacheBytes: number;
}

/** The tier in a directory of the store, for the topics whose retention is longer than the log's. */
export async function prepareLocalTier(
  directory: string,
  cacheBytes: number,
  logRetentionMs: () => number,
): Promise<TiersFactory> {
  const objects = await openObjectStore({ directory }, undefined, FORMAT_FOLDER);
  return (parts) => new Tiers({ ...parts, objects, retentionMs: 0, cacheBytes, logRetentionMs });
}

/** Copies the local tier in a directory to tiered storage. */
export async function uploadLocalTier(
  directory: string,
  { location, access, folder }: TierSettings,
): Promise<Migrated> {
  const local = await openObjectStore({ directory }, undefined, FORMAT_FOLDER);
  const shared = await openObjectStore(location, access, `${folder}/${FORMAT_FOLDER}`);
  return await migrate(local, shared).finally(() => shared.close());
}

/** Makes no request, so a broker starts while its object storage is away. */
export async function prepareTiers(
  { location, access, folder, retentionMs, cacheBytes }: TierSettings,
): Promise<TiersFactory> {
  const objects = await openObjectStore(location, access, `${folder}/${FORMAT_FOLDER}`);
  return (parts) => new Tiers({ ...parts, objects, retentionMs, cacheBytes });
}
