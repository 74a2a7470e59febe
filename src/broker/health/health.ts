// SPDX-License-Identifier: Apache-2.0
/** A broker's view of its own health. `/readyz`, the metrics and GET_BROKER_HEALTH all read it here. */
import {
  type BrokerHealth,
  CONCERN_OF,
  type GroupSymptom,
  type Obstacle,
  refusedSendsRequest,
  type Silenced,
  SIMILAR_MS,
  type SymptomKind,
  type TopicSymptom,
} from "../../protocol/bodies/broker_health.ts";
import type { KeptMessages } from "../../protocol/bodies/kept_messages.ts";
import { isWritable } from "../../protocol/bodies/topic_config.ts";
import { silenceOf } from "../../protocol/expectations.ts";
import { encodeJson } from "../../protocol/java_json.ts";
import { isRetryTopic } from "../../protocol/message/retry_topic.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Visibility } from "../../protocol/visibility.ts";
import type { Request, ReturningHandler } from "../../remoting/request.ts";
import { OwnFiles, ownPath } from "../../store/files/own_files.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { LiveConfig } from "../admin/admin_config.ts";
import { connectedProxies, showsProxy } from "../clients/connected_requests.ts";
import type { BrokerContext } from "../context.ts";
import { AsideStores } from "../state/aside_stores.ts";
import { JsonFile } from "../state/json_file.ts";
import type { Diagnostics } from "../diagnostics/diagnostics.ts";
import type { PositionSources } from "../diagnostics/positions.ts";
import type { Registration } from "../registration/registration.ts";
import type { ReplicaRole } from "../replication/classic/replica_set.ts";
import type { Statistics } from "../stats/statistics.ts";
import { defaultRetentionMs } from "../retention/rules.ts";
import { DeletedUnread } from "./deleted_unread.ts";
import { GroupWatch } from "./group_watch.ts";
import { KeptWatch } from "./kept_watch.ts";
import { obstacleOf, type ObstacleSources } from "./obstacle.ts";
import { ProxyWatch } from "./proxy_watch.ts";
import { TopicWatch } from "./topic_watch.ts";

/** For each kind, a response holds the symptoms with the most messages. */
const MAX_SYMPTOMS_PER_KIND = 1000;

/** A log file may be kept for a few cleaning rounds, as during a start. */
const MIN_HOLD_MS = 60_000;

const HIDDEN_REASON = "a user that you may not see lacks a right or exceeds a quota";

/** Symptoms that differ between a group's topics only in count and age. */
const OF_BACKLOGS: readonly SymptomKind[] = [
  "paused",
  "unattended",
  "absent",
  "stalled",
  "late",
  "throttled",
  "nearExpiry",
];

/** With different values, a client's result would depend on its broker. */
const AGREED_IN_CLUSTER = [
  "messageDelayLevel",
  "maxMessageSize",
  "aclEnable",
  "authenticationEnabled",
  "authorizationEnabled",
];
/** With different values in a controlled set, an election would change what is promised. */
const AGREED_IN_SET = [
  "minInSyncReplicas",
  "inSyncReplicas",
  "allAckInSyncStateSet",
  "flushDiskType",
  "fileReservedTime",
  "keepUntilConsumed",
];

export interface HealthParts extends BrokerContext, PositionSources, ObstacleSources {
  readonly store: MessageStore;
  readonly diagnostics: Diagnostics;
  readonly statistics: Statistics;
  readonly config: LiveConfig;
  readonly registration: Pick<Registration, "nameServers">;
  readonly replicaSet: Pick<
    ReplicaRole,
    "isCopy" | "isFollowing" | "isOutOfSync" | "problem" | "otherMasterCount"
  >;
}

export class Health {
  readonly groups: GroupWatch;
  readonly deleted: DeletedUnread;
  readonly #kept: KeptWatch;
  readonly #parts: HealthParts;
  readonly #aside: AsideStores;

  constructor(parts: HealthParts) {
    this.#parts = parts;
    this.#aside = new AsideStores(parts);
    const { files, clock, settings, replicaSet, onStop } = parts;
    const isCopy = () => replicaSet.isCopy;
    const file = new JsonFile(files, clock, ownPath(settings().storeDirectory, OwnFiles.deletedUnread));
    this.deleted = new DeletedUnread({
      clock,
      store: parts.store,
      topics: parts.topics,
      offsets: parts.offsets,
      clients: parts.clients,
      pop: parts.pop,
      groups: parts.groups,
      lite: parts.lite,
      protocols: parts.protocols,
      file,
      isCopy,
    });
    onStop(() => this.deleted.stop());
    this.#kept = new KeptWatch(parts.diagnostics, files);
    this.groups = new GroupWatch({
      clock,
      diagnostics: parts.diagnostics,
      statistics: parts.statistics,
      settings,
      store: parts.store,
      topics: parts.topics,
      offsets: parts.offsets,
      clients: parts.clients,
      pop: parts.pop,
      groups: parts.groups,
      lite: parts.lite,
      isCopy,
      topicWatch: new TopicWatch({
        clock,
        settings,
        store: parts.store,
        topics: parts.topics,
        statistics: parts.statistics,
        namespaces: parts.clients.namespaces,
        refusesAll: () => this.obstacle !== undefined || !isWritable(settings().brokerPermission),
      }),
      keptWatch: this.#kept,
      proxyWatch: new ProxyWatch({
        clock,
        settings,
        clients: parts.clients,
        proxies: () => connectedProxies(parts),
      }),
      retentionMs: (topic = "") => {
        const { rules, keep } = parts.store.retention;
        return (keep.keeps(topic) ? rules.msOf(topic) : rules.keptMsOf(topic) ?? this.retentionMs) ??
          Infinity;
      },
    });
    onStop(() => this.groups.stop());
  }

