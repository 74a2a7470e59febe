// SPDX-License-Identifier: Apache-2.0
// A process that is asked to end and doesn't: started by process_test.ts.
import { setInterval, setTimeout } from "node:timers";
import { processSurroundings } from "../../../../src/cli/process/process.ts";

const { print, stopRequested } = processSurroundings();
setInterval(() => {}, 1000);
print("ready\n");
await stopRequested;
print("asked\n");
// later than a signal is taken for the first one once more
setTimeout(() => print("still here\n"), 600);
