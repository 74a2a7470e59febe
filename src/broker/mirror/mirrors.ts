// SPDX-License-Identifier: Apache-2.0
/**
 * A master as the target of mirrors. Each link has one *owner*, the mirror process that may change it. Owners are
 * kept in memory only: what keeps a message from being stored twice is the position that each append must name.
 */
import type { Timer } from "../../base/loop/clock.ts";
import type { Family } from "../../base/metric_family.ts";
import {
  appendMirroredRequest,
  cutOverRequest,
  decodeMirrorChange,
  type LinkName,
  type LinkStatus,
  MIRROR_LEASE_MS,
  type MirrorChange,
  mirrorRequest,
  type Opening,
} from "../../protocol/bodies/mirror.ts";
import { encodeJson } from "../../protocol/java_json.ts";
import { handedOverTest, type WaitingTest } from "../../protocol/message/handed_over.ts";
import { MAX_MIRROR_LINKS } from "../../protocol/message/mirror_mark.ts";
import { MIRROR_WAITING_TOPIC } from "../../protocol/message/private_topics.ts";
import { decodeRecords } from "../../protocol/message/records.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { refused, ResponseError } from "../../protocol/response_error.ts";
import type { Request, ReturningHandler } from "../../remoting/request.ts";
import { asResponseError } from "../durability/put_outcome.ts";
import { moveFollowers, placeFollowers } from "./followers.ts";
import { mirrorMetrics } from "./metrics.ts";
import type { MirrorParts } from "./parts.ts";
import { type LinkState, MirrorRows } from "./rows.ts";
import { appendMirrored, checkStreams, openStreams, readAgain } from "./streams.ts";
import { carryHeld, ownDeliveriesOf, release } from "./waiting.ts";

/** The journal is closed after a failed write, and until a new master has confirmed its log. */
const REOPEN_MS = 60_000;
const MAX_NAME_LENGTH = 255;
const MAX_PROBLEMS = 20;
const MAX_PROBLEM_LENGTH = 500;

type Caller = LinkName & { readonly owner: string };

interface Lease {
  readonly owner: string;
  seenMs: number;
  lagCount?: number;
  problems?: readonly string[];
}