  get obstacle(): Obstacle | undefined {
    return obstacleOf(this.#parts);
  }

  /** A holder that only waits is reported once the disk is short of room. */
  get logHold(): BrokerHealth["logHold"] {
    const { store, clock } = this.#parts;
    if (store.holders.hold === undefined) return undefined;
    const { holder, reason, hasFailed, sinceMs } = store.holders.hold;
    const isLasting = clock.monotonicMs() - sinceMs >= MIN_HOLD_MS;
    const isReported = store.refusal?.reason === "DISK_FULL" ||
      (isLasting && (hasFailed || store.diskHealth().isCrowded));
    return isReported ? { holder, reason } : undefined;
  }

  /** Undefined if tiered storage keeps messages forever. */
  get retentionMs(): number | undefined {
    const ms = defaultRetentionMs(this.#parts.settings());
    return Number.isFinite(ms) ? ms : undefined;
  }

  /** As of the last scan. A backlog whose group is silenced is not overdue, but still fills the disk. */
  kept(): KeptMessages {
    const { backlogs, fullInMs } = this.#kept.latest;
    return {
      backlogs: backlogs.map((one) =>
        this.#silencedGroup({ ...one, kind: "late" }) ? { ...one, isOverdue: false } : one
      ),
      fullInMs,
    };
  }

  /** The symptoms that the last scan found, without the silenced ones. */
  symptoms(): GroupSymptom[] {
    return this.#allSymptoms().filter((one) => this.#silencedGroup(one) === undefined);
  }

  /** Like `symptoms`, for topics. A topic's silence is about its sends, and hides no loss. */
  topicSymptoms(): TopicSymptom[] {
    const ofSends = this.groups.latest.topicSymptoms.filter((one) => this.#silencedTopic(one) === undefined);
    const abandoned = this.#parts.diagnostics.transactions.abandoned.counts().map((
      [topic, count],
    ): TopicSymptom => (
      { kind: "abandoned", topic, count, totalCount: count, ageMs: 0 }
    ));
    return [...this.deleted.topicSymptoms(), ...this.#lostRetentions(), ...abandoned, ...ofSends];
  }

  /** A retry topic's retention follows that of its originals. */
  *#lostRetentions(): Generator<TopicSymptom> {
    const { store: { tiers }, replicaSet } = this.#parts;
    if (tiers === undefined || replicaSet.isCopy) return;
    for (const [topic, ageMs] of tiers.archive.lostRetentions) {
      if (isRetryTopic(topic) || tiers.archive.segmentIndex.firstSegmentOf(topic) === undefined) continue;
      yield { kind: "retentionLost", topic, count: 0, totalCount: 0, ageMs };
    }
  }

  #allSymptoms(): GroupSymptom[] {
    return [...this.groups.latest.symptoms, ...this.deleted.symptoms()];
  }

