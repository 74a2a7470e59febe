// SPDX-License-Identifier: Apache-2.0
/** What all parts of the worker share. */
import type { Clock } from "../base/loop/clock.ts";
import { jmsMemberIdOf } from "../protocol/jms_groups.ts";
import type { WorkerSettings } from "./channel.ts";
import type { AmqpCluster } from "./cluster/cluster.ts";
import type { Counts } from "./counts.ts";

export interface Context {
  readonly clock: Clock;
  readonly settings: () => WorkerSettings;
  readonly cluster: AmqpCluster;
  /** `bufferedBytes` is also what `amqpMaxBufferedBytes` limits. */
  readonly counts: Counts;
  log(level: "info" | "warn" | "error", text: string): void;
}

/** What a buffered message costs besides its bytes. */
export const MESSAGE_OVERHEAD_BYTES = 1024;

/** The client id under which this broker's AMQP clients are members of their groups. */
export function memberIdOf({ settings }: Context): string {
  return jmsMemberIdOf(settings().address);
}
