// SPDX-License-Identifier: Apache-2.0
/** Admin requests about the catalog. */
import {
  type Adoption,
  type CatalogStatus,
  type LostChanges,
  SOURCE_FIELD,
  WITH_TOPICS_FIELD,
} from "../protocol/bodies/catalog.ts";
import { asArray, asInteger } from "../protocol/bodies/json_fields.ts";
import { topicRequest } from "../protocol/headers/admin_topic.ts";
import { encodeJson, parseJsonObject } from "../protocol/java_json.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ACCEPTS_PARTIAL } from "../protocol/visibility.ts";
import { type AdminPeer, ask, tryJson } from "./ask.ts";

/** Adopting and comparing may fetch whole tables. */
const ADOPT_TIMEOUT_MS = 600_000;

/** Undefined for a server without `catalogSet`. @param withTopics makes it look through all its topics */
export function catalogStatus(server: AdminPeer, withTopics = false): Promise<CatalogStatus | undefined> {
  const fields = { ...ACCEPTS_PARTIAL, ...withTopics && { [WITH_TOPICS_FIELD]: "true" } };
  return tryJson(server, RequestCode.GET_CATALOG_STATUS, fields);
}

/** The home begins a new term. Any other server gives up its own tables. Masters then add their topics and groups. */
export async function adoptCatalog(server: AdminPeer, adoption: Adoption): Promise<void> {
  await ask(patient(server), RequestCode.ADOPT_CATALOG, undefined, encodeJson(adoption));
}

/** What the server would lose if the copy of the broker at `source` replaced its own. */
export async function compareCatalog(server: AdminPeer, source: string): Promise<LostChanges> {
  const { body } = await ask(patient(server), RequestCode.COMPARE_CATALOG, { [SOURCE_FIELD]: source });
  const { count, changes } = parseJsonObject(body);
  return { count: asInteger(count, 0), changes: asArray(changes).map(String) };
}

export async function dismissLostChanges(server: AdminPeer): Promise<void> {
  await ask(server, RequestCode.DISMISS_LOST_CHANGES);
}

export async function reopenTopic(master: AdminPeer, topic: string): Promise<void> {
  await ask(master, RequestCode.REOPEN_TOPIC, topicRequest.encode({ topic }));
}

function patient(server: AdminPeer): AdminPeer {
  return { ...server, timeoutMs: Math.max(server.timeoutMs, ADOPT_TIMEOUT_MS) };
}