export class Mirrors {
  readonly metrics: readonly Family[] = mirrorMetrics(() => this.count > 0 ? this.#statuses() : []);
  readonly #parts: MirrorParts;
  /** By link number. */
  readonly #leases = new Map<number, Lease>();
  readonly #releasing = new Set<number>();
  #isMaster = false;
  #timer: Timer | undefined;

  constructor(parts: Omit<MirrorParts, "rows">) {
    this.#parts = { ...parts, rows: new MirrorRows(parts) };
    const { store, rows } = this.#parts;
    store.holders.add(rows.holder());
    store.holders.add({
      name: "the waiting messages of mirrors",
      firstNeededOffset: () =>
        Math.min(
          ...store.queueIdsOf(MIRROR_WAITING_TOPIC).map((id) =>
            store.logOffsetFrom(MIRROR_WAITING_TOPIC, id, 0)
          ),
        ),
      carryForward: async (endOffset) => {
        if (!this.#isMaster) throw new Error("the broker is starting or stopping");
        for (const state of rows.isDamaged ? [] : rows.all()) {
          await carryHeld(this.#parts, state, endOffset, () => this.#releasing.has(state.link.number));
        }
      },
    });
  }

  /** Only for a master. An open journal keeps itself from expiring, also while no mirror runs. */
  start(): void {
    this.#isMaster = true;
    const { rows, clock } = this.#parts;
    rows.openIfUsed();
    this.#timer = clock.every(REOPEN_MS, () => rows.reopen());
  }

  stop(): void {
    this.#isMaster = false;
    this.#timer?.cancel();
    this.#parts.rows.close();
  }

  /** The links of which this broker is the target. */
  get count(): number {
    return this.#isMaster && this.#parts.rows.openIfUsed() ? this.#parts.rows.all().length : 0;
  }

  /** Whether a waiting message of this master comes back through a mirror, and must not be delivered here. */
  readonly isHandedOver: WaitingTest = (waiting) => {
    return this.count > 0 && this.#parts.rows.all().some((state) => {
      state.isHandedOver ??= handedOverTest(state.streams.values());
      return state.isHandedOver(waiting);
    });
  };

  /** A deleted topic is copied anew, by a mirror that starts again. */
  forgetTopic(topic: string): void {
    if (this.count === 0) return;
    const { rows } = this.#parts;
    for (const state of rows.all()) {
      if (!state.streams.values().some((stream) => stream.topic === topic)) continue;
      rows.put(state, { deletedTopic: topic });
      this.#leases.delete(state.link.number);
    }
  }

  handlers(): [number, ReturningHandler][] {
    const serving = (answer: (request: Request) => Promise<object | void> | object): ReturningHandler => {
      return async (request) => {
        try {
          if (!this.#isMaster) throw new ResponseError(ResponseCode.SERVICE_NOT_AVAILABLE, "it is no master");
          return { code: ResponseCode.SUCCESS, body: encodeJson(await answer(request) ?? {}) };
        } catch (error) {
          throw asResponseError(error);
        }
      };
    };
    return [
      [RequestCode.GET_MIRRORS, serving(() => ({ links: this.#statuses() }))],
      [
        RequestCode.UPDATE_MIRROR,
        serving(({ fields, body }) => this.#update(mirrorRequest.decode(fields), decodeMirrorChange(body))),
      ],
      [RequestCode.APPEND_MIRRORED, serving((request) => this.#append(request))],
      [RequestCode.CUT_OVER_MIRROR, serving(({ fields }) => this.#cutOver(cutOverRequest.decode(fields)))],
    ];
  }

  async #append({ fields, body }: Request): Promise<void> {
    const request = appendMirroredRequest.decode(fields);
    const records = decodeRecords(body === null ? [] : [body]);
    const own = await ownDeliveriesOf(this.#parts, this.#owned(request), request, records);
    appendMirrored(this.#parts, this.#owned(request), request, records, own);
    await this.#parts.rows.stored();
  }

  async #update(caller: Caller, change: MirrorChange): Promise<object | void> {
    if (change.action === "claim") return await this.#claim(caller, change);
    const parts = this.#parts;
    const state = this.#owned(caller);
    const lease = this.#leases.get(state.link.number)!;
    switch (change.action) {
      case "renew":
        lease.lagCount = change.lagCount;
        lease.problems = change.problems.slice(0, MAX_PROBLEMS).map((one) =>
          one.slice(0, MAX_PROBLEM_LENGTH)
        );
        return;
      case "leave":
        lease.seenMs = -Infinity;
        return;
      case "withhold":
        return await this.#withhold(state, change.topic);
      case "open": {
        const opened = openStreams(parts, state, change);
        this.#endWithholding(state, change);
        // What the source has delivered by now arrives with the backlog.
        if (state.link.progress === undefined) {
          parts.rows.put(state, { link: Object.assign(state.link, { progress: change.progress }) });
        }
        await parts.rows.stored();
        return opened;
      }
    }
    if (state.link.cutOverMs !== undefined) return;
    await placeFollowers(parts, state, change.groups, { onlyNew: change.action === "introduce" });
    if (change.action === "checkpoint" && this.#owned(caller).link.cutOverMs === undefined) {
      const { completeMs, progress, sourceSets } = change;
      parts.rows.put(state, { link: Object.assign(state.link, { completeMs, progress, sourceSets }) });
    }
    await parts.rows.stored();
    if (this.#owned(caller).link.cutOverMs === undefined) moveFollowers(parts, state);
  }

  async #withhold(state: LinkState, topic: string): Promise<void> {
    const { rows } = this.#parts;
    if (topic.length > MAX_NAME_LENGTH) throw refused("the name is too long");
    // Checkpoints would pass the delayed messages of a topic that is copied in part.
    if (state.streams.values().some((stream) => stream.topic === topic)) {
      throw refused(`the mirror has no permission to write ${topic} any more; it needs Pub`);
    }
    const withheldTopics = [...new Set(state.link.withheldTopics).add(topic)];
    rows.put(state, { link: Object.assign(state.link, { withheldTopics }) });
    await rows.stored();
  }

  /** The mirror loses the link if it opens a withheld topic, because the batches under way still lack that topic. */
  #endWithholding(state: LinkState, { streams }: Opening): void {
    const { withheldTopics: before = [], number } = state.link;
    const withheldTopics = before.filter((name) => !streams.some(({ topic }) => topic === name));
    if (withheldTopics.length === before.length) return;
    readAgain(this.#parts, state);
    this.#parts.rows.put(state, { link: Object.assign(state.link, { withheldTopics }) });
    this.#leases.delete(number);
  }

  async #claim(caller: Caller, claim: Extract<MirrorChange, { action: "claim" }>): Promise<object> {
    const { rows, clock } = this.#parts;
    let state = rows.find(caller);
    const lease = state && this.#leases.get(state.link.number);
    if (lease && lease.owner !== caller.owner && this.#isAlive(lease) && !claim.isForced) return {};
    if (state === undefined || claim.generation > state.link.generation) {
      state = this.#newLink(caller, claim, state?.link.number ?? rows.all().length);
    }
    this.#leases.set(state.link.number, { owner: caller.owner, seenMs: clock.monotonicMs() });
    if (!state.isChecked) await checkStreams(this.#parts, state);
    if (String(claim.topics) !== String(state.link.topics) && state.link.cutOverMs === undefined) {
      rows.put(state, { link: Object.assign(state.link, { topics: claim.topics }) });
      readAgain(this.#parts, state);
    }
    await rows.stored();
    return { link: state.link };
  }

  #newLink(
    { source, sourceBroker }: Caller,
    { topics, generation }: { topics: readonly string[]; generation: number },
    number: number,
  ): LinkState {
    const { rows, clock, store } = this.#parts;
    if (number >= MAX_MIRROR_LINKS) throw refused(`a master mirrors at most ${MAX_MIRROR_LINKS} broker sets`);
    if (Math.max(source.length, sourceBroker.length) > MAX_NAME_LENGTH) throw refused("the name is too long");
    const heldOffset = store.nextOffset(MIRROR_WAITING_TOPIC, number);
    const startedMs = clock.nowMs();
    return rows.putLink({
      source,
      sourceBroker,
      number,
      generation,
      startedMs,
      topics,
      heldOffset,
      releasedOffset: heldOffset,
    });
  }

  async #cutOver(request: Caller & { isDrained: boolean }): Promise<object> {
    const parts = this.#parts;
    const state = this.#owned(request);
    const { link } = state;
    if (this.#releasing.has(link.number)) throw refused("an earlier cutover is still scheduling messages");
    if (link.cutOverMs === undefined) {
      link.cutOverMs = parts.clock.nowMs();
      for (const stream of state.streams.values()) {
        if (stream.targetQueueId < 0) continue;
        stream.cutOffset = parts.store.nextOffset(stream.topic, stream.targetQueueId);
        parts.rows.put(state, { stream });
      }
    }
    if (!link.hasMovedGroups) moveFollowers(parts, state);
    this.#releasing.add(link.number);
    try {
      const released = await release(parts, state);
      link.hasMovedGroups = true;
      link.isDrained ||= request.isDrained;
      parts.rows.put(state, { link });
      await parts.rows.stored();
      return released;
    } finally {
      this.#releasing.delete(link.number);
    }
  }

  /** Renews the lease. @throws ResponseError unless the caller owns the link */
  #owned(caller: Caller): LinkState {
    const state = this.#parts.rows.find(caller);
    const lease = state && this.#leases.get(state.link.number);
    if (!state?.isChecked || lease?.owner !== caller.owner) {
      throw refused("another mirror has taken over, or the master has changed");
    }
    lease.seenMs = this.#parts.clock.monotonicMs();
    return state;
  }

  #isAlive({ seenMs }: Lease): boolean {
    return this.#parts.clock.monotonicMs() - seenMs < MIRROR_LEASE_MS;
  }

  #statuses(): LinkStatus[] {
    const { rows, clock } = this.#parts;
    return rows.all().map(({ link, streams, followers }) => {
      const lease = this.#leases.get(link.number);
      const groupsIf = (isOwn: boolean) =>
        new Set([...followers.values()].filter((one) => one.isOwn === isOwn).map(({ group }) => group));
      const isCutOver = link.cutOverMs !== undefined;
      return {
        ...link,
        streams: [...streams.values()],
        isRunning: lease !== undefined && this.#isAlive(lease),
        lagCount: isCutOver ? 0 : lease?.lagCount,
        lagMs: isCutOver ? 0 : Math.max(0, clock.nowMs() - (link.completeMs ?? link.startedMs)),
        problems: lease?.problems ?? [],
        followingGroups: [...groupsIf(false).difference(groupsIf(true))],
        ownGroups: [...groupsIf(true)],
      };
    });
  }
}
