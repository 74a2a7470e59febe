// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import type { LogFollower } from "../../../../src/broker/replication/controlled/log_follower.ts";
import { TableCopy } from "../../../../src/broker/replication/controlled/table_copy.ts";
import type { OutgoingRequest } from "../../../../src/remoting/command.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";

test("a slave does not confirm a version whose users it failed to copy", async () => {
  const clock = new ManualClock();
  const events: string[] = [];
  const client = {
    async request(_: string, { fields }: OutgoingRequest) {
      await new Promise<void>((resolve) => clock.after(10, resolve));
      events.push(`has ${fields!.tablesVersion}`);
      const tablesVersion = String(Number(fields!.tablesVersion) + 1);
      return { code: 0, body: null, fields: { tablesEpoch: "1", tablesVersion } };
    },
  };
  const following = { isFollowing: true, hasCaughtUp: true, master: { client, address: "master:10911" } };
  let roundCount = 0;
  const copyUsers = async () => {
    events.push(++roundCount === 2 ? "failed" : "copied");
    if (roundCount === 2) throw new Error("no answer");
  };
  const copy = new TableCopy({
    clock,
    memberId: 2,
    following: following as unknown as LogFollower,
    steps: () => [
      ...["topics", "groups"].map((what) => ({
        what,
        kind: "table" as const,
        isRequired: true,
        copy: async () => {},
      })),
      { what: "users", kind: "table", copy: copyUsers },
    ],
    accessSteps: [],
    hasOwnCommits: () => false,
    lacksKeys: async () => false,
    flush() {},
  });
  copy.start();
  while (events.length < 7) clock.advance(10), await setImmediate();
  following.isFollowing = false;
  assert.deepEqual(events.slice(0, 7), ["has -1", "copied", "has 0", "failed", "has 0", "copied", "has 1"]);
});
