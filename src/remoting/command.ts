// SPDX-License-Identifier: Apache-2.0
/** The contents of a request or response frame. [RMQ RemotingCommand] */
import type { Fields } from "../protocol/header.ts";

export const FLAG_RESPONSE = 1;
export const FLAG_ONEWAY = 2;

/** Header encodings; every frame names its own. */
export const SerializeType = { JSON: 0, ROCKETMQ: 1 } as const;
export type SerializeType = typeof SerializeType[keyof typeof SerializeType];

/** A decoded frame. */
export interface Command {
  code: number;
  /** Index into `LANGUAGES`; -1 if unknown. */
  language: number;
  version: number;
  /** Correlates a response with its request. Each direction has its own sequence. */
  opaque: number;
  /** `FLAG_RESPONSE`, `FLAG_ONEWAY`. */
  flag: number;
  remark: string | null;
  fields: Fields | null;
  /** A read-only view of the received bytes that stays valid. Null if the body is empty. */
  body: Uint8Array | null;
  serializeType: SerializeType;
}

export interface Response {
  code: number;
  remark?: string | undefined;
  fields?: Fields | undefined;
  /** Pieces are sent in order without being joined, so they must not be modified afterwards. */
  body?: Uint8Array | readonly Uint8Array[] | undefined;
  /** Called once the output or the kernel has a copy of the body. Not called if the connection closes first. */
  onBodyCopied?: (() => void) | undefined;
}

export interface OutgoingRequest {
  code: number;
  fields?: Fields | undefined;
  body?: Uint8Array | undefined;
  /** The client for which a request is relayed. Brokers choose formats and features by it. */
  author?: ClientVersion | undefined;
}

export type ClientVersion = Pick<Command, "language" | "version">;
