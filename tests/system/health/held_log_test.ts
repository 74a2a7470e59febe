// SPDX-License-Identifier: Apache-2.0
import { readdirSync, utimesSync } from "node:fs";
import { join } from "node:path";
import { logged } from "../../harness/logged.ts";
import { until } from "../../harness/until.ts";
import { fault } from "./catalogue.ts";
import { LOG_FILE_BYTES } from "./site.ts";

fault("timed messages can't be carried out of an expired log file", {
  codes: ["logFileHeld"],
  cause: /can't delete its oldest log file, which is kept for timed messages: timerStopEnqueue is true/,
  remedy: /Remove the cause/,
  alert: "RmqLogFileHeld",
}, async (site, isHealthy) => {
  const keys = ["cleanResourceInterval=50", "flushConsumeQueueThoroughInterval=50", "timerStopEnqueue=true"];
  const broker = await site.broker("broker-a", ...keys);
  await site.topic("orders");
  await isHealthy();
  await site.rmq.ok("message", "send", "orders", "x", "--delay", "1h");
  await site.send("orders", 3, "x".repeat(LOG_FILE_BYTES * 0.4));
  const log = join(broker.store, "commitlog");
  await logged(async (soFar) => {
    for (const name of readdirSync(log)) utimesSync(join(log, name), 1, 1);
    broker.disk.usedPercent = 76;
    await until(() => soFar().some((line) => line.includes("is kept for")));
  });
  broker.skippedMs = 60_000;
});
