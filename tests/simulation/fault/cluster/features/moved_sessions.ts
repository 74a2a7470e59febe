// SPDX-License-Identifier: Apache-2.0
import { type Feature, pick } from "../feature.ts";
import { sleep } from "../runtime/process.ts";

/** The operator moves a set's MQTT sessions away as if to remove it, and then resumes it. */
export const movedSessions: Feature = {
  name: "moved sessions",
  chance: 0.3,
  weight: 2,
  needs: ["mqtt"],
  act({ operator, servers }, random) {
    if (servers.sets.length < 2) return;
    const set = pick(random, servers.sets);
    operator.begin(async () => {
      await operator.change(`broker drain ${set} --move-sessions`);
      // A resume that misses the master succeeds with a warning.
      do {
        await sleep(1000);
        await servers.untilRegistered();
      } while ((await operator.change(`broker resume ${set}`)).err !== "");
    });
  },
};
