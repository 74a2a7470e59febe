// SPDX-License-Identifier: Apache-2.0
/**
 * The core tests, which the README's command runs: what decides whether a message is kept and delivered, and one file
 * for each way in. They skip nothing, need no other program, and must end within three minutes on two cores of a new
 * machine, which leaves them about 170 s of processor time on Deno.
 */

export const WHAT_ALL_ADDS =
  "`deno task test:all` adds replication, failover, crash campaigns, the protocols and tools in depth, and Java clients.";

/** Under `tests/unit/`. Their files count unless they start servers, may skip, or are listed as costly. */
const FOLDERS = [
  "base/http",
  "broker/clients",
  "broker/durability",
  "broker/filter",
  "broker/groups",
  "broker/offsets",
  "broker/pop",
  "broker/pull",
  "broker/replication/log_shipping",
  "broker/schedule",
  "broker/send",
  "broker/state",
  "broker/topics",
  "broker/transactions",
  "config",
  "controller",
  "grpc/http2",
  "namesrv",
  "protocol",
  "remoting",
  "requests",
  "store",
];

/** Files and folders that take seconds of processor time, for cases that a first run can do without. */
const COSTLY = [
  "broker/filter/sql/parser_test.ts",
  "broker/pop/apache/revive_test.ts",
  "broker/pop/model_test.ts",
  "broker/pull/query_message_test.ts",
  "broker/schedule/clock_setback_test.ts",
  "broker/schedule/timer_history_test.ts",
  "broker/schedule/timers_test.ts",
  "broker/send/fast/fast_operation_test.ts",
  "controller/model_test.ts",
  "store/index/",
  "store/inspect/",
  "store/log/log_scan_test.ts",
  "store/tiers/",
];

/** Files on whole brokers: each protocol, the tools, access control, and what releases have stored. */
const SAMPLES = [
  "access/gate_test.ts",
  "amqp/send_test.ts",
  "cli/admin/everyday_test.ts",
  "cli/released_surface_test.ts",
  "client/client_test.ts",
  "grpc/send_test.ts",
  "mqtt/sessions_test.ts",
  "proxy/proxy_test.ts",
  "store/release_0_2_0_test.ts",
  "store/released_format_test.ts",
  "testing/mod_test.ts",
];

/** The paths above, so that a test can check that each exists. */
export const NAMED_PATHS = [...FOLDERS, ...COSTLY, ...SAMPLES].map((path) => `tests/unit/${path}`);

const WITH_SERVERS_OR_SKIPS =
  /testUnless|startNameServer|from ".*(interop\/|processes\/|controlled|(broker_set|cluster|world|site|steps|stage)\.ts)/;

export function isCore(file: { path: string; source: string }, isSlow: boolean): boolean {
  const path = file.path.replace("tests/unit/", "");
  if (SAMPLES.includes(path)) return true;
  return FOLDERS.some((folder) => path.startsWith(`${folder}/`)) &&
    !COSTLY.some((costly) => path.startsWith(costly)) && !isSlow && !WITH_SERVERS_OR_SKIPS.test(file.source);
}
