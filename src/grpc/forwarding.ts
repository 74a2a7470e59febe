// SPDX-License-Identifier: Apache-2.0
/** Which calls a member of a controlled set forwards, so that clients need not know of a failover. */
import type { Backend } from "./backend.ts";
import type { GrpcCall } from "./call.ts";
import { languageIn } from "./client_headers.ts";

export interface Forwarding {
  /** Serves every topic of the cluster at this port, as a proxy does. */
  readonly cluster: Backend;
  /** Serves the queues of this member's set, wherever its master is. */
  readonly set: Backend;
}

/** What a gRPC port serves. */
export interface ServedBackend extends Backend {
  readonly forwarding?: Forwarding | undefined;
}

/** The producer and the push consumer of the Node.js client use the addresses of their first route for good. */
export function keepsFirstRoute({ head }: GrpcCall): boolean {
  return languageIn(head) === "NODE_JS";
}

/** The Rust client has a telemetry stream only to its endpoint, which must register it with the other masters. */
export function hasOneStream(language: string): boolean {
  return language === "RUST";
}
