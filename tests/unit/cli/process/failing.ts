// SPDX-License-Identifier: Apache-2.0
// Like main.ts, but the fault in the first argument strikes once a server is ready.
import process from "node:process";
import { setInterval, setTimeout } from "node:timers";
import { isMainThread } from "node:worker_threads";
import { brokenInvariant } from "../../../../src/base/invariant.ts";
import { processSurroundings } from "../../../../src/cli/process/process.ts";
import { stoppingOnUncaught } from "../../../../src/cli/process/uncaught.ts";
import { startWorker, workerSurroundings } from "../../../../src/cli/process/worker.ts";
import { run } from "../../../../src/cli/run.ts";

const [fault, ...args] = process.argv.slice(2);
const fail = () => {
  throw new Error("planted fault");
};
const ready = () => {
  if (fault === "invariant") Promise.resolve("planted fault").then(brokenInvariant).catch(() => {});
  else if (fault === "rejection") void Promise.resolve().then(fail);
  else setTimeout(fail, 1);
};
const neverStopping: typeof run = (args, given) =>
  run(args, { ...given, stopRequested: new Promise(() => {}) });

if (isMainThread) {
  setInterval(() => {}, 1000);
  const surroundings = { ...processSurroundings(), ready };
  const status = fault === "worker"
    ? startWorker(import.meta.url, args, surroundings).ended
    : fault === "hang"
    ? stoppingOnUncaught(neverStopping, args, surroundings, 10)
    : stoppingOnUncaught(run, args, surroundings);
  await surroundings.exit(await status);
} else {
  const { args, surroundings, exit } = workerSurroundings();
  exit(await stoppingOnUncaught(run, args, { ...surroundings, ready }));
}
