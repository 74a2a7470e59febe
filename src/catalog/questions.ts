// SPDX-License-Identifier: Apache-2.0
/** The questions that `sealed.ts` carries, and their answers. */
import { Buffer } from "node:buffer";
import type { Stamp } from "../protocol/bodies/catalog.ts";
import type { Fields } from "../protocol/header.ts";
import { RequestCode } from "../protocol/request_code.ts";
import type { Request } from "../remoting/request.ts";
import type { History, Lineage } from "./history.ts";
import type { AskPart, CatalogState, Part } from "./replica.ts";
import type { Ask } from "./sealed.ts";

/** How long the home holds a `Watch`. */
export const HOLD_MS = 2000;

/** The requests that change users, rules and quotas. */
export const ACCESS_CHANGES: readonly number[] = [
  RequestCode.AUTH_CREATE_USER,
  RequestCode.AUTH_UPDATE_USER,
  RequestCode.AUTH_DELETE_USER,
  RequestCode.AUTH_CREATE_ACL,
  RequestCode.AUTH_UPDATE_ACL,
  RequestCode.AUTH_DELETE_ACL,
  RequestCode.UPDATE_QUOTA,
];

/** A follower confirms its stamp to the home, which answers when it has another one. */
export type Watch = {
  readonly kind: "watch";
  readonly follower: string;
  readonly stamp: Stamp | undefined;
  readonly lineage: Lineage | undefined;
  /** The follower has just started, or failed. The home answers at once, after making sure that it has not been deposed. */
  readonly isFirst: boolean;
};

export interface WatchAnswer {
  /** Undefined if the stamp is unchanged. */
  readonly history?: History;
  /** The home keeps tables of its own. */
  readonly hasNoCatalog?: true;
}

/** A follower asks the home for a `PartAnswer`, which holds nothing that a failover could undo. */
export type ConfirmedPart = {
  readonly kind: "confirmedPart";
  readonly term: string;
  readonly part: Part;
};

/** A member of the same set, or a home that is being recovered, asks for the tables as they are. */
export type PeerQuestion = { readonly kind: "state" } | { readonly kind: "part"; readonly part: Part };

export function partsAt(peer: Ask): AskPart {
  return (part) => peer({ kind: "part", part });
}

export interface StateAnswer extends Omit<CatalogState, "restoredAt" | "predatesCatalog" | "lost"> {
  readonly isCurrent: boolean;
  readonly isApart: boolean;
}

/** A client's request as it was signed, so that the home checks the signature and the rights itself. */
export interface SignedRequest {
  readonly code: number;
  readonly fields: Fields | null;
  /** Base64. */
  readonly body: string | undefined;
  readonly host: string;
}

/** One of `ACCESS_CHANGES` that another server has received. */
export type AccessChange = {
  readonly kind: "accessChange";
  readonly request: SignedRequest;
};

/** A deployment asks the home to stop changing the catalog, so that another set can continue it. */
export type HandOver = { readonly kind: "handOver"; readonly successor: string };

/** A set has been removed or forgotten. One that gets its name later must not inherit its queues. */
export type SetRemoval = { readonly kind: "setRemoval"; readonly set: string };

/** Asks whether any row names a set. */
export type SetLookup = { readonly kind: "setLookup"; readonly set: string };

export interface SetLookupAnswer {
  readonly isListed: boolean;
}

export interface ChangeAnswer {
  /** Includes the change. */
  readonly history: History;
  /** The followers that have the change. */
  readonly confirmed: readonly string[];
}

export function signedRequestOf({ code, fields, body, connection }: Request): SignedRequest {
  return {
    code,
    fields,
    body: body ? Buffer.from(body).toString("base64") : undefined,
    host: connection.remote.host,
  };
}
