// SPDX-License-Identifier: Apache-2.0
/**
 * How the cluster's own etcd is run. It serves a few small calls a second, so nearly all its processor time goes to
 * waking the threads of Go's scheduler.
 */
import { writeFileSync } from "node:fs";

export const ETCD_ENVIRONMENT = { GOMAXPROCS: "1" };
/** How late the kernel may end a sleep. While Go runs any code, its monitor thread sleeps for only 20 µs at a time. */
export const ETCD_TIMER_SLACK_NS = 2_000_000;

/** Calls `spawn` with etcd's timer slack, which the new process inherits. Only Linux has one. */
export function withEtcdTimerSlack<T>(spawn: () => T): T {
  setTimerSlack(ETCD_TIMER_SLACK_NS);
  try {
    return spawn();
  } finally {
    setTimerSlack(0);
  }
}

/** 0 restores the default. */
function setTimerSlack(ns: number): void {
  try {
    writeFileSync("/proc/self/timerslack_ns", String(ns), { flag: "r+" });
  } catch {
    // Without it etcd only wakes more often.
  }
}