  #silencedGroup({ kind, group }: GroupSymptom): Silenced | undefined {
    const { groups, clock } = this.#parts;
    const silence = silenceOf(groups.table.groups.get(group)?.attributes, clock.nowMs());
    return silence?.concerns.includes(CONCERN_OF[kind])
      ? { type: "group", name: group, untilMs: silence.untilMs }
      : undefined;
  }

  #silencedTopic({ topic }: TopicSymptom): Silenced | undefined {
    const { topics, clock } = this.#parts;
    const silence = silenceOf(topics.get(topic)?.attributes, clock.nowMs());
    return silence?.concerns.includes("sends")
      ? { type: "topic", name: topic, untilMs: silence.untilMs }
      : undefined;
  }

  /** The topics and groups whose silence hides a symptom. */
  #silenced(visibility: Visibility): Silenced[] {
    const all = [
      ...this.#allSymptoms().filter((one) => isShown(one, visibility)).map((one) => this.#silencedGroup(one)),
      ...this.groups.latest.topicSymptoms.filter(({ topic }) => visibility.showsTopic(topic)).map((one) =>
        this.#silencedTopic(one)
      ),
    ].filter((one) => one !== undefined);
    return [...new Map(all.map((one) => [`${one.type} ${one.name}`, one])).values()];
  }

  agreedSettings(scope: "cluster" | "set"): Map<string, string> {
    const { config, settings } = this.#parts;
    const values = new Map(config.values());
    const keys = scope === "cluster" ? AGREED_IN_CLUSTER : settings().controllerMode ? AGREED_IN_SET : [];
    return new Map(keys.map((key) => [key, values.get(key) ?? ""]));
  }

  handlers(): [number, ReturningHandler][] {
    const answer = async ({ visibility }: Request) => ({
      code: ResponseCode.SUCCESS,
      body: encodeJson(await this.#report(visibility)),
    });
    const countRefusals = ({ fields }: Request) => {
      const { topic, count, sender, reason } = refusedSendsRequest.decode(fields);
      if (count > 0) this.#parts.statistics.onSendRefused(topic, sender, reason, count);
      return { code: ResponseCode.SUCCESS };
    };
    return [[RequestCode.GET_BROKER_HEALTH, answer], [RequestCode.REPORT_REFUSED_SENDS, countRefusals]];
  }

  async #report(visibility: Visibility): Promise<Partial<BrokerHealth>> {
    const { replicaSet, acceptCounts: { certificateExpiryMs }, protocols } = this.#parts;
    await this.groups.refresh();
    const byKind = Map.groupBy(
      byGroup(this.symptoms().filter((one) => isShown(one, visibility))).sort((a, b) => b.count - a.count),
      ({ kind }) => kind,
    );
    const { backlogs, fullInMs } = this.kept();
    const shownBacklogs = backlogs
      .filter(({ topic, group }) =>
        group === "" ? visibility.showsTopic(topic) : visibility.showsGroup(group)
      )
      .filter(({ isOverdue }, index) => isOverdue || index === 0);
    const shown = {
      kept: {
        backlogs: shownBacklogs.slice(0, MAX_SYMPTOMS_PER_KIND),
        fullInMs: visibility.isWhole ? fullInMs : undefined,
      },
      obstacle: this.obstacle,
      retentionMs: this.retentionMs,
      symptoms: [...byKind.values()].flatMap((some) => some.slice(0, MAX_SYMPTOMS_PER_KIND)),
      topicSymptoms: this.topicSymptoms().filter(({ topic }) => visibility.showsTopic(topic)).slice(
        0,
        MAX_SYMPTOMS_PER_KIND,
      ).map((one) => withShownSender(one, visibility)),
      silenced: this.#silenced(visibility).slice(0, MAX_SYMPTOMS_PER_KIND),
      silentProxies: this.groups.latest.silentProxies.filter(({ groups }) => showsProxy(visibility, groups))
        .map(({ host, ageMs }) => ({ host, ageMs })),
    };
    if (!visibility.isWhole) return shown;
    return {
      ...shown,
      roleProblem: replicaSet.problem,
      asideStores: this.#aside.left,
      damage: this.#parts.store.repairs.damage,
      repairCount: Object.values(this.#parts.store.repairs.counts).reduce((sum, count) => sum + count),
      logHold: this.logHold,
      otherMasterCount: replicaSet.otherMasterCount,
      certificateExpiryMs: Number.isFinite(certificateExpiryMs) ? certificateExpiryMs : undefined,
      pausedMqttSubscriptions: protocols.get("mqtt")?.pausedSubscriptions?.() ?? 0,
      clusterSettings: this.agreedSettings("cluster"),
      setSettings: this.agreedSettings("set"),
    };
  }
}

/** Symptoms of MQTT sessions count those of all teams. */
function isShown({ kind, group }: GroupSymptom, visibility: Visibility): boolean {
  return visibility.isWhole || (!kind.startsWith("sessions") && visibility.showsGroup(group));
}

/** The reasons that rights and quotas give name the user, its address or its limit. */
function withShownSender(symptom: TopicSymptom, visibility: Visibility): TopicSymptom {
  const { user, detail = "" } = symptom;
  if (user === undefined || visibility.showsUser(user)) return symptom;
  const isPersonal = detail.includes(user) || /\buser\b/i.test(detail);
  return { ...symptom, user: undefined, detail: isPersonal ? HIDDEN_REASON : detail };
}

/** Adds up a group's backlogs under the topic of the oldest, so that groups with many topics don't crowd others out. */
function byGroup(symptoms: readonly GroupSymptom[]): GroupSymptom[] {
  const alike = Map.groupBy(
    symptoms,
    (one) => OF_BACKLOGS.includes(one.kind) ? `${one.kind} ${one.group}` : one,
  );
  return Array.from(
    alike.values(),
    (some) =>
      some.reduce((a, b) => ({ ...b.ageMs > a.ageMs + SIMILAR_MS ? b : a, count: a.count + b.count })),
  );
}
