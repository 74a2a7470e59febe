// SPDX-License-Identifier: Apache-2.0
/** Admin requests about the catalog. */
import { type Adoption, type CatalogStatus, WITH_TOPICS_FIELD } from "../protocol/bodies/catalog.ts";
import { topicRequest } from "../protocol/headers/admin_topic.ts";
import { encodeJson } from "../protocol/java_json.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ACCEPTS_PARTIAL } from "../protocol/sight.ts";
import { type AdminPeer, ask, tryJson } from "./ask.ts";

/** Adopting copies whole tables. */
const ADOPT_TIMEOUT_MS = 600_000;

/** Undefined for a server without `catalogSet`. @param withTopics makes it look through all its topics */
export function catalogStatus(server: AdminPeer, withTopics = false): Promise<CatalogStatus | undefined> {
  const fields = { ...ACCEPTS_PARTIAL, ...withTopics && { [WITH_TOPICS_FIELD]: "true" } };
  return tryJson(server, RequestCode.GET_CATALOG_STATUS, fields);
}

/** The home begins a new term. Any other server gives up its own tables. Masters then add their topics and groups. */
export async function adoptCatalog(server: AdminPeer, adoption: Adoption): Promise<void> {
  const patient = { ...server, timeoutMs: Math.max(server.timeoutMs, ADOPT_TIMEOUT_MS) };
  await ask(patient, RequestCode.ADOPT_CATALOG, undefined, encodeJson(adoption));
}

export async function reopenTopic(master: AdminPeer, topic: string): Promise<void> {
  await ask(master, RequestCode.REOPEN_TOPIC, topicRequest.encode({ topic }));
}
