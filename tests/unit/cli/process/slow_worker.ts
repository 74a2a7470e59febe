// SPDX-License-Identifier: Apache-2.0
// A worker that is slow to start, and ends with status 7 when it is asked to stop.
import { setTimeout } from "node:timers/promises";
import { workerSurroundings } from "../../../../src/cli/process/worker.ts";

await setTimeout(100);
const { surroundings, exit } = workerSurroundings();
void surroundings.stopRequested.then(() => exit(7));
