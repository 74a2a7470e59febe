// SPDX-License-Identifier: Apache-2.0
/**
 * GET_RETAINED_SEGMENTS, at both ends. Without tiered storage, each replica keeps the topics that outlast the log in a
 * directory of its own. One that started later or with an empty disk, or that learned of a retention too late, fetches
 * the older segments from its peer.
 */
import type { Clock } from "../../../base/loop/clock.ts";
import { messageOf } from "../../../base/message_of.ts";
import type { ByteRange } from "../../../base/objects/object_store.ts";
import type { MasterApi } from "../../../requests/master_api.ts";
import { asArray, asInteger, asTextList, type JsonObject } from "../../../protocol/bodies/json_fields.ts";
import { retainedRequest } from "../../../protocol/headers/member.ts";
import { encodeJson, parseJsonObject } from "../../../protocol/java_json.ts";
import { RequestCode } from "../../../protocol/request_code.ts";
import { ResponseCode } from "../../../protocol/response_code.ts";
import { refused, ResponseError } from "../../../protocol/response_error.ts";
import type { Handler } from "../../../remoting/request.ts";
import type { MessageStore } from "../../../store/message_store.ts";
import { isObjectKey, MAX_TRANSFER_BYTES } from "../../../store/tiers/format.ts";
import type { OfferedSegment } from "../../../store/tiers/transfer.ts";
import type { Topics } from "../../topics/topics.ts";
import { missingQueueStarts, type NumberedStore } from "./queue_numbers.ts";

export type RetainingStore = NumberedStore & Partial<Pick<MessageStore, "retention" | "openLocalTier">>;

interface Sources {
  readonly store: RetainingStore;
  readonly topics: Pick<Topics, "has" | "table">;
}

type Peer = Pick<MasterApi, "body" | "maxOffset">;

/** Without a key, the request lists the segments. */
export function retainedHandlers(store: MessageStore): [number, Handler][] {
  return [[RequestCode.GET_RETAINED_SEGMENTS, async ({ fields }) => {
    const { key, position = 0, bytes } = retainedRequest.decode(fields);
    const tier = store.tiers?.isLocal ? store.tiers : undefined;
    if (key === undefined) {
      const logStart = store.minPhysicalOffset;
      const body = encodeJson({ logStart, ...offerToJson(await tier?.archive.offer() ?? []) });
      return { code: ResponseCode.SUCCESS, body };
    }
    const isInRange = bytes === undefined || (position >= 0 && bytes > 0 && bytes <= MAX_TRANSFER_BYTES);
    if (tier === undefined || !isObjectKey(key, bytes === undefined ? "contents" : "data") || !isInRange) {
      throw refused(`there is no such part of ${key.slice(0, 128)}`);
    }
    const body = await tier.archive.get(key, bytes === undefined ? undefined : { position, bytes });
    return { code: ResponseCode.SUCCESS, body };
  }]];
}

/**
 * @param limitMs a later call continues after this time
 * @returns whether the peer has no more for this store, until its log or its retentions change
 */
export async function fetchRetained(
  peer: Peer,
  { store, topics }: Sources,
  clock: Clock,
  limitMs = Infinity,
): Promise<boolean> {
  const offer = await offerOf(peer, store);
  if (offer === undefined) return false;
  if (offer.tier !== undefined) {
    const endMs = clock.monotonicMs() + limitMs;
    const source = async (key: string, range?: ByteRange) => {
      const fields = retainedRequest.encode({ key, position: range?.position, bytes: range?.bytes });
      return await peer.body(RequestCode.GET_RETAINED_SEGMENTS, fields) ?? new Uint8Array();
    };
    if (!await offer.tier.archive.adopt(offer.segments, source, () => clock.monotonicMs() < endMs)) {
      return false;
    }
    for (const { topic, queueId, nextOffset } of await idleQueues(peer, { store, topics })) {
      store.startQueueAt(topic, queueId, nextOffset);
    }
  }
  return offer.logStart >= store.minPhysicalOffset;
}

/** Whether the peer has older messages that this store still lacks. @throws if the peer can't be asked */
export async function lacksRetained(peer: Peer, sources: Sources): Promise<boolean> {
  const offer = await offerOf(peer, sources.store);
  if (offer?.tier === undefined) return false;
  const lacking = await offer.tier.archive.lacking(offer.segments);
  return lacking.length > 0 || (await idleQueues(peer, sources)).length > 0;
}

/** For a master that has fetched its log from a slave. @throws an error for the operator */
export async function restoreRetained(
  { address, api }: { address: string; api: Peer },
  options: Sources & { readonly clock: Clock },
): Promise<void> {
  await fetchRetained(api, options, options.clock).catch((cause) => {
    throw new Error(
      `the older messages of topics with a long retention can't be fetched from slave ${address}: ` +
        `${messageOf(cause)}. Restart when the slave is reachable, or discard them with --give-up-slave-log`,
      { cause },
    );
  });
}

/** Undefined while there is no reason to ask. `tier` is this store's, and is opened only if the peer has segments. */
async function offerOf(peer: Peer, store: RetainingStore) {
  const isShared = store.tiers?.isLocal === false;
  const mayRetain = store.retention?.rules.longestMs() || store.retention?.keep.keepsAny();
  if (isShared || store.minPhysicalOffset === 0 || !mayRetain) return undefined;
  const body = await peer.body(RequestCode.GET_RETAINED_SEGMENTS, {}).catch((error) => {
    if (error instanceof ResponseError && error.code === ResponseCode.REQUEST_CODE_NOT_SUPPORTED) return null;
    throw error;
  });
  if (body === null) return undefined;
  const json = parseJsonObject(body);
  const segments = offerFromJson(json);
  return {
    logStart: asInteger(json.logStart, 0),
    segments,
    tier: segments.length > 0 ? await store.openLocalTier?.() : undefined,
  };
}

/** Names each topic once, so that a year's segments fit in a frame. */
function offerToJson(offer: readonly OfferedSegment[]) {
  const topics = [...new Set(offer.flatMap(({ topics }) => topics))];
  const numbers = new Map(topics.map((topic, number) => [topic, number]));
  return {
    segments: offer.map(({ name }) => name),
    topics,
    topicNumbers: offer.map((segment) => segment.topics.map((topic) => numbers.get(topic)!)),
  };
}

function offerFromJson(json: JsonObject): OfferedSegment[] {
  const [topics, topicNumbers] = [asTextList(json.topics), asArray(json.topicNumbers)];
  return asTextList(json.segments).map((name, index) => ({
    name,
    topics: asArray(topicNumbers[index]).flatMap((number) => topics[asInteger(number, -1)] ?? []),
  }));
}

/** Queues whose messages are all in the local tier, and which this store has yet to continue. */
async function idleQueues(peer: Peer, { store, topics }: Sources) {
  return (await missingQueueStarts(peer, [], store, topics)).filter(({ isTiered }) => isTiered);
}
