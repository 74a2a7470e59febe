// SPDX-License-Identifier: Apache-2.0
/** What servers tell tools about the catalog, the one definition of a cluster's users, quotas, topics and groups. */
import { asArray, asInteger, asObject, asText, type JsonObject } from "./json_fields.ts";

/** One version of the catalog. The term is random, and new each time that the home gets a master. */
export interface Stamp {
  readonly term: string;
  /** Grows with each change, also from one term to the next. */
  readonly counter: number;
}

/** What one copy has, unlike the one that replaces it. Also the response to COMPARE_CATALOG. */
export interface LostChanges {
  readonly count: number;
  /** The first of them, such as `user alice: deleted`. */
  readonly changes: readonly string[];
}

/** The response to GET_CATALOG_STATUS. */
export interface CatalogStatus {
  /** The server's `catalogSet`. */
  readonly home: string;
  /** The name under which the home knows the server: that of its set, or a random one of a name server. */
  readonly follower: string;
  /** A server that is `apart` keeps tables of its own, until `rmq catalog adopt`. */
  readonly state: "current" | "waiting" | "frozen" | "apart";
  readonly stamp?: Stamp | undefined;
  /** Differs between catalogs that were founded apart. */
  readonly catalogId?: string | undefined;
  /** See `History.recoveredAtMs`. */
  readonly recoveredAtMs?: number | undefined;
  /** What this server gave up when it learned of a recovery that it had missed. Only super users get the texts. */
  readonly lost?: LostChanges | undefined;
  /** Why the catalog is frozen, or why the last copy has failed. */
  readonly problem?: string | undefined;
  /** Topics that the catalog no longer has on this set. Their messages are kept. */
  readonly closedTopics: readonly string[];
}

/** The body of ADOPT_CATALOG. Only the home reads it. */
export interface Adoption {
  /** The master whose copy becomes the catalog; undefined for the home's own. */
  readonly source?: string | undefined;
  /** The stamps of other servers, which the catalog then includes. */
  readonly stamps: readonly Stamp[];
  /** Set for a recovery, which also supersedes the copies of servers that are away. */
  readonly recoveredAtMs?: number | undefined;
}

export function adoptionFromJson({ source, stamps, recoveredAtMs }: JsonObject): Adoption {
  return {
    source: asText(source),
    recoveredAtMs: typeof recoveredAtMs === "number" ? recoveredAtMs : undefined,
    stamps: asArray(stamps).map(asObject).map(({ term, counter }) => ({
      term: asText(term, ""),
      counter: asInteger(counter, 0),
    })),
  };
}

/** In COMPARE_CATALOG: the address of the broker whose copy would replace that of the server. */
export const SOURCE_FIELD = "source";
/** Asks GET_CATALOG_STATUS to look for closed topics. */
export const WITH_TOPICS_FIELD = "withTopics";
/** In a name server's list of absent brokers: its `catalogSet`. */
export const CATALOG_SET_FIELD = "catalogSet";
/** In the response to a change of users or quotas: the counter of the stamp that includes it. */
export const CATALOG_COUNTER_FIELD = "catalogCounter";
/** With `CATALOG_COUNTER_FIELD`: the followers that have the change, separated by `;`. */
export const CONFIRMED_FOLLOWERS_FIELD = "confirmedFollowers";
/** In a request that deletes a topic or group: the catalog drops it for all sets, also for those that are away. */
export const ON_ALL_SETS_FIELD = "onAllSets";
